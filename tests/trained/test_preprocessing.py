"""One fitted preprocessing serves training, validation, `predict`, `init_from` and students."""

import shutil
from pathlib import Path

import numpy as np
import pandas as pd
import pytest

import distopt
from distopt import config, datasets
from distopt.datasets.encoding import Source
from distopt.errors import ConfigError, DataError
from distopt.training.plan.loading import loaded, require_preprocessing

SMALL = ["launcher=sim", "workers=1", "steps=40", "batch_size=8", "evaluate.points=1", "local.learning_rate=0.05"]
GAPS = ["dataset.na_values=[-999]", "dataset.keep_default_na=false"]


@pytest.fixture(autouse=True)
def _in_scratch(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def untidy(rng, rows=60):
    """Return a table as its file spells it: decimal commas, sentinels, stray words, gaps and odd categories."""
    size = rng.normal(5, 1, rows)
    table = pd.DataFrame(
        {
            "size": [f"{each:.3f}".replace(".", ",") for each in size],
            "depth": rng.choice(["-999", "1,5", "20", ""], rows),
            "price": [f"{each} €" for each in rng.integers(1, 500, rows)],
            "region": rng.choice(["NA", "EU", "eu ", "Asia", ""], rows),
            "grade": rng.choice(["01", "02", "A", "B"], rows),
            "paid": rng.choice(["yes", "no"], rows),
            "flat": "7",
            "label": np.array(["low", "mid", "high"])[np.digitize(size + rng.normal(0, 0.3, rows), [4.5, 5.5])],
        }
    )
    table.loc[rng.integers(rows), "price"] = "ask"
    return shuffled(table, rng)


def shuffled(table, rng):
    return table.iloc[rng.permutation(len(table)), rng.permutation(table.shape[1])]


def files(table, path="new.csv"):
    table.to_csv(path, sep=";", index=False)
    return [f"dataset.file={path}", f"dataset.validation_file={path}"]


def data_of(*words):
    return loaded(config.validate(config.compose([*words])))


@pytest.fixture(scope="module")
def first(tmp_path_factory):
    folder, table = tmp_path_factory.mktemp("first"), untidy(np.random.default_rng(0))
    return distopt.run([*SMALL, "model=logistic", *GAPS, *files(table, folder / "t.csv"), f"output={folder}"]), table


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(1, 9))
def test_predictions_on_the_own_file_give_the_score_in_any_order_and_row_by_row(seed):
    table, regression = untidy(rng := np.random.default_rng(seed)), seed % 2
    table = table.assign(label=rng.integers(100, 900, len(table))) if regression else table
    task = ["model=linear", "dataset.kind=numbers"] if regression else ["model=logistic"]
    run = distopt.load(distopt.run([*SMALL, *task, *GAPS, *files(table)]).folder)

    def losses(rows):
        if regression:
            return ((run.predict(rows) - rows.label) / table.label.std(ddof=0)) ** 2 / 2
        return -np.log(run.predict_proba(rows)[rows.label.to_numpy()[:, None] == run.classes])

    score = pytest.approx(run.summary["validation_loss_final"], rel=1e-4)
    for form in (table, pd.read_csv("new.csv", sep=";", decimal=",", keep_default_na=False, na_values=[""])):
        assert np.mean(losses(shuffled(form, rng))) == score
        assert np.mean([losses(shuffled(form.iloc[[i]], rng)) for i in range(len(form))]) == score


@pytest.mark.slow
def test_predict_warns_of_unseen_categories(first):
    run, table = first
    with pytest.warns(UserWarning, match="paid has y in 60 of 60 rows") as caught:
        run.predict(table.assign(paid="Y"))
    assert caught[0].filename == __file__


@pytest.mark.slow
def test_a_run_that_stored_no_missing_values_takes_those_of_its_settings(first):
    run, table = first
    with np.load(file := Path(shutil.copytree(run.folder, "old"), "preprocessing.npz")) as stored:
        kept = {name: stored[name] for name in {*stored} - {"na_values", "keep_default_na", "decimal", "baselines"}}
    np.savez(file, **kept)
    np.testing.assert_array_equal(distopt.load("old").predict_proba(table), run.predict_proba(table))


@pytest.mark.slow
@pytest.mark.parametrize("source", ["folder", "export", "unstored"])
def test_init_from_encodes_part_of_a_table_as_the_whole_was(first, source):
    run, table = first
    weights = run.export("w.safetensors") if source == "export" else shutil.copytree(run.folder, "copy")
    if source == "unstored":
        Path("copy/preprocessing.npz").unlink()
    rows = ((table.label != "high") & table.grade.str.isdecimal()).to_numpy()
    part = table[rows].iloc[:, ::-1].rename(columns=str.upper).assign(extra=15)
    found = data_of(*files(part), f"init_from={weights}")
    np.testing.assert_equal(found.validation, tuple(each[rows] for each in loaded(run.config).validation))
    assert found.classes == 3


