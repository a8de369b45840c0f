"""Runs of different releases get their own rows and one caveat. A release is text: 0.10 is not 0.1."""

import json

import pytest

import distopt
from distopt.cli import main
from scripts.tools import folders

pytestmark = pytest.mark.slow

CAVEAT = "The runs are of several releases (0.1, 0.9, 0.10); the changelog says"


def write_runs(root, methods):
    for optimizer, release in methods:
        for seed in range(2):
            settings = folders.config(optimizer, seed) | {"release": release}
            evals = folders.evals(optimizer, points=6, seed=seed)
            folders.write(root / f"{optimizer}-{release}-{seed}", settings=settings, eval_rows=evals)


def print_comparison(capsys, root, *options):
    assert main(["compare", str(root), *options]) == 0
    return " ".join(capsys.readouterr().out.split())


@pytest.mark.parametrize("others", [[], [("adag", "0.9")]])
def test_each_release_has_its_own_row_in_every_table(tmp_path, capsys, others):
    write_runs(tmp_path, [("agn", "0.10"), ("agn", "0.1"), ("agn", "0.9"), *others])
    rows = distopt.compare([tmp_path]).tail(3)
    keys = ["agn release=0.1", "agn release=0.9", "agn release=0.10"]
    assert (list(rows["configuration"]), list(rows["release"])) == (keys, ["0.1", "0.9", "0.10"])
    assert print_comparison(capsys, tmp_path).count(CAVEAT) == 1
    best = json.loads(print_comparison(capsys, tmp_path, "--table", "best", "--format", "json"))
    assert [row["contender"] for row in best["rows"]][-3:] == keys
    assert sum(CAVEAT in note for note in best["notes"]) == 1
    assert not any("edge" in note for note in best["notes"]), "a release is no hyperparameter"
    assert json.loads(print_comparison(capsys, tmp_path, "--format", "json"))["sensitivity"] == []


def test_an_old_baseline_still_meets_a_new_method(tmp_path, capsys):
    write_runs(tmp_path, [("adag", "0.10"), ("agn", "0.11")])
    assert list(distopt.compare([tmp_path])["reference"]) == ["adag release=0.10"] * 2
    assert print_comparison(capsys, tmp_path, "--table", "best").count("several releases (0.10, 0.11)") == 1


@pytest.mark.parametrize("options", [[], ["--all"], ["--table", "best"], ["--format", "json"]])
def test_one_release_is_not_mentioned(tmp_path, capsys, options):
    write_runs(tmp_path, [("adag", "0.9"), ("agn", "0.9")])
    assert "release" not in print_comparison(capsys, tmp_path, *options).replace(str(tmp_path), "")
