"""The packaged study, from which `distopt advise` answers."""

import json
from pathlib import Path

import pytest

from distopt.cli import main
from distopt.config import compose, validate
from distopt.study import advice

PUBLISHED = Path(__file__).parents[2] / "results" / "study" / "full"


def test_the_packaged_tables_are_the_published_ones():
    packaged = {path.name: path.read_bytes() for path in advice.PACKAGED.iterdir()}
    assert "workloads.csv" in packaged
    assert packaged == {name: (PUBLISHED / name).read_bytes() for name in packaged}, "`make study` copies them"
    assert {*advice.read(advice.PACKAGED).workloads} == {path.stem for path in PUBLISHED.glob("searches/*.json")}


@pytest.mark.parametrize(
    ("words", "expected"),
    [
        ("model=mlp cluster=wan", "mnist_wan"),
        ("model=logistic cluster=wan", "words_wan"),
        ("model=logistic cluster=stragglers", "words_stragglers"),
        ("model=mlp cluster=nvlink", "mnist_fast"),
        ("model=gpt dataset=pydoc cluster=wan", "text_wan"),
    ],
)
def test_the_nearest_workload_has_the_conditions_and_the_model(words, expected):
    found = advice.nearest(["workers=8", *words.split()], advice.read(advice.PACKAGED))
    assert (found.name, found.same_model) == (expected, True)


def test_advice_has_settings_to_paste(capsys):
    words = ["workers=16", "cluster=wan", "launcher=sim"]
    assert main(["advise", *words, "optimizer=synchronous,diloco", "--format", "json"]) == 0
    rows = json.loads(capsys.readouterr().out)
    assert [row["optimizer"] for row in rows] == ["diloco", "synchronous"]
    for row in rows:
        assert validate(compose([*words, *row["setting"].split()]))["optimizer"]["name"] == row["optimizer"]


def test_advice_as_json_says_how_far_it_extrapolates(capsys):
    words = ["workers=4", "model=logistic", "cluster=stragglers", "optimizer=agn"]
    assert main(["advise", *words, "--format", "json"]) == 0
    (row,) = json.loads(capsys.readouterr().out)
    assert (row["workload"], row["same_model"], row["workers_ratio"]) == ("words_stragglers", True, 0.5)
