"""A loaded run predicts raw samples as its last evaluation measured the preprocessed ones."""

import json
import shutil

import numpy as np
import pandas as pd
import pytest
from scipy import sparse
from sklearn.datasets import dump_svmlight_file, load_digits

import distopt
from distopt.datasets.held_out import stratified
from distopt.errors import DataError, ResultsError

pytestmark = pytest.mark.slow

SMALL = "launcher=sim workers=2 epochs=4 evaluate.points=1 local.learning_rate=0.02 model.hidden=[16]"
DIGITS = load_digits()
HELD_OUT = stratified(DIGITS.target, 0.2)[1]


def trained(folder, *words, base=SMALL):
    return distopt.load(distopt.run([*base.split(), *words, f"output={folder}"]).folder)


def accuracy(run):
    return np.mean(run.predict(DIGITS.images[HELD_OUT]) == DIGITS.target[HELD_OUT])


def table(rows, seed):
    rng = np.random.default_rng(seed)
    frame = pd.DataFrame({"mass": rng.normal(4000, 800, rows), "bill": rng.normal(40, 5, rows), "year": 2009})
    frame["species"] = np.where(frame["mass"] > 4000, "Gentoo", "Adélie")
    frame["price"] = 1000 + 50 * frame["bill"]
    return frame.assign(heavy=(frame["mass"] > 4000).astype(int), long=(frame["bill"] > 40).astype(int))


def on_table(folder, *words):
    table(200, 0).to_csv(folder / "train.csv", index=False)
    (new := table(60, 1)).to_csv(folder / "new.csv", index=False)
    files = f"dataset.file={folder / 'train.csv'}", f"dataset.validation_file={folder / 'new.csv'}"
    return trained(folder, "dataset=csv", *files, "dataset.features=[mass,bill,year]", "epochs=20", *words), new


@pytest.fixture(scope="module")
def normalized(tmp_path_factory):
    return trained(tmp_path_factory.mktemp("normalized"), "model.norm=batch")


@pytest.fixture(scope="module")
def penguins(tmp_path_factory):
    folder = tmp_path_factory.mktemp("penguins")
    run, new = on_table(folder, "dataset.label=species")
    (folder / "train.csv").unlink()  # the run's folder is enough
    return run, new


def test_a_model_with_batch_norm_comes_back_with_its_accuracy(normalized):
    assert accuracy(normalized) == pytest.approx(normalized.summary["validation_accuracy_final"])
    chances = normalized.predict_proba(DIGITS.images[HELD_OUT])[np.arange(len(HELD_OUT)), DIGITS.target[HELD_OUT]]
    assert -np.log(chances).mean() == pytest.approx(normalized.summary["validation_loss_final"], rel=1e-4)
    assert len(normalized.state) == 2
    assert not normalized.state.keys() & normalized.params.keys()


@pytest.mark.parametrize(
    "words",
    [
        "model.norm=batch model.statistics=average",
        "model.norm=batch optimizer=ensemble",
        "model.norm=batch optimizer=dpsgd workers=3",
        "dataset.whiten=0.1 model.dropout=0.3",
    ],
)
def test_every_kind_of_result_comes_back_with_its_accuracy(tmp_path, words):
    run = trained(tmp_path, *words.split())
    assert accuracy(run) == pytest.approx(run.summary["validation_accuracy_final"])


def test_a_run_of_an_earlier_release_gets_its_statistics_from_the_data(normalized, tmp_path):
    old = shutil.copytree(normalized.folder, tmp_path / "old")
    np.savez(old / "model.npz", **normalized.params)
    (old / "preprocessing.npz").unlink()
    (old / "run.json").write_text(json.dumps({k: v for k, v in normalized.info.items() if k != "saves_state"}))
    np.testing.assert_allclose(
        distopt.load(old).predict_proba(DIGITS.images[:9]), normalized.predict_proba(DIGITS.images[:9]), atol=1e-6
    )


def test_a_model_whose_state_cannot_be_computed_is_kept_with_a_warning(normalized, tmp_path, monkeypatch):
    def full(*_):
        raise MemoryError("no room")

    monkeypatch.setattr("distopt.runner.kept.with_state", full)
    run = trained(tmp_path, "model.norm=batch")
    assert any("lacks the model state" in warning and "no room" in warning for warning in run.info["warnings"])
    assert accuracy(run) == accuracy(normalized)


def test_images_may_be_flat_scaled_or_single(normalized):
    expected = normalized.predict_proba(DIGITS.images[:3])
    for same in (DIGITS.data[:3], DIGITS.images[:3] / 16, DIGITS.images[:3, :, :, None].astype(np.uint8)):
        np.testing.assert_array_equal(normalized.predict_proba(same), expected)
    np.testing.assert_allclose(normalized.predict_proba(DIGITS.images[0]), expected[:1], atol=1e-6)


def test_a_table_is_standardized_and_its_classes_have_names(penguins):
    run, new = penguins
    assert run.classes.tolist() == ["Adélie", "Gentoo"]
    found = run.predict(new[new.columns[::-1]])
    assert np.mean(found == new["species"]) == pytest.approx(run.summary["validation_accuracy_final"])
    for same in (new.to_dict("records"), new.to_dict("list"), new[["mass", "bill", "year"]].to_numpy()):
        np.testing.assert_array_equal(run.predict(same), found)
    assert run.predict(new.iloc[0]) == run.predict(dict(new.iloc[0])) == found[:1]


