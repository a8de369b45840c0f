"""One-hot and other features of 0 and 1 are not standardized, except for the models that learnt them so."""

import shutil

import numpy as np
import pandas as pd
import pytest

import distopt
from distopt import config, datasets
from distopt.cli import main
from distopt.datasets.encoding import FILE
from distopt.datasets.settings import LOADERS
from distopt.readers.transforms.columns import ColumnEncoder
from distopt.runs import checkpoints
from distopt.training.plan import preprocessing
from distopt.training.plan.loading import loaded
from tests.compat.snapshots import date_back

ROWS = 200
SMALL = ["launcher=sim", "workers=1", "steps=40", "batch_size=8", "evaluate.points=1", "model=logistic"]


def make_table():
    rng = np.random.default_rng(0)
    rows = np.arange(ROWS)
    columns = {
        "region": np.where(rows == 3, "island", rng.choice(["bay", "coast"], ROWS)),
        "size": rng.normal(5, 2, ROWS),
        "pool": np.where(rows == 5, "yes", "no"),
        "sold": rows == 7,
        "lift": np.where(rows == 0, np.nan, rows == 9),
        "floors": np.where(rows == ROWS // 2, 2, rows % 2),
        "built": 1,
        "label": rng.choice(["a", "b"], ROWS),
    }
    return pd.DataFrame(columns)


def compute_features(table):
    """Return what pandas makes of the table, with only its measurements standardized."""
    measured = table[["size", "floors"]]
    measured = (measured - measured.mean()) / measured.std(ddof=0)
    lift = table["lift"].fillna(table["lift"].mean())
    regions = pd.get_dummies(table["region"])
    columns = [regions, measured["size"], table["pool"] == "yes", table["sold"], lift, measured["floors"], 0 * lift]
    return pd.concat(columns, axis=1).to_numpy(float)


WRITERS = {
    "csv": lambda table, path: table.to_csv(path, index=False),
    "parquet": pd.DataFrame.to_parquet,
    "arrow": pd.DataFrame.to_feather,
    "jsonl": lambda table, path: table.to_json(path, orient="records", lines=True),
}


@pytest.mark.parametrize("is_large", [False, True])
@pytest.mark.parametrize("reader", [name for name, module in LOADERS.items() if module == "distopt.readers.tables"])
def test_indicators_stay_0_and_1(reader, is_large, tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    monkeypatch.setattr("distopt.readers.tabular.conversion.is_large", lambda file: is_large)
    monkeypatch.setattr("distopt.datasets.mapped.STEP", 1000)  # several chunks
    table = make_table()
    path = tmp_path / f"homes.{reader}"
    WRITERS[reader](table, path)
    data = datasets.load({"name": reader, "file": str(path), "validation_file": str(path)})
    for features, _ in (data.train, data.validation):
        np.testing.assert_allclose(features[:], compute_features(table), atol=1e-5)


@pytest.fixture(scope="module")
def files(tmp_path_factory):
    path = tmp_path_factory.mktemp("homes") / "homes.csv"
    make_table().to_csv(path, index=False)
    return [f"dataset.file={path}", f"dataset.validation_file={path}"]


@pytest.fixture(scope="module")
def stored(files, tmp_path_factory):
    """A run that has standardized all features, as those up to 0.7 did."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(ColumnEncoder, "find_indicators", lambda encoder, cells: np.zeros(len(encoder.features), bool))
        run = distopt.run([*SMALL, *files, "checkpoint.every=1", f"output={tmp_path_factory.mktemp('stored')}"])
    date_back(run.folder, "0.7")
    return distopt.load(run.folder)


def load_own_features(run):
    return loaded(run.config | {"resume": str(run.folder)}).train[0]


def load_features(*overrides):
    return loaded(config.validate(config.compose(overrides))).train[0]


@pytest.mark.slow
def test_a_run_of_an_earlier_release_keeps_its_scales(stored):
    features = load_own_features(stored)
    np.testing.assert_allclose(features.std(axis=0), [1] * 8 + [0], atol=1e-5)
    assert main(["replay", str(stored.folder)]) == 0
    logits = features @ stored.params["Dense_0/kernel"] + stored.params["Dense_0/bias"]
    expected = np.exp(logits) / np.exp(logits).sum(axis=1, keepdims=True)
    np.testing.assert_allclose(distopt.load(stored.folder).predict_proba(make_table()), expected, atol=1e-5)
    np.testing.assert_allclose(preprocessing.of_export(stored.export()).std[2], np.std(np.arange(ROWS) == 3))


@pytest.mark.slow
@pytest.mark.parametrize("has_preprocessing", [True, False])
@pytest.mark.parametrize("setting", ["init_from", "teacher"])
def test_a_new_run_gets_the_scales_of_the_model_that_it_builds_on(stored, files, setting, has_preprocessing, tmp_path):
    folder = shutil.copytree(stored.folder, tmp_path / "run")
    if not has_preprocessing:
        (folder / FILE).unlink()
    np.testing.assert_allclose(load_features(*files, f"{setting}={folder}"), load_own_features(stored), atol=1e-5)


@pytest.mark.slow
@pytest.mark.parametrize("has_preprocessing", [True, False])
def test_a_resumed_run_goes_on_with_its_own_scales(stored, has_preprocessing, tmp_path):
    folder = shutil.copytree(stored.folder, tmp_path / "run")
    (folder / "summary.json").unlink()
    checkpoints.forget(folder, after=3)
    if not has_preprocessing:
        (folder / FILE).unlink()
    resumed = distopt.run(resume=folder)
    assert resumed.info["resumed"][0]["lost_updates"] > 0 < resumed.info["resumed"][0]["update"]
    np.testing.assert_allclose(resumed.commits["loss"], stored.commits["loss"], rtol=1e-5)
    np.testing.assert_allclose(preprocessing.of_run(folder).std, preprocessing.of_run(stored.folder).std, rtol=1e-5)


@pytest.mark.slow
def test_a_student_trains_with_a_teacher_of_an_earlier_release(stored, files, tmp_path):
    student = distopt.run([*SMALL, *files, f"teacher={stored.folder}", f"output={tmp_path}"])
    np.testing.assert_array_equal(preprocessing.of_run(student.folder).std, preprocessing.of_run(stored.folder).std)
