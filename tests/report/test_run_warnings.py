"""Each warning about a tabulated run is a caveat, and one that voids the ranking is in the table for a paper."""

import json
from pathlib import Path

import pytest

from distopt.analysis.comparison.compare import compare_runs
from distopt.analysis.comparison.sources import gather
from distopt.commands.best import render_best
from distopt.report.answer.paper import save_answer
from distopt.runs.unconverged import CHECKS
from scripts.tools import folders
from tests.launchers.ray.replays import run_here
from tests.report.comparison.curves import read_caveats, write_run

BOWL = "model=quadratic dataset=none workers=2 local=sgd epochs=null steps=60 optimizer=agn,averaging"
BOWL += " optimizer.window=2 output=out processes=1"
SEARCH = "trials=1 seeds=1 final_seeds=1"


def write_race(folder):
    for seed in range(6):
        write_run(folder, "agn", arrival_s=2, seed=seed)
        write_run(folder, "adag", arrival_s=12, seed=seed)  # so far behind that other findings on it do not object


@pytest.mark.slow
@pytest.mark.parametrize("label", CHECKS)
def test_every_check_of_a_run_becomes_a_caveat(tmp_path, monkeypatch, label):
    def describe(run):
        return f"seed {run.seed} went wrong" if run.optimizer == "adag" and run.seed > 3 else None

    monkeypatch.setitem(CHECKS, label, CHECKS[label]._replace(describe=describe))
    write_race(tmp_path)
    assert read_caveats(tmp_path)[label] == "ADAG: in 2 of 6 runs, as with seed 4, seed 4 went wrong."
    comparison = compare_runs(gather([tmp_path]))
    save_answer(comparison, tmp_path)
    captions = [(tmp_path / name).read_text() for name in ("answer.tex", "answer.md")]
    captions.append(render_best(comparison, "latex", is_timed=True).partition("tabular")[0])
    (standings,) = comparison.rank().workloads
    voids = label in ("stall", "trace", "end")
    assert ["went wrong" in caption for caption in captions] == [voids] * 3
    assert (label in [finding.kind for finding in standings.objections]) == voids


def test_any_recorded_warning_is_a_caveat_unless_its_setting_lost(tmp_path):
    write_run(tmp_path, "agn", arrival_s=2, facts=folders.info(warnings=["a column leaks the label"]))
    write_run(tmp_path, "adag", rate=0.1, facts=folders.info(warnings=["still improving: it is said elsewhere"]))
    write_run(tmp_path, "adag", 0.3, facts=folders.info(warnings=["of a loser"]))
    comparison = compare_runs(gather([tmp_path]))
    findings = [str(each) for each in comparison.rank().workloads[0].findings if each.kind == "warning"]
    assert findings == ["agn: a column leaks the label"]


@pytest.mark.slow
@pytest.mark.parametrize(
    "command",
    [f"run -m launcher=sim {BOWL}", f"tune launcher=sim {BOWL} {SEARCH}", f"advise {BOWL} {SEARCH} target=0.5"],
    ids=["sweep", "tuning", "advice"],
)
def test_every_command_has_the_warnings_of_its_runs(command, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setitem(CHECKS, "end", CHECKS["end"]._replace(describe=lambda run: "half is unused"))
    ended = run_here(command.split(), ".")
    notes = json.loads(run_here(["compare", "out", "--table", "best", "--format", "json"], ".").stdout)["notes"]
    (caveat,) = [note for note in notes if "half is unused" in note]
    assert caveat in ended.stdout + ended.stderr
    assert command.startswith("advise") or f"Caveat: {caveat}" in Path("out/answer.tex").read_text()


@pytest.mark.slow
def test_a_sweep_whose_workers_finish_early_says_so_to_the_reader_of_a_paper(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    shards = "model=logistic workers=6 dataset.partition=dirichlet dataset.alpha=0.05 epochs=3 evaluate.points=2"
    shards += " budget=per_worker"
    run_here(f"run -m launcher=sim {shards} optimizer=dpsgd,averaging optimizer.window=2 processes=1".split(), ".")
    assert "finished early" in Path("results/answer.tex").read_text()


@pytest.mark.slow
def test_a_sweep_whose_runs_trained_unequal_samples_says_so(tmp_path):
    for name, budget in (("agn", 1), ("adag", 10**6)):
        write_run(tmp_path, name, facts=folders.info(worker_steps=[budget] * 4))
    assert read_caveats(tmp_path)["end"].startswith("ADAG: some workers finished early: the run has used only 0 %")
