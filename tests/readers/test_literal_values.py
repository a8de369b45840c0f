"""The values of a declared column are not folded, parsed or read as missing. Elsewhere only slips are merged."""

import json
import re
from pathlib import Path

import numpy as np
import pandas as pd
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from pyarrow import feather
from safetensors import safe_open

import distopt
from distopt import datasets
from distopt.datasets.encoding import Source
from distopt.readers.tabular import conversion, frames
from distopt.training.plan import loading
from tests.trained.exports import predictions

ROWS = 84
RNG = np.random.default_rng(0)
SIZE = RNG.normal(size=ROWS).round(3)
VALUES = [["hid", "hId", "had"], ["Yes", "yes", "no"], ["01", "1", "2"], ["3.1", "3.10", "4"], ["NA", "EU", "null"]]
RUN = "launcher=sim model=logistic workers=1 steps=10 evaluate.points=1"


@pytest.fixture(autouse=True)
def _in_scratch(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))


def make_table(values):
    return pd.DataFrame({"kind": np.resize([*values, values[0]], ROWS), "size": SIZE, "label": np.resize(values, ROWS)})


def write(table, form):
    if form == "arff":
        kinds, labels = (",".join(table[name].dropna().unique()) for name in ("kind", "label"))
        header = f"@relation r\n@attribute kind {{{kinds}}}\n@attribute size real\n@attribute label {{{labels}}}\n"
        Path("t.arff").write_text(f"{header}@data\n{table.to_csv(header=False, index=False, na_rep='?')}")
    else:
        table.astype({"kind": "category", "label": "category"}).to_parquet("t.parquet")
    return f"t.{form}"


def load(file, source=None, **settings):
    return datasets.load({"name": "csv", "file": file, "standardize": False, **settings}, source=source)


def decode_kinds(data, x):
    return data.encoding.categories[x[:][:, :3].argmax(axis=1)].tolist()


@pytest.mark.parametrize("is_large", [False, True])
@pytest.mark.parametrize("form", ["arff", "parquet"])
@pytest.mark.parametrize("values", VALUES, ids=" ".join)
def test_declared_values_stay_as_they_are_also_in_a_later_file(values, form, is_large, monkeypatch):
    monkeypatch.setattr(conversion, "is_large", lambda file: is_large)
    monkeypatch.setattr(frames, "PIECE", frames.ROOM * 3 * 20)
    table = make_table(values)
    table.to_csv("later.csv", index=False)
    data = load(write(table, form), validation_file="later.csv")
    assert (data.shape, data.warnings) == ((4,), ())
    for x, y in (data.train, data.validation):
        assert data.encoding.classes[y].tolist() == table.label.tolist()
        assert decode_kinds(data, x) == table.kind.tolist()


@pytest.mark.parametrize("form", ["arff", "parquet"])
def test_what_is_missing_by_the_format_or_by_a_setting_still_is(form):
    table = make_table(["NA", "EU", "US", "other"])
    table.loc[:2, "label"] = table.loc[3:5, "kind"] = None
    data = load(write(table, form), na_values=["other"])
    assert data.encoding.classes.tolist() == data.encoding.categories.tolist() == ["EU", "NA", "US"]
    assert "missing in 24 rows" in data.warnings[0]


def test_a_later_file_may_spell_declared_values_its_own_way():
    table = make_table(["07", "Yes", "no"])
    table.replace({"07": "7", "Yes": "YES"}).assign(kind=[*table.kind[:-1], "NA"]).to_csv("later.csv", index=False)
    data = load(write(table, "arff"), validation_file="later.csv")
    np.testing.assert_array_equal(data.validation[1], data.train[1])
    assert (data.validation[0][-1, :3].tolist(), data.warnings) == ([0, 0, 0], ())


def test_declared_fractions_are_classes():
    assert load(write(make_table([0.5, 1, 1.5]), "parquet")).encoding.classes.tolist() == ["0.5", "1", "1.5"]


