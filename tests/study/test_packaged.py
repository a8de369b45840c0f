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
    searched = {path.stem for path in PUBLISHED.glob("searches/*.json")}
    assert {*advice.read(advice.PACKAGED).workloads} == searched - {"words_wan_32"}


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


@pytest.mark.parametrize(
    ("words", "tuned"),
    [
        ("experiment=study/words workers=8", True),
        ("experiment=study/words workers=32", False),
        ("experiment=study/words workers=8 batch_size=3", False),
        ("model=logistic workers=8", False),
        ("model=mlp workers=32", False),
    ],
)
def test_only_the_studys_own_problem_gets_its_learning_rates(words, tuned):
    found = advice.nearest([*words.split(), "cluster=wan"], advice.read(advice.PACKAGED))
    assert found.same_problem == tuned
    assert {"learning_rate" in setting for setting in found.rows["setting"] if setting} == {tuned}


@pytest.mark.parametrize(
    ("words", "warned"),
    [
        ("predict", False),
        ("predict --parameters 1e9", True),
        ("predict --parameters 1e9 cluster.step.seconds=0.01", False),
        ("predict --parameters 1e9 cluster=thesis", False),
        ("advise optimizer=agn model=gpt dataset=pydoc model.width=512", True),
    ],
)
def test_a_presets_step_time_is_doubted_for_a_large_model(capsys, words, warned):
    assert main([*words.split(), "steps=20"]) == 0
    assert ("cluster.step.seconds=0.01 is the preset's" in capsys.readouterr().err) == warned
