"""Columns that a file or the user declares categorical are one-hot encoded, whatever their values look like."""

import json

import numpy as np
import pandas as pd
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from pyarrow import feather

import distopt
from distopt.config import compose, validate
from distopt.errors import DistoptError
from distopt.training.plan.loading import loaded
from tests.trained.exports import predictions

RNG = np.random.default_rng(0)
TABLE = pd.DataFrame({"site": RNG.integers(1, 5, 80), "size": RNG.normal(size=80).round(3)})
TABLE["label"] = ((TABLE.site % 2) ^ (np.arange(80) % 10 == 0)).astype(int)
ONE_HOT = np.c_[pd.get_dummies(TABLE.site), TABLE["size"]].astype(np.float32)


def write_arff(table, path, declared="{1,2,3,4}"):
    header = f"@relation r\n@attribute site {declared}\n@attribute size real\n@attribute label {{0,1}}\n@data\n"
    path.write_text(header + table.to_csv(header=False, index=False, na_rep="?"))


def encode_sites(table):
    return pa.table({name: table[name] for name in table} | {"site": pa.array(table.site).dictionary_encode()})


def write_class_labels(table, path):
    features = {"site": {"names": list("abcde"), "_type": "ClassLabel"}, "tags": [{"_type": "Value"}]}
    metadata = {"huggingface": json.dumps({"info": {"features": features}})}
    pq.write_table(pa.Table.from_pandas(table, preserve_index=False).replace_schema_metadata(metadata), path)


def write_pandas_metadata(table, path):
    """Write a categorical as fastparquet does, without Arrow's schema."""
    columns = pa.Table.from_pandas(table.astype({"site": "category"}), preserve_index=False)
    with pq.ParquetWriter(path, columns.schema, store_schema=False) as writer:
        writer.write_table(columns)
        writer.add_key_value_metadata(columns.schema.metadata)


#: how a file is written, and the settings that it needs
WRITERS = {
    "nominal.arff": (write_arff, ""),
    "quoted.arff": (lambda table, path: write_arff(table, path, "{ '1', '2', '3', '4' } % sites"), ""),
    "string.arff": (lambda table, path: write_arff(table, path, "STRING"), ""),
    "pandas.parquet": (lambda table, path: table.astype({"site": "category"}).to_parquet(path), ""),
    "floats.parquet": (lambda table, path: table.assign(site=pd.Categorical(1.0 * table.site)).to_parquet(path), ""),
    "texts.parquet": (
        lambda table, path: table.astype({"site": str}).astype({"site": "category"}).to_parquet(path),
        "",
    ),
    "metadata.parquet": (write_pandas_metadata, ""),
    "dictionary.parquet": (lambda table, path: pq.write_table(encode_sites(table), path), ""),
    "dictionary.arrow": (lambda table, path: feather.write_feather(encode_sites(table), path), ""),
    "class_label.parquet": (write_class_labels, ""),
    "named.csv": (lambda table, path: table.to_csv(path, index=False), "dataset.categorical=[Site]"),
    "position.csv": (lambda table, path: table.to_csv(path, index=False), "dataset.categorical=[0]"),
    "named.jsonl": (lambda table, path: table.to_json(path, orient="records"), "dataset.categorical=[site]"),
    "named.parquet": (lambda table, path: table.to_parquet(path), "dataset.categorical=[site]"),
}


@pytest.fixture(autouse=True)
def in_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    write_arff(TABLE, tmp_path / "t.arff")
    TABLE.to_csv("t.csv", index=False)


def configure(overrides):
    return validate(compose(f"launcher=sim model=logistic dataset.standardize=false {overrides}"))


def load(overrides):
    return loaded(configure(overrides))


@pytest.mark.parametrize("is_large", [False, True])
@pytest.mark.parametrize("name", WRITERS)
def test_shards_and_a_validation_file_give_one_hot_features(name, is_large, tmp_path, monkeypatch):
    monkeypatch.setattr("distopt.readers.tabular.conversion.is_large", lambda file: is_large)
    write, settings = WRITERS[name]
    write(TABLE[:40], tmp_path / f"part0_{name}")
    write(TABLE[40:].reset_index(drop=True), tmp_path / f"part1_{name}")
    data = load(f"dataset.file='part*_{name}' dataset.validation_file=t.csv {settings}")
    np.testing.assert_array_equal(data.train[0][:], ONE_HOT)
    np.testing.assert_array_equal(data.validation[0][:], ONE_HOT)
    assert (data.encoding.classes.tolist(), data.warnings) == ([0, 1], ())


@pytest.mark.parametrize("overrides", ["dataset.file=t.arff", "dataset.file=t.csv dataset.categorical=[0]"])
def test_codes_that_are_the_same_number_stay_apart(overrides, tmp_path):
    table = TABLE.assign(site=np.array(["", "1.1", "1.10", "07", "7"])[TABLE.site])
    write_arff(table, tmp_path / "t.arff", "{1.1,1.10,07,7}")
    table.to_csv("t.csv", index=False)
    assert load(overrides).encoding.categories.tolist() == ["07", "1.1", "1.10", "7"]