@pytest.mark.slow
@pytest.mark.parametrize(
    ("change", "words", "told"),
    [
        (lambda t: t.drop(columns="paid"), [], "has the feature paid"),
        (lambda t: t.replace("mid", "medium"), [], "also have medium"),
        (lambda t: t, ["dataset.standardize=false"], "dataset.standardize=true"),
        (lambda t: t, ["dataset.features=[size]"], "leave out dataset.features"),
        (lambda t: t, ["dataset.label=paid"], "label paid as a feature"),
    ],
)
def test_data_that_the_weights_cannot_take_are_refused(first, change, words, told):
    words = [*files(change(first[1])), *words]
    with pytest.raises(DataError, match=f"init_from=.*{told}.*refit_preprocessing=true"):
        data_of(*words, f"init_from={first[0].folder}")
    refitted = data_of(*words, f"init_from={first[0].folder}", "refit_preprocessing=true")
    np.testing.assert_equal(refitted.train, data_of(*words).train)


@pytest.mark.slow
def test_transfer_to_other_classes_warns(first):
    run, table = first
    found = data_of(*files(table.assign(label="very " + table.label)), f"init_from={run.folder}")
    assert "none of its classes" in found.warnings[-1]


@pytest.mark.slow
def test_a_student_gets_the_preprocessing_that_its_teacher_inherited(first):
    words = files(first[1][:40])
    teacher = distopt.run([*SMALL, "model=logistic", *words, f"init_from={first[0].folder}"])
    np.testing.assert_equal(data_of(*words, f"teacher={teacher.folder}").train, loaded(teacher.config).train)
    with pytest.raises(ConfigError, match=r"preprocessing differs in .*mean"):
        require_preprocessing(data_of(*words), str(teacher.folder))


def inherited(name, before, after, later=None, **settings):
    """Return the data of one text, and those of another with the preprocessing of the first."""
    Path("a").write_text(before)
    Path("b").write_text(after)
    old = datasets.load({"name": name, "file": "a", "validation_file": "a", **settings})
    settings |= {"name": name, "file": "b", "validation_file": "b", **(later or {})}
    return old, datasets.load(settings, source=Source("init_from=a", old.encoding))


@pytest.mark.slow
def test_targets_keep_their_unit_and_labels_their_order():
    old, new = inherited("csv", "a,label\n1,10\n2,30\n4,90\n", "a,label\n1,10\n2,30\n", kind="numbers")
    np.testing.assert_allclose(new.train[1], old.train[1][:2], rtol=1e-6)
    text = "a,p,q,r\n1,1,0,0\n2,0,1,0\n3,0,0,1\n"
    old, new = inherited("csv", text, text, {"label": [*"qrp"]}, kind="labels", label=[*"pqr"])
    np.testing.assert_equal(new.train, old.train)


def test_whitening_is_inherited_and_another_epsilon_warns():
    old = datasets.load({"name": "digits", "whiten": 0.1, "validation_fraction": 0.2})
    new = datasets.load({"name": "digits", "whiten": 1, "validation_fraction": 0.5}, source=Source("a", old.encoding))
    np.testing.assert_array_equal(new.encoding.whitening, old.encoding.whitening)
    assert "dataset.whiten=1 is not used" in new.warnings[0]


def test_sparse_features_keep_their_indices():
    _, new = inherited("svmlight", "0 0:1\n1 5:1\n", "0 1:1\n1 2:1\n")
    assert (new.shape, new.train[0][0].tolist()) == ((6,), [[1], [2]])
    with pytest.raises(DataError, match="has the indices 1 to 2"):
        inherited("svmlight", "0 1:1\n1 2:1\n", "0 0:1\n1 2:1\n")


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["ratings", "ranking"])
def test_users_and_items_are_matched_by_name(kind):
    rng = np.random.default_rng(0)
    rows = [(f"u{user}", item, rng.integers(1, 6)) for user in range(9) for item in rng.permutation(12)[:8]]
    table = pd.DataFrame(rows, columns=["userId", "movieId", "rating"])
    run = distopt.run([*SMALL, files(table, "all.csv")[0], f"dataset.kind={kind}"])
    expected = run.predict(table.userId if kind == "ranking" else [row[:2] for row in rows])
    for same in (table.iloc[:, ::-1], pd.DataFrame(rows), table.assign(userId=table.userId + " ").to_dict("records")):
        np.testing.assert_array_equal(run.predict(same), expected)
    new = data_of(files(shuffled(table[16:], rng))[0], f"dataset.kind={kind}", f"init_from={run.folder}")
    names, ratings = loaded(run.config).encoding, {(user, str(item)): rating for user, item, rating in rows[16:]}
    assert new.shape == (9, 12)
    for user, items, rating in zip(*new.train, strict=True):
        found = [ratings[names.users[user], names.items[item]] for item in np.ravel(items) if item < 12]
        assert found if kind == "ranking" else found == pytest.approx([rating + names.target[0]])
