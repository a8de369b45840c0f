"""A doubtful guess warns, an ordinary file stays quiet, and unusual forms give the samples of the usual one."""

import json
import re
from pathlib import Path

import numpy as np
import pandas as pd
import pytest
from sklearn import datasets as bundled

from distopt import config, datasets
from distopt.datasets import cells
from distopt.errors import DataError
from distopt.readers.tabular import frames
from distopt.training.plan.loading import loaded

ROWS = 400
RNG = np.random.default_rng(0)
BASE = pd.DataFrame(
    {"u": RNG.normal(size=ROWS).round(4), "v": RNG.normal(size=ROWS).round(4), "n": RNG.integers(1, 9, ROWS)}
)
PLAIN = BASE.assign(label=(BASE.u > BASE.v).astype(int))
SALES = BASE.assign(label=RNG.uniform(20, 90, ROWS).round(2))
WORDS = pd.DataFrame({name: RNG.choice(["red", "green", "blue"], ROWS) for name in ("roof", "door", "wall")})
NUMBERS = {"kind": "numbers"}


@pytest.fixture(autouse=True)
def _in_scratch(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def read(content, name="csv", **settings):
    Path("data").write_text(content if isinstance(content, str) else content.to_csv(index=False), encoding="utf-8")
    return datasets.load({"name": name, "file": "data", "validation_fraction": 0.2, **settings})


def ended(table, row):
    return pd.concat([table, pd.DataFrame([row])])


DOUBTFUL = {
    "code alone determines": (PLAIN.assign(code=10 * PLAIN.label + BASE.n), {}),
    "roof alone determines": (WORDS.assign(label=WORDS.roof == "red"), {}),
    "u alone determines": (BASE.assign(label=BASE.u > 0.3), {}),
    "log alone determines": (SALES.assign(log=np.log(SALES.label)), NUMBERS),
    "inverse alone determines": (SALES.assign(inverse=1 / SALES.label), NUMBERS),
    "sum or difference of u, n": (BASE.assign(label=BASE.n - BASE.u), NUMBERS),
    "outlier 7000": (ended(SALES, {"label": 7000}), NUMBERS),
    r"na_values=\[-999": (PLAIN.assign(u=BASE.u.mask(BASE.n == 1, -999)), {}),
    "model=hf dataset.label=mood": (
        pd.DataFrame({"text": WORDS.roof + " is a colour", "mood": PLAIN.label}),
        {"context": 8},
    ),
}


@pytest.mark.parametrize("told", DOUBTFUL)
def test_a_doubtful_file_warns(told):
    content, settings = DOUBTFUL[told]
    assert re.search(told, "\n".join(read(content, **settings).warnings))


@pytest.mark.parametrize(
    ("told", "settings"),
    [
        ("u alone determines", {"features": ["u", "v"]}),
        (r"na_values=\[-999", {"na_values": ["-999"]}),
    ],
)
def test_the_setting_that_a_warning_names_ends_it(told, settings):
    assert read(DOUBTFUL[told][0], **settings).warnings == ()


@pytest.mark.slow
@pytest.mark.parametrize("name", ["iris", "wine", "breast_cancer", "digits", "diabetes"])
def test_ordinary_tables_are_quiet(name):
    table, settings = getattr(bundled, f"load_{name}")(as_frame=True).frame, NUMBERS if name == "diabetes" else {}
    named, bare = read(table, **settings), read(table.to_csv(index=False, header=False), label=-1, **settings)
    assert named.warnings == bare.warnings == ()
    np.testing.assert_array_equal(named.train[0], bare.train[0])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("change", "told"),
    [
        ({"paid": np.resize(["Y", "no"], ROWS)}, "paid has y in 200 of 400 rows.*encoded as no"),
        ({"paid": np.resize([None, "no"], ROWS)}, "paid has no value"),
        ({"n": 1000 * BASE.n}, "mean of n"),
    ],
)
def test_a_validation_file_that_is_written_otherwise_warns(change, told):
    table = PLAIN.assign(paid=np.where(BASE.n > 4, "yes", "no"))
    table.assign(**change).to_csv("other.csv", index=False)
    (warning,) = read(table, validation_file="other.csv").warnings
    assert re.search(told, warning)