@pytest.mark.parametrize("save", [pq.write_table, feather.write_feather])
def test_minus_one_is_no_class_of_hugging_face(save):
    table = make_table([0, 1, 2]).assign(change=np.resize([-1, 1], ROWS))
    table.loc[:4, "label"] = table.loc[10:14, "kind"] = -1
    features = {name: {"names": list("abc"), "_type": "ClassLabel"} for name in ("kind", "label")}
    metadata = {"huggingface": json.dumps({"info": {"features": features}})}
    save(pa.Table.from_pandas(table).replace_schema_metadata(metadata), "t")
    data = load("t", validation_file="t")
    assert data.encoding.classes[data.train[1]].tolist() == table.label[5:].tolist()
    np.testing.assert_array_equal(data.train[0][:, :3], np.equal.outer(table.kind[5:].to_numpy(), [0, 1, 2]))
    np.testing.assert_array_equal(data.train[0][:, -1], table.change[5:])


def test_a_declared_column_of_quantities_is_not_doubted():
    table = make_table(["a", "b"]).assign(kind=[f"{i % 30} kg" for i in range(ROWS)])
    data = load(write(table, "parquet"), validation_file="t.parquet")
    assert (data.shape, len(data.warnings)) == ((31,), 1)


@pytest.mark.parametrize(
    ("cells", "categories"),
    [
        (["AA", "Aa", "aa"], ["AA", "Aa", "aa"]),
        (["AA"] * 40 + ["Aa", "aa"], ["AA", "Aa", "aa"]),
        (["mW", "MW", "kg"], ["kg", "MW", "mW"]),
        (["mW"] * 20 + ["kg"] * 21 + ["MW"], ["kg", "MW", "mW"]),
        (["Male", "male", "f", "F", "x"], ["f", "male", "x"]),
        (["iPhone", "iphone", "a", "b"], ["a", "b", "iphone"]),
        (["no"] * 20 + ["x", "y"] * 10 + ["No"], ["no", "x", "y"]),
        (["m2", "m²", "a", "b"], ["a", "b", "m2"]),
    ],
    ids=lambda cells: " ".join(dict.fromkeys(cells)),
)
def test_codes_stay_apart_and_slips_are_merged_and_listed(cells, categories):
    make_table(["a", "b"]).assign(kind=np.resize(cells, ROWS)).to_csv("t.csv", index=False)
    data = load("t.csv", validation_file="t.csv")
    assert data.encoding.categories.tolist() == categories
    is_listed = any("to keep them apart, set 'dataset.categorical=[kind]'" in line for line in data.told)
    assert is_listed == (len(set(cells)) > 3 or "No" in cells)
    assert len(load("t.csv", validation_file="t.csv", categorical=["kind"]).encoding.categories) == len(set(cells))


@pytest.mark.slow
@pytest.mark.parametrize("values", [["AA", "Aa", "aa"], ["NA", "EU", "none"]], ids=" ".join)
def test_predictions_exports_and_later_runs_know_the_values(values):
    table = make_table(values)
    table.assign(label=np.resize(["a", "b", "b"], ROWS)).to_csv("new.csv", index=False)
    run = distopt.run(f"{RUN} dataset.standardize=false dataset.file={write(table, 'parquet')}")
    encoding = loading.loaded(run.config).encoding
    expected = np.c_[np.equal.outer(table.kind.to_numpy(str), encoding.categories), SIZE]
    weights, bias = sorted(run.params.values(), key=np.ndim, reverse=True)
    odds = np.exp(expected @ weights + bias)
    np.testing.assert_allclose(run.predict_proba(table), odds / odds.sum(1, keepdims=True), atol=1e-5)
    later = load("new.csv", Source("init_from=run", encoding), validation_file="new.csv")
    np.testing.assert_allclose(later.train[0], expected, atol=1e-6)

    with safe_open(run.export(), "numpy") as export:
        call = re.search(r"pd\.read_csv\(.*\)", export.metadata()["distopt.usage"])[0]
    for rows in (table, eval(call, {"pd": pd, "file": "new.csv"})):
        seen = []
        predictions(run.export(), rows, model=lambda x, seen=seen: seen.append(x) or odds)
        np.testing.assert_allclose(seen[0], expected, atol=1e-6)