def test_a_declared_column_with_one_text_is_still_left_out(tmp_path):
    write_arff(TABLE.assign(site="north"), tmp_path / "t.arff", "{north,south}")
    assert load("dataset.file=t.arff").shape == (1,)


def test_a_large_table_is_converted_again_for_other_categories(monkeypatch):
    monkeypatch.setattr("distopt.readers.tabular.conversion.is_large", lambda file: True)
    TABLE.assign(site=np.array(["", "7", "7.0", "a", "b"])[TABLE.site]).to_csv("t.csv", index=False)
    widths = [load(f"dataset.file=t.csv dataset.categorical={given}").shape for given in ("null", "[site]")]
    assert widths == [(5,), (4,)]


def test_a_shard_with_gaps_has_the_same_categories():
    TABLE.to_csv("part0.csv", index=False)
    TABLE.assign(site=TABLE.site.where(TABLE.site < 4)).to_csv("part1.csv", index=False)
    assert load("dataset.file='part*.csv' dataset.categorical=[site]").encoding.categories.tolist() == list("1234")


@pytest.mark.slow
def test_predictions_exports_and_later_runs_encode_alike():
    common = "launcher=sim model=logistic dataset.standardize=false workers=1 steps=30 evaluate.points=1"
    run = distopt.run(f"{common} dataset.file=t.arff")
    weights, bias = sorted(run.params.values(), key=np.ndim, reverse=True)
    logits = ONE_HOT @ weights + bias
    expected = np.exp(logits) / np.exp(logits).sum(1, keepdims=True)
    for dtype in (int, float, str, "category"):
        rows = TABLE.astype({"site": dtype})
        np.testing.assert_allclose(run.predict_proba(rows), expected, atol=1e-5)
        seen = []
        predictions(run.export(), rows, model=lambda x, seen=seen: seen.append(x) or logits)
        np.testing.assert_allclose(seen[0], ONE_HOT, atol=1e-6)
    later = f"init_from={run.folder} dataset.file=t.csv dataset.validation_file=t.csv"
    np.testing.assert_array_equal(load(f"{later} dataset.categorical=[site]").train[0], ONE_HOT)
    with pytest.raises(DistoptError, match="has no categorical feature size"):
        load(f"{later} dataset.categorical=[size]")


@pytest.mark.parametrize("setting", ["dataset.categorical=false", "dataset.clean=false"])
def test_declared_categories_can_stay_numbers(setting):
    data = load(f"dataset.file=t.arff {setting}")
    assert (data.shape, data.warnings) == ((2,), ())


@pytest.mark.parametrize("site", [TABLE.site.astype(str), pd.Categorical(np.arange(80) ** 2)], ids=["text", "many"])
def test_what_is_read_as_numbers_against_its_schema_warns(site):
    TABLE.assign(site=site).to_parquet("t.parquet")
    (warning,) = load("dataset.file=t.parquet").warnings
    assert "read as numbers; for one-hot features set 'dataset.categorical=[site]'" in warning
    assert load("dataset.file=t.parquet dataset.categorical=[site]").shape[0] > 4


@pytest.mark.parametrize(
    ("settings", "error"),
    [
        ("dataset.categorical=[sight]", "dataset.categorical=sight: no such column"),
        ("dataset.categorical=[label] dataset.kind=numbers", "dataset.categorical=label: is no label of classes"),
        (
            "dataset.categorical=[site] dataset.features=[size]",
            "dataset.categorical=site: is no label of classes, and no feature",
        ),
        ("dataset.categorical=[site] dataset.clean=false", "leave one of them out"),
        ("dataset.categorical=[site] dataset.text=size", "leave out dataset.categorical"),
        ("dataset.categorical=[site] model=hf", "model=hf reads texts, and no features"),
        ("dataset.categorical=true", "a list of different column names, false, or null"),
    ],
)
def test_a_column_that_cannot_be_categorical_is_refused(settings, error):
    with pytest.raises(DistoptError, match=error):
        load(f"dataset.file=t.csv {settings}")


@pytest.mark.slow
@pytest.mark.parametrize("file", ["t.csv", "t.parquet"])
def test_infinite_values_get_a_remedy_that_works(file):
    table = TABLE.assign(size=[np.inf, -np.inf, *TABLE["size"][2:]])
    table.to_csv("t.csv", index=False)
    table.to_parquet("t.parquet")
    remedy = "dataset.na_values=[-Infinity,Infinity]"
    with pytest.raises(DistoptError) as refusal:
        load(f"dataset.file={file}")
    assert f"'{remedy}'" in str(refusal.value)
    files = f"dataset.file={file} dataset.validation_file={file} dataset.standardize=false"
    run = distopt.run(f"launcher=sim model=logistic workers=1 steps=1 dataset=csv {files} {remedy}")
    imputed = table.assign(size=[*[TABLE["size"][2:].mean()] * 2, *TABLE["size"][2:]])
    np.testing.assert_allclose(run.predict_proba(table), run.predict_proba(imputed), atol=1e-6)
    seen = []
    predictions(run.export(), table, model=lambda x: seen.append(x) or x)
    np.testing.assert_allclose(seen[0][:, 1], imputed["size"], atol=1e-6)
