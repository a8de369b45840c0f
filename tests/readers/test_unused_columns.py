"""A column or field that is not used changes no sample, whatever it holds."""

import json

import numpy as np
import pandas as pd
import pytest

from distopt import datasets
from distopt.datasets.dataset import whole
from distopt.errors import DataError
from distopt.readers.detection import suiting

ROWS = range(40)
TABLE = pd.DataFrame({"size": [i * 7 % 11 + 0.5 for i in ROWS], "label": [i % 2 for i in ROWS]})
CORPUS = pd.DataFrame({"text": [f"Document {i} has a few words." for i in ROWS]})
RATINGS = pd.DataFrame([{"user": i % 4, "item": i // 4, "rating": i % 5} for i in ROWS])
USES = {
    "features": (TABLE, {"name": "csv", "features": ["size"]}),
    "documents": (CORPUS, {"name": "csv", "context": 8}),
    "named_documents": (CORPUS.add_prefix("my_"), {"name": "csv", "text": "my_text", "context": 8}),
    "ratings": (RATINGS, {"name": "ratings"}),
}
JSON_VALUES = {  # of the first record, and of the others
    "word_then_years": ('"unknown"', "2001"),
    "year_then_words": ("2001", '"unknown"'),
    "70_bits": (str(2**70), "1"),
    "beyond_float64": ("9" * 400, "1.5"),
    "infinite": ("1e999", "NaN"),
    "flag_and_null": ("true", "null"),
    "nested": ("3", '{"a": [1]}'),
    "half_an_emoji": (r'"\ud83d"', '"fine"'),
    "half_an_emoji_among_numbers": (r'"\ud83d"', "1"),
}


def write_repeated_name(table, folder):
    table.assign(a=1, b=2).rename(columns={"b": "a"}).to_csv(folder / "0.csv", index=False)


def write_missing_name(table, folder):
    table.assign(**{"": 1, "b": 2}).to_csv(folder / "0.csv", index=False)


def write_huge_integer(table, folder):
    table.assign(a=["9" * 400] + ["1"] * 39).to_csv(folder / "0.csv", index=False)


def write_uneven_csv_shards(table, folder):
    table[:20].assign(a=1).to_csv(folder / "0.csv", index=False)
    table[20:].assign(b=1).to_csv(folder / "1.csv", index=False)


def write_uneven_parquet_shards(table, folder):
    table[:20].assign(a=1, b="x").to_parquet(folder / "0.parquet", index=False)
    table[20:].assign(b=1).to_parquet(folder / "1.parquet", index=False)


WRITERS = [function for name, function in list(globals().items()) if name.startswith("write_")]


def assert_same_samples(use, file, tmp_path):
    table, settings = USES[use]
    table.to_parquet(tmp_path / "plain.parquet")
    expected = datasets.load({**settings, "file": str(tmp_path / "plain.parquet")})
    for on_disk in ([], ["file"]):
        data = datasets.load({**settings, "file": str(file)}, on_disk=on_disk)
        np.testing.assert_equal(whole((data.train, data.validation)), whole((expected.train, expected.validation)))
    assert suiting(str(file))[1] == suiting(str(tmp_path / "plain.parquet"))[1]


@pytest.fixture(autouse=True)
def cache(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))


@pytest.mark.slow
@pytest.mark.parametrize("values", JSON_VALUES)
def test_an_unused_json_field_may_hold_anything(values, tmp_path):
    for use, (table, _) in USES.items():
        records = enumerate(map(json.dumps, table.to_dict("records")))
        lines = [f'{record[:-1]}, "extra": {JSON_VALUES[values][i > 0]}}}\n' for i, record in records]
        (file := tmp_path / f"{use}.jsonl").write_text("".join(lines))
        assert_same_samples(use, file, tmp_path)


@pytest.mark.slow
@pytest.mark.parametrize("write", WRITERS)
def test_an_unused_column_may_be_malformed(write, tmp_path):
    for use, (table, _) in USES.items():
        (folder := tmp_path / use).mkdir()
        write(table, folder)
        assert_same_samples(use, folder, tmp_path)


@pytest.mark.parametrize("write", WRITERS)
def test_the_same_column_is_refused_as_a_feature(write, tmp_path):
    (folder := tmp_path / "table").mkdir()
    write(TABLE, folder)
    for features in (None, ["size", 2]):
        for on_disk in ([], ["file"]):
            with pytest.raises(DataError, match=r"twice|no name|lacks the column|beyond float32"):
                datasets.load({"name": "csv", "file": str(folder), "features": features}, on_disk=on_disk)


@pytest.mark.parametrize("use", USES)
def test_a_shard_cannot_lack_a_used_column(use, tmp_path):
    table, settings = USES[use]
    table.assign(a=1, b=2).to_csv(tmp_path / "0.csv", index=False)
    table.assign(a=1, b=2).iloc[:, 1:].to_csv(tmp_path / "1.csv", index=False)
    with pytest.raises(DataError, match=f"1.csv lacks the column {table.columns[0]}"):
        datasets.load({**settings, "file": str(tmp_path / "*.csv")})