@pytest.mark.parametrize(
    ("samples", "told"),
    [
        ({"mass": 1, "year": 2}, "lack the column bill; they have mass, year"),
        ({"mass": [1], "bill": [np.inf], "year": [2]}, "missing or not finite"),
        ({"mass": "heavy", "bill": 1, "year": 2}, "column mass has text such as 'heavy'"),
        ({"mass": [1, 2], "bill": [1], "year": [2]}, "are no table"),
        (np.zeros((5, 2)), r"have the shape \(5, 2\); the model takes \(samples, 3\)"),
        (None, "give an array"),
        (np.zeros((0, 3)), "there are none"),
    ],
)
def test_samples_that_do_not_suit_are_refused(penguins, samples, told):
    with pytest.raises(DataError, match=told):
        penguins[0].predict(samples)


def test_numbers_come_back_in_their_units(tmp_path):
    run, new = on_table(tmp_path, "dataset.label=price", "dataset.kind=numbers")
    error = (run.predict(new) - new["price"]) / table(200, 0)["price"].std(ddof=0)
    assert np.mean(error**2) / 2 == pytest.approx(run.summary["validation_loss_final"], rel=1e-3)
    assert run.classes is None
    with pytest.raises(DataError, match="without classes; use `predict`"):
        run.predict_proba(new)


def test_labels_come_back_in_the_order_of_their_names(tmp_path):
    run, new = on_table(tmp_path, "dataset.label=[long,heavy]", "dataset.kind=labels")
    assert run.classes.tolist() == ["long", "heavy"]
    assert np.mean(run.predict(new) == new[["long", "heavy"]].to_numpy(bool)) > 0.9


def test_sparse_features_are_taken_as_a_matrix_or_an_array(tmp_path):
    dump_svmlight_file(DIGITS.data / 16, DIGITS.target * 2, str(tmp_path / "digits.svm"))
    run = trained(tmp_path, "dataset=svmlight", "dataset.zero_based=true", f"dataset.file={tmp_path / 'digits.svm'}")
    found = run.predict(sparse.csr_matrix(DIGITS.data[HELD_OUT] / 16))
    assert np.mean(found == 2 * DIGITS.target[HELD_OUT]) == pytest.approx(run.summary["validation_accuracy_final"])
    np.testing.assert_array_equal(run.predict(DIGITS.data[HELD_OUT] / 16), found)


def test_a_language_model_continues_texts_of_any_length(tmp_path):
    (tmp_path / "abc.txt").write_text("abcde" * 2000)
    base = "launcher=sim workers=1 steps=150 evaluate.points=1 local.learning_rate=0.02 optimizer=sequential"
    words = "model=gpt model.width=16 model.layers=1 model.heads=1 dataset=text dataset.context=8"
    run = trained(tmp_path, *words.split(), f"dataset.file={tmp_path / 'abc.txt'}", base=base)
    assert bytes(run.predict(["a", "abc", "abcde" * 9 + "ab"]).tolist()) == b"bdc"
    assert run.predict([ord("c"), ord("d")]).tolist() == [ord("e")]
    with pytest.raises(DataError, match="at least one token"):
        run.predict("")


@pytest.mark.parametrize("kind", ["ratings", "ranking"])
def test_users_and_items_keep_their_identifiers(tmp_path, kind):
    rng = np.random.default_rng(0)
    pairs = [(100 + user, f"film {item}") for user in range(30) for item in range(12) if rng.random() < 1 - item / 14]
    both = pd.DataFrame(pairs, columns=["user", "item"]).assign(rating=rng.integers(1, 6, len(pairs)))
    both.iloc[::5].to_csv(tmp_path / "new.csv", index=False)
    both.drop(both.index[::5]).to_csv(tmp_path / "train.csv", index=False)
    files = f"dataset.file={tmp_path / 'train.csv'}", f"dataset.validation_file={tmp_path / 'new.csv'}"
    base = "launcher=sim workers=2 steps=100 batch_size=8 evaluate.points=1 local.learning_rate=0.05 model.rank=1"
    run = trained(tmp_path, "model=factorisation", "dataset=ratings", f"dataset.kind={kind}", *files, base=base)
    if kind == "ratings":
        error = run.predict(both.iloc[::5]) - both["rating"].iloc[::5]
        assert np.sqrt(np.mean(error**2)) == pytest.approx(run.summary["validation_rmse_final"], rel=1e-4)
    else:
        user = list(dict.fromkeys(both.drop(both.index[::5])["user"])).index(103)
        scores = run.params["item/factors"] @ run.params["user/factors"][user] + run.params["item/bias"]
        items = list(dict.fromkeys([*both.drop(both.index[::5])["item"], *both["item"]]))
        assert run.predict(103)[0].tolist() == [items[i] for i in np.argsort(-scores)]
    with pytest.raises(DataError, match="no user 7,"):
        run.predict([(7, "film 1")] if kind == "ratings" else [7])


def test_a_function_has_parameters_and_no_predictions(tmp_path):
    run = trained(tmp_path, base="launcher=sim workers=1 model=booth dataset=none steps=3 local=sgd")
    assert run.params["x"].shape == (2,)
    with pytest.raises(ResultsError, match="predicts nothing"):
        run.predict([1, 2])
