"""A file with two readings is refused with a setting for each, and every one of these gives its reading."""

import re
import shlex
from pathlib import Path

import numpy as np
import pandas as pd
import pytest

from distopt import config
from distopt.config.identity import fingerprint
from distopt.errors import DataError
from distopt.runs.identity import identify
from distopt.training.plan.loading import loaded

ROWS = 400
RNG = np.random.default_rng(0)
BASE = pd.DataFrame({"u": RNG.normal(size=ROWS).round(4), "v": RNG.normal(size=ROWS).round(4)})
BIT, COLOUR = RNG.integers(2, size=ROWS), RNG.choice(["red", "green", "blue"], ROWS)
PLAIN = BASE.assign(label=BIT)
WORDS = pd.DataFrame({name: RNG.choice(["red", "green", "blue"], ROWS) for name in ("roof", "door", "wall")})
VISITS = BASE.assign(visits=RNG.poisson(12, ROWS))
MASS = RNG.permutation(ROWS) % 50
MARKS = ["low", "high", "it's off", "n/d"]
SEXES = PLAIN.assign(**{"owner's sex": np.resize(["female", "male"], ROWS)})


@pytest.fixture(autouse=True)
def _in_scratch(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    SEXES.replace({"female": "F", "male": "M"}).to_csv("other.csv", index=False)


def configure(*words):
    return config.validate(config.compose(["dataset.file=t.csv", *words]))


def read(content, *words):
    Path("t.csv").write_text(content if isinstance(content, str) else content.to_csv(index=False), encoding="utf-8")
    return loaded(configure(*words))


def count_rows(data):
    return data.size + len(data.validation[1])


def list_remedies(message):
    """Return the words of each setting that a message advises, as a shell splits them."""
    word = r"(?:'[^']*'|\"'\"|[^\s;,'])+"
    runs = re.findall(rf"(?:set|or) ((?:(?='?dataset[.=]){word} ?)+)", message)
    return [shlex.split(run) for run in runs]


def width(data):
    return data.shape[0]


#: a table, its settings, what its readings differ in, and that for each remedy in order
AMBIGUOUS = {
    "a weak name in the middle": (
        BASE.assign(sold=BIT, **{"class": COLOUR})[["sold", "u", "class", "v"]],
        [],
        lambda data: data.classes,
        [3, 2],
    ),
    "two names of a label": (PLAIN.assign(Target=COLOUR), [], lambda data: data.classes, [2, 3]),
    "a coordinate": (
        pd.DataFrame({"x": BASE.u + 10, "y": BASE.v + 20, "net height": BIT + 30}),
        ["dataset.kind=numbers"],
        lambda data: int(data.encoding.target[0] + 0.25),
        [20, 10, 30],
    ),
    "counts": (VISITS, ["dataset.label=visits"], lambda data: data.kind, ["numbers", "classes"]),
    "a header with a number": (WORDS.assign(**{"2024": BASE.u}), ["dataset.label=0"], count_rows, [ROWS, ROWS + 1]),
    "a first sample with gaps": (
        "Title\n1,,,,,0\n" + "1.5,2,3,4,5,0\n7,1.5,2,2,1,1\n" * 9,
        ["dataset.label=5"],
        count_rows,
        [19, 18],
    ),
    "units": (PLAIN.assign(mass=[f"{mass} kg" for mass in MASS]), [], width, [52, 2]),
    "units of many values": (PLAIN.assign(mass=[f"{i / 7:.2f} kg" for i in range(ROWS)]), [], width, [322, 2]),
    "words among numbers": (PLAIN.assign(mass=[*MARKS * 10, *MASS[40:]]), [], width, [3, 56, 2]),
    "classes that differ in case": (
        BASE.assign(label=np.resize(["a", "A", "b"], ROWS)),
        [],
        lambda data: data.classes,
        [3, 2],
    ),
    "other categories to validate on": (SEXES, ["dataset.validation_file=other.csv"], width, [3, 2]),
}


@pytest.mark.slow
@pytest.mark.parametrize("name", AMBIGUOUS)
def test_each_remedy_of_a_refusal_gives_its_reading(name):
    content, words, measure, expected = AMBIGUOUS[name]
    with pytest.raises(DataError) as refusal:
        read(content, *words)
    remedies = list_remedies(str(refusal.value))
    assert [measure(read(content, *words, *remedy)) for remedy in remedies] == expected


#: tables that resemble those above, with their settings and their number of features
CLEAR = {
    "a weak name beside measurements": (BASE.assign(**{"class": COLOUR})[["u", "class", "v"]], [], 2),
    "a weak name after free text": (
        pd.DataFrame({"who": [f"n{i}" for i in range(ROWS)], "class": COLOUR, "u": BASE.u, "paid": BIT}),
        [],
        2,
    ),
    "a rival that is a feature": (PLAIN.assign(target=COLOUR), ["dataset.features=[u,target]"], 4),
    "a rival that is the key": (PLAIN.assign(target=COLOUR), ["dataset.key=target"], 2),
    "the label under two names": (PLAIN.assign(target=np.array(["no", "yes"])[BIT]), [], 2),
    "letters by number": (BASE.assign(letter=np.arange(ROWS) % 26 + 1), ["dataset.label=letter"], 2),
    "scattered codes": (BASE.assign(product=(np.arange(ROWS) % 16) ** 2), ["dataset.label=product"], 2),
    "counts that are declared classes": (VISITS, ["dataset.label=visits", "dataset.categorical=[visits]"], 2),
    "a rare first class": (BASE.assign(c=["pink", *COLOUR[1:]]).to_csv(index=False, header=False), [], 2),
    "a rare first class among rare ones": (
        pd.DataFrame({"n": MASS, "c": ["pink", "grey", *COLOUR[2:]]}).to_csv(index=False, header=False),
        ["dataset.label=1"],
        1,
    ),
    "numbers above a header": ("2024,12,,,,\na,b,c,d,e,label\n" + "1.5,2,3,4,5.5,0\n7,1.5,2,2,1,1\n" * 9, [], 5),
    "a year above the samples": ("2024,,,,,\n" + "1.5,2,3,4,5.5,0\n7,1.5,2,2,1,1\n" * 9, ["dataset.label=5"], 5),
    "dates": (PLAIN.assign(day=pd.date_range("2020", periods=ROWS).strftime("%d.%m.%Y")), [], 2),
    "seats": (PLAIN.assign(seat=[f"{i}{'AC'[i % 2]}" for i in range(ROWS)]), [], 2),
    "tickets": (PLAIN.assign(ticket=[f"{'PC ' * (i % 8 == 0)}{7 * i}" for i in range(ROWS)]), [], 2),
}


@pytest.mark.parametrize("name", CLEAR)
def test_a_table_with_one_reading_is_not_refused(name):
    content, words, features = CLEAR[name]
    assert read(content, *words).shape == (features,)


@pytest.mark.slow
@pytest.mark.parametrize("reader", ["npz", "svmlight"])
def test_counts_are_refused_in_other_formats_too(reader):
    np.savez("t.npz", train_x=np.ones((ROWS, 2)), train_y=(counts := RNG.poisson(90, ROWS)))
    Path("t.svmlight").write_text("".join(f"{count} 1:1\n" for count in counts))
    with pytest.raises(DataError, match=r"set dataset\.kind=numbers, and for classes set dataset\.kind=classes"):
        loaded(configure(f"dataset={reader}", f"dataset.file=t.{reader}"))
    given = configure(f"dataset={reader}", f"dataset.file=t.{reader}", "dataset.kind=classes")
    assert loaded(given).classes == len(set(counts))


@pytest.mark.slow
def test_classes_by_default_and_by_choice_are_one_problem():
    read(PLAIN)
    default, chosen, other = (configure(f"dataset.kind={kind}") for kind in ("null", "classes", "numbers"))
    assert fingerprint(default) == fingerprint(chosen) != fingerprint(other)
    assert identify({}, {}) == identify({"dataset.kind": "classes"}, {}) != identify({"dataset.kind": "numbers"}, {})


@pytest.mark.slow
def test_a_validation_file_with_some_known_categories_only_warns():
    SEXES.replace({"male": "M"}).to_csv("other.csv", index=False)
    (warning,) = read(SEXES, "dataset.validation_file=other.csv").warnings
    assert "has m in 200 of 400 rows, where training had female, male; they are encoded as female" in warning


def test_new_values_that_both_files_declare_are_no_other_spellings():
    header = "@relation r\n@attribute who {ann,bo,cy}\n@attribute u real\n@attribute class {a,b}\n@data\n"
    Path("other.csv").write_text(header + "cy,1.5,a\ncy,2,b\n" * 5)
    data = read(header + "ann,1.5,a\nbo,2.5,a\nbo,2,b\n" * 5, "dataset.validation_file=other.csv")
    assert "they are encoded as ann" in data.warnings[0]
