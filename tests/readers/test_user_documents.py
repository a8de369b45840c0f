"""Documents that are divided by their users."""

import numpy as np
import pandas as pd
import pytest

import distopt
from distopt import datasets
from distopt.errors import DataError
from distopt.search.tuning.trivial import trivial
from tests.readers.tables import load

TABLE = pd.DataFrame(
    {
        "user": [*["ann", "bob"] * 20, "cy", "cy"],
        "text": [*(f"{letter}{i:02}{letter}" for i in range(20) for letter in "ab"), "cc", None],
    }
)
SETTINGS = {"key": "user", "partition": "key", "context": 8, "validation_fraction": 0.2}


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    TABLE.to_csv("lines.csv", index=False)
    TABLE.to_parquet("lines.parquet")
    TABLE.to_json("lines.jsonl", orient="records", lines=True)


def predicted(part, rows):
    return part[0][rows, 1:][part[1][rows] > 0].tobytes()


@pytest.mark.parametrize("name", ["csv", "parquet", "jsonl"])
def test_each_user_predicts_its_own_text_once_and_holds_out_the_end(name):
    data = load(name, file=f"lines.{name}", **SETTINGS)
    assert data.key_names.tolist() == ["ann", "bob", "cy"]
    assert data.warnings == ()
    for key, (_, own) in enumerate(TABLE.dropna().groupby("user")):
        expected = "".join(f"{text[1:]}\0" for text in own["text"]).encode()
        train, held_out = (
            predicted(data.train, data.keys == key),
            predicted(data.validation, data.validation_keys == key),
        )
        assert train
        assert train + held_out == expected
    for half in ("validation", "test"):
        assert {*datasets.divided(data, half).validation_keys} == {0, 1}


@pytest.mark.slow
def test_padding_does_not_flatter_the_baseline_of_a_tuning():
    settings = SETTINGS | {"file": "lines.csv", "validation_file": "lines.csv"}
    tight, padded = (trivial(load("csv", **settings | {"context": size}), "loss")[0] for size in (8, 1000))
    assert padded == pytest.approx(tight)


@pytest.mark.slow
def test_every_user_is_a_client():
    words = "dataset.file=lines.jsonl dataset.key=user dataset.partition=key dataset.context=8 optimizer=fedavg"
    run = distopt.run(f"{words} launcher=sim model.layers=1 model.width=8 steps=2 evaluate.points=1")
    assert run.commits.worker.nunique() == 3
    assert np.isfinite(run.evals["loss"]).all()


@pytest.mark.slow
def test_a_missing_user_and_an_idle_key_are_told():
    assert "dataset.partition=key" in str(load("csv", file="lines.csv", **SETTINGS | {"partition": "iid"}).warnings)
    TABLE.replace("cy", None).to_parquet("lines.parquet")
    with pytest.raises(DataError, match=r"missing in 2 records of lines\.parquet, first in record 41"):
        load("parquet", file="lines.parquet", **SETTINGS)
