"""One-hot features that are far larger than their table are computed piece by piece, and have the same values."""

import numpy as np
import pandas as pd
import pytest

import distopt
from distopt.datasets import mapped
from distopt.datasets.mapped import Lazy
from distopt.readers.transforms import columns, preloading
from tests.readers.tables import load

ROWS, LEVELS, PIECE = 300, 30, 16
RNG = np.random.default_rng(0)
TABLE = pd.DataFrame(
    {
        "town": pd.Categorical(RNG.permutation(ROWS) % LEVELS),
        "size": np.where(RNG.random(ROWS) < 0.1, np.nan, RNG.normal(5, 2, ROWS)),
        "paid": RNG.choice(["no", "yes"], ROWS),
        "shop": pd.Categorical(RNG.choice(["a", "b", "c", None], ROWS)),
        "label": RNG.integers(2, size=ROWS),
    }
)


def encode(standardize):
    size = TABLE["size"].fillna(TABLE["size"].mean())
    if standardize:
        size = (size - size.mean()) / size.std(ddof=0)
    return np.c_[pd.get_dummies(TABLE.town.astype(str)), size, TABLE.paid == "yes", pd.get_dummies(TABLE.shop)]


@pytest.fixture(autouse=True)
def encoded_rows(tmp_path, monkeypatch):
    """How many rows were encoded together, each time."""
    monkeypatch.chdir(tmp_path)
    TABLE.to_parquet("t.parquet")
    monkeypatch.setattr(mapped, "STEP", PIECE * 8 * (LEVELS + 5))
    counts, original = [], columns._Features._encode
    monkeypatch.setattr(columns._Features, "_encode", lambda self, raw: counts.append(len(raw)) or original(self, raw))
    return counts


@pytest.mark.parametrize("standardize", [True, False])
@pytest.mark.parametrize("fits", [True, False])
def test_no_more_than_a_piece_is_encoded_at_once(fits, standardize, encoded_rows, monkeypatch):
    if not fits:
        monkeypatch.setattr(preloading, "SMALL", 0)
    x = load("parquet", file="t.parquet", validation_file="t.parquet", standardize=standardize).train[0]
    assert isinstance(x, Lazy) != fits
    for rows in (slice(None), slice(7, 200, 3), RNG.integers(ROWS, size=(5, 9)), np.array([[4, 1]])):
        assert x[rows].dtype == np.float32
        np.testing.assert_allclose(x[rows], encode(standardize)[rows].astype(float), atol=1e-6)
    assert max(encoded_rows) == PIECE


def test_features_that_are_hardly_wider_than_their_table_stay_in_memory(monkeypatch):
    monkeypatch.setattr(preloading, "SMALL", 0)
    assert isinstance(load("parquet", file="t.parquet", features=["size", "shop"]).train[0], np.ndarray)


@pytest.mark.slow
def test_a_run_trains_and_predicts_on_them_as_in_memory(encoded_rows, monkeypatch):
    words = "launcher=sim model=logistic dataset.file=t.parquet workers=2 steps=20 evaluate.points=1"
    loaded = distopt.run(f"{words} name=loaded")
    monkeypatch.setattr(preloading, "SMALL", 0)
    streamed = distopt.run(f"{words} name=streamed dataset.resident=false")
    np.testing.assert_allclose(streamed.predict_proba(TABLE), loaded.predict_proba(TABLE), atol=1e-6)
    assert max(encoded_rows) == PIECE
