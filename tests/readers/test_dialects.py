"""One table, written in many dialects, gives the same samples; and real tables train."""

import bz2
import csv
import gzip
import io
import lzma
import unicodedata
import zipfile

import numpy as np
import pandas as pd
import pyarrow as pa
import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

import distopt
from distopt.datasets.cells import number
from distopt.datasets.dataset import leaves
from distopt.errors import DataError
from distopt.migrations.settings import completed
from distopt.readers.tabular import conversion, frames
from tests.readers.tables import load

ROWS = 40
RNG = np.random.default_rng(0)
TABLE = pd.DataFrame(
    {
        "größe": RNG.normal(0, 3, ROWS).round(2),
        "price": np.where(np.arange(ROWS) % 9 == 4, np.nan, RNG.uniform(5, 3e6, ROWS).round(2)),
        "share": RNG.integers(1, 99, ROWS) / 100,
        "port": RNG.choice(["Le Havre", "Cádiz", "Hull"], ROWS),
        "label": ["möwe", "auk", "tern", "auk"] * (ROWS // 4),
    }
)


def zipped(content):
    with zipfile.ZipFile(buffer := io.BytesIO(), "w") as archive:
        archive.writestr("t.csv", content)
    return buffer.getvalue()


def zstd(content):
    return pa.compress(content, "zstd", asbytes=True)


DIALECTS = st.fixed_dictionaries(
    {
        "sep": st.sampled_from(",;\t|"),
        "decimal": st.sampled_from(".,"),
        "encoding": st.sampled_from(["utf-8", "utf-8-sig", "utf-16", "utf-16-le", "cp1252"]),
        "packing": st.sampled_from([bytes, gzip.compress, bz2.compress, lzma.compress, zipped, zstd]),
        "end": st.sampled_from(["\n", "\r\n", "\r"]),
        "quoting": st.sampled_from([csv.QUOTE_MINIMAL, csv.QUOTE_ALL]),
        "header": st.sampled_from([str, str.upper, " {} ".format, None]),
        "title": st.sampled_from([[], [["Birds of May"], []], [["Birds", "", "", "", ""], ["# counted, by hand"]]]),
        "gap": st.sampled_from(["", "NA", "?", "n/a", "-"]),
        **{name: st.booleans() for name in ("formatted", "blank", "spaces", "decomposed", "footer", "trailing")},
    }
)


def written(how):
    def cell(name, value, row):
        if isinstance(value, str):
            value = value.upper() if how["spaces"] and row == 7 else value
            return f" {value} " if how["spaces"] and row % 3 else value
        if np.isnan(value):
            return how["gap"]
        formats = {"price": f"${value:,.2f}", "share": f"{value:.0%}"} if how["formatted"] else {}
        return formats.get(name, f"{value:.2f}").translate(str.maketrans(".,", ",.") if how["decimal"] == "," else {})

    rows = [[cell(name, value, row) for name, value in each.items()] for row, each in TABLE.iterrows()]
    rows = [[*map(how["header"], TABLE)], *rows] if how["header"] else rows
    rows = [[*row, ""] for row in rows] if how["trailing"] else rows
    rows[9:9] = [[], [""] * 5] * how["blank"]
    rows = how["title"] + rows + [[], ["Source: the harbour master"]] * how["footer"]
    csv.writer(
        file := io.StringIO(), delimiter=how["sep"], lineterminator=how["end"], quoting=how["quoting"]
    ).writerows(rows)
    decomposed = how["decomposed"] and how["encoding"] != "cp1252"
    return how["packing"](
        unicodedata.normalize("NFD" if decomposed else "NFC", file.getvalue()).encode(how["encoding"])
    )


def assert_same(one, other):
    assert one.encoding.classes.tolist() == other.encoding.classes.tolist()
    for a, b in zip(leaves(one.train + one.validation), leaves(other.train + other.validation), strict=True):
        np.testing.assert_allclose(a[:], b[:], rtol=1e-6, atol=1e-7)


@pytest.fixture
def clean(tmp_path):
    TABLE.to_csv(tmp_path / "clean.csv", index=False)
    return load("csv", file=str(tmp_path / "clean.csv"), standardize=False)


@pytest.mark.slow
@settings(max_examples=120, derandomize=True, deadline=None, suppress_health_check=list(HealthCheck), database=None)
@given(how=DIALECTS)
def test_every_dialect_gives_the_same_samples(clean, tmp_path_factory, how):
    (file := tmp_path_factory.mktemp("dialect") / "birds").write_bytes(written(how))
    found = load("csv", file=str(file), standardize=False)
    assert_same(found, clean)
    detected = {key: value for key, value in found.detected["file"].items() if key not in ("format", "files")}
    assert_same(load("csv", file=str(file), standardize=False, **detected), clean)


@pytest.mark.slow
@pytest.mark.parametrize("form", ["parquet", "feather", "jsonl", "json", "shards", "pattern", "large"])
def test_every_format_is_recognized_by_its_content(clean, tmp_path, monkeypatch, form):
    file = tmp_path / "birds.csv"
    if form in ("shards", "pattern"):
        (file := tmp_path / "parts").mkdir()
        (file / "_SUCCESS").touch()
        for part in range(10):  # 10 comes after 9
            TABLE[4 * part : 4 * part + 4].to_csv(file / f"part-{part + 1}.csv", index=False)
        file = file / "part-*.csv" if form == "pattern" else file
    elif form == "large":
        monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
        monkeypatch.setattr(conversion, "SHARE", 0)
        monkeypatch.setattr(frames, "PIECE", 5 * 32 * 12)
        TABLE.to_csv(file, index=False)
        load("csv", file=str(file))  # so that the cache is read
    elif form.startswith("json"):
        TABLE.to_json(file, orient="records", lines=form == "jsonl", indent=2 * (form == "json"))
    else:
        getattr(TABLE, f"to_{form}")(file)
    assert_same(load("csv", file=str(file), standardize=False), clean)


def test_means_and_categories_are_those_of_the_training_part(tmp_path):
    (tmp_path / "t.csv").write_text("a,c,yes,label\n" + "1,red,no,01\n3,blue,yes,x\n,green,no,01\n" * 4)
    (tmp_path / "v.csv").write_text("LABEL;C;A;YES\n01;pink;;Yes\n01;Red;100;no\n")
    found = load("csv", file=str(tmp_path / "t.csv"), validation_file=str(tmp_path / "v.csv"), standardize=False)
    assert found.validation[0].tolist() == [[2, 0, 0, 0, 1], [100, 0, 0, 1, 0]]
    assert found.validation[1].tolist() == [0, 0]
    assert "one-hot encoded: c (3), yes (1); missing values imputed by the training mean: a (4)" in found.told[0]


@pytest.mark.parametrize(
    ("text", "decimal", "value"),
    [
        *[("12.5 %", ".", 0.125), ("-$1,234.50", ".", -1234.5), ("($7)", ".", -7), ("1'234", ".", 1234)],
        *[
            ("1.234,5 €", ",", 1234.5),
            ("1 234", ",", 1234),
            ("−3", ".", -3),
            ("EUR 4", ".", 4),
            ("1,23,456", ".", 123456),
        ],
        *[(text, ".", None) for text in ("1,2", "A/5 21171", "2026-01-02", "1.2.3", "(7", "12 34")],
    ],
)
def test_numbers_however_they_are_written(text, decimal, value):
    assert number(text, decimal) == value


def test_real_ambiguity_names_the_setting(tmp_path):
    (file := tmp_path / "t.csv").write_text("a;label\n" + "1,234;x\n999;y\n" * 5)
    with pytest.raises(DataError, match=r"1,234 has a decimal comma or a thousands separator; set dataset.decimal"):
        load("csv", file=str(file))
    assert load("csv", file=str(file), decimal=".", standardize=False).train[0].max() == 1234
    file.write_text("a,sex,survived\n" + "1.5,f,1\n2.5,m,0\n" * 5)
    with pytest.raises(DataError, match=r"dataset.label: .* choose one of a, sex, survived"):
        load("csv", file=str(file))
    (folder := tmp_path / "parts").mkdir()
    for split in ("train", "test"):
        TABLE.to_parquet(folder / f"{split}-0.parquet")
    with pytest.raises(DataError, match="mixes the splits test, train"):
        load("parquet", file=str(folder))


@pytest.mark.parametrize(
    ("text", "rows", "features", "classes"),
    [
        ("1,4.6,0.2\n2,4.0,0.1\n3,4.1,0.7\n" * 5, 15, 2, [1, 2, 3]),  # the class comes first
        ("p,x,s\ne,b,y\ne,x,y\n" * 5, 15, 2, None),  # nothing but categories
        ("  5.1   3.5  a\n 14.9   3.0  b\n" * 5, 10, 2, ["a", "b"]),
        ("wing,tail,kind\nmm,mm,\n" + "1.5,2.5,a\n2.5,3.5,b\n" * 5, 10, 2, ["a", "b"]),
        ('"wing","label"\n' + "".join(f'"r{i}",{i}.5,"{"ab"[i % 2]}"\n' for i in range(10)), 10, 1, ["a", "b"]),  # R's
        ("2019,2020,kind\n" + "1.5,2.5,a\n2.5,3.5,b\n" * 5, 10, 2, ["a", "b"]),
        (("a,label\n" + "1.5,None\n2.5,-\n" * 3) * 2, 12, 1, ["-", "None"]),  # two files joined by cat
        (
            "ширина,label\n" + "1.5,чайка серебристая\n2.5,крачка речная\n" * 9,
            18,
            1,
            ["крачка речная", "чайка серебристая"],
        ),
    ],
    ids=range(8),
)
def test_tables_as_they_are_published(tmp_path, text, rows, features, classes):
    (file := tmp_path / "t.data").write_text(text, "cp1251")
    found = load("csv", file=str(file), label=None if classes else 0)
    assert (found.size + len(found.validation[1]), *found.shape) == (rows, features)
    assert found.encoding.classes.tolist() == (classes or ["e", "p"])


def test_a_stored_run_keeps_the_samples_that_it_had(tmp_path):
    TABLE.drop(columns="price").assign(label=["a", "A"] * (ROWS // 2)).to_csv(file := tmp_path / "t.csv", index=False)
    stored = completed(
        {"schedule": {"name": "constant"}, "dataset": {"name": "csv", "file": str(file), "label": "label"}}
    )
    found = load(**stored["dataset"])
    assert (found.shape, found.classes) == ((2,), 2)


def test_held_out_samples_have_the_keys_of_their_clients(tmp_path):
    TABLE.to_csv(file := tmp_path / "t.csv", index=False)
    TABLE[:3].assign(port=["Hull", "Oslo", "Cádiz"]).to_csv(other := tmp_path / "v.csv", index=False)
    assert load("csv", file=str(file), key="port", validation_file=str(other)).validation_keys.tolist() == [1, -1, 0]
    found = load("csv", file=str(file), key="port")
    assert np.bincount([*found.keys, *found.validation_keys]).tolist() == TABLE.groupby("port").size().tolist()


@pytest.mark.slow
def test_a_model_predicts_from_the_tables_own_columns(tmp_path):
    table = TABLE.assign(label=np.where(TABLE["port"] == "Hull", "north", "south"))
    table.to_csv(file := tmp_path / "t.csv", sep=";", decimal=",", index=False)
    words = f"dataset=csv dataset.file={file} model=logistic launcher=sim optimizer=averaging local.learning_rate=0.1"
    run = distopt.load(distopt.run(f"{words} batch_size=4 evaluate.points=1 output={tmp_path}").folder)
    assert run.info["detected"]["file"].items() >= {"sep": ";", "decimal": ","}.items()
    assert run.predict(table).tolist() == table["label"].tolist()
    assert run.predict([[0.1, None, "50%", " hull"]]).tolist() == ["north"]


def test_a_comma_in_every_text_does_not_beat_tabs(tmp_path):
    rows = [f"Dear owl, number {i}\t{i % 7}\t{'ab'[i % 2]}\n" for i in range(ROWS)]
    (tmp_path / "t.csv").write_text("note\tsize\tlabel\n" + "".join(rows))
    assert load("csv", file=str(tmp_path / "t.csv")).encoding.columns.tolist() == ["size"]