@pytest.mark.slow
@pytest.mark.parametrize("files", [("data", "copy"), ("part*", "copy")])
def test_a_copy_of_the_training_file_warns(files):
    for name, table in {
        "data": PLAIN,
        "part0": PLAIN[::-1],
        "part1": PLAIN,
        "copy": PLAIN,
        "other": PLAIN.sort_values("u"),
    }.items():
        table.to_csv(name, index=False)
    settings = {"name": "csv", "file": files[0]}
    (warning,) = datasets.load(settings | {"validation_file": files[1]}).warnings
    assert "copy: is a copy of dataset.file" in warning
    assert datasets.load(settings | {"validation_file": "other"}).warnings == ()


@pytest.mark.parametrize("names", ["0.5,1.5,2,label", "1100,1102,1104,ripe", "4000.5,3998.1,3990.2,ripe", "1,5,2,y"])
def test_a_header_may_have_numbers(names):
    data = read(PLAIN.set_axis(names.split(","), axis=1), label=3)
    np.testing.assert_array_equal(data.train[0], read(PLAIN).train[0])


@pytest.mark.slow
def test_a_header_of_categories_beside_row_numbers_is_found_unless_the_resumed_run_found_none():
    assert read(WORDS.to_csv(), label=3).classes == 3
    plain = config.validate(config.compose(["dataset=csv", "dataset.file=data", "dataset.label=3"]))
    Path("config.yaml").write_text(json.dumps(plain))
    Path("run.json").write_text(json.dumps({"detected": {"file": {"header": False}}}))
    assert loaded({**plain, "resume": "."}).classes == 4


def test_arff_gives_the_samples_of_its_csv():
    head = "% a, b\n@RELATION r\n@attribute 'the size' real\n@attribute note string\n@attribute class{a,b}\n@DATA\n"
    found = read(head + "1.5, 'it\\'s, 5%', a\n% no row\n?,plain,b % why\n3,plain,'a'\n" * 9)
    same = read("the size,note,class\n" + '1.5,"it\'s, 5%",a\n,plain,b\n3,plain,a\n' * 9)
    np.testing.assert_equal((found.train, found.encoding.arrays), (same.train, same.encoding.arrays))
    with pytest.raises(DataError, match="sparse ARFF"):
        read(head + "{0 1, 2 a}\n")


@pytest.mark.parametrize(
    ("content", "words", "reader"),
    [
        (WORDS.to_csv(index=False, header=False), [], "csv"),
        (WORDS.to_csv(index=False, sep=" "), [], "csv"),
        (WORDS.to_csv(index=False, header=False, sep=" "), ["dataset.label=2"], "csv"),
        ("".join(f"When day {i} had come, they walked {i} miles more.\n" for i in range(99)), [], "text"),
        ("0, 1, 2 1:0.5 4:1\n" * 9, [], "svmlight"),
    ],
    ids=range(5),
)
def test_content_and_settings_choose_the_reader(content, words, reader):
    Path("data.txt").write_text(content)
    assert config.compose(["dataset.file=data.txt", *words]).dataset.name == reader


@pytest.mark.parametrize(("start", "comma"), [("\ufeff", ","), ("20 4 3\r\n", ","), ("\ufeff20 4 3\n", " , ")])
def test_forms_of_svmlight(start, comma):
    lines = "0,2 1:0.5 4:1\n1 2:3\n" * 10
    found, same = (read(each, "svmlight", kind="labels") for each in (start + lines.replace(",", comma), lines))
    np.testing.assert_equal(found.train, same.train)


@pytest.mark.slow
def test_the_work_on_names_is_linear_in_the_columns(monkeypatch):
    table, calls = pd.DataFrame(np.eye(10, 300)).add_prefix("g").assign(label=[0, 1] * 5), []
    table.rename(columns=str.upper).to_csv("other.csv", index=False)
    for module in (cells, frames):
        monkeypatch.setattr(module, "folded", lambda name: calls.append(name) or str(name).lower())
    assert read(table, validation_file="other.csv").shape == (300,)
    assert len(calls) < 40 * 300


@pytest.mark.parametrize("settings", [{}, {"label": "y"}])
@pytest.mark.parametrize("metadata", [{}, {"version": "1.1"}])
def test_samples_inside_one_json_object_are_explained(settings, metadata):
    content = {"users": ["ann"], "user_data": {"ann": {"x": [[1], [2]], "y": [0, 1]}}, **metadata}
    with pytest.raises(DataError, match=r"user_data \(nested JSON\).*one flat row per sample"):
        read(json.dumps(content, indent=2 if metadata else None), "jsonl", **settings)
