"""What users read of a run says what was evaluated: center, ensemble, or the mean of workers without a server."""

from io import StringIO
from pathlib import Path
from types import SimpleNamespace

import pandas as pd
import pytest
from rich.console import Console

import distopt
from distopt.config import compose
from distopt.records import Event, News
from distopt.report.ends import summary
from distopt.runner.display import Display, RunProgress
from distopt.runner.run import run_together
from scripts.tools import folders

SMALL = ["launcher=sim", "model=rosenbrock", "dataset=none", "epochs=null", "stop.updates=4", "workers=3"]
CHOSEN = [
    (["optimizer=adag"], "center", True),
    (["optimizer=ensemble"], "ensemble", True),
    (["optimizer=dpsgd", "topology=ring"], "workers' mean", False),
    (["optimizer=adpsgd", "topology=ring"], "workers' mean", False),
]


@pytest.mark.slow
@pytest.mark.parametrize(("overrides", "what", "served"), CHOSEN)
def test_the_end_of_a_run_says_what_its_numbers_are_of(
    tmp_path: Path, overrides: list[str], what: str, served: bool
) -> None:
    run = distopt.run([*SMALL, *overrides, f"output={tmp_path}"])
    told = summary(run)
    assert run.evaluated == what
    assert (f"(of the {what})" in told) == (what != "center")
    assert (run.summary["server_busy"] is not None) == served == ("consensus_distance_final" not in run.summary)


def test_the_end_of_a_run_names_the_workers_that_were_lost(tmp_path: Path) -> None:
    seconds = dict.fromkeys(("startup_s", "compile_s", "evaluate_s"), 1.0)
    folder = folders.write(tmp_path / "run", facts=folders.info(**seconds))
    lost = [Event(1437, 3.0, worker, "lost", "its process is gone").row() for worker in (2, 3)]
    pd.DataFrame(lost).to_parquet(folder / "events.parquet")
    assert "problem     lost worker 2 at update 1,437, worker 3 at update 1,437" in summary(distopt.load(folder))


def test_the_progress_line_says_what_its_number_is_of(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("distopt.runner.display.LOG_EVERY_S", -1)
    row = {"update": 5, "time_s": 1.0, "samples": 32, "loss": 2.0, "staleness": 0}
    printed = StringIO()
    display = Display(Console(file=printed, width=80), "title", [RunProgress(None)], None)
    evaluations = [{"update": 4, "split": "train", "loss": 0.4}, {"update": 4, "split": "validation", "loss": 0.5}]
    display.update(News([row], evaluations))
    assert printed.getvalue() == "update 5  time 1.0 s  validation loss 0.5000  batch loss 2.0000  staleness 0.0\n"


@pytest.mark.slow
def test_progress_counts_all_seeds_within_80_columns(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("distopt.runner.display.LOG_EVERY_S", -1)
    printed = StringIO()
    overrides = ["launcher=sim", "model=logistic", "optimizer=averaging", "workers=2", "steps=40", "evaluate.points=2"]
    configs = [compose([*overrides, f"seed={seed}", f"output={tmp_path}"]) for seed in range(3)]
    run_together(configs, Console(file=printed, width=80), said=set())
    lines = [line for line in printed.getvalue().splitlines() if line.startswith("3 runs: update ")]
    counts = [int(line.split()[3].removesuffix("/12")) for line in lines]
    assert counts == sorted(counts)
    assert counts[-1] == 12
    assert "validation accuracy" in lines[-1]
    assert not any("…" in line or len(line) > 80 for line in lines)


@pytest.mark.parametrize(("limit_s", "left"), [(None, "50 min"), (120.0, "12 min")])
def test_the_pace_of_a_resumed_run_is_that_since_its_first_commit(monkeypatch, limit_s, left):
    wall = SimpleNamespace(now=0.0, monotonic=lambda: wall.now)
    monkeypatch.setattr("distopt.runner.display.time", wall)
    printed = StringIO()
    resumed = RunProgress(18_865, samples=10**7, limit_s=limit_s)
    display = Display(Console(file=printed, width=80), None, [resumed], 10**7, sample_tokens=1024)
    for wall.now, update, time_s in ((500.0, 13_765, 107.0), (560.0, 13_865, 108.0)):
        row = {"update": update, "time_s": time_s, "samples": 51_200, "loss": 3.6, "staleness": 0}
        display.update(News([row], [{"update": 13_000, "split": "validation", "loss": 3.5}]))
    expected = f"update 13,865/18,865  {left} left  tokens/s 873,813  validation loss 3.5000"
    assert printed.getvalue().splitlines()[-1] == expected


@pytest.mark.slow
@pytest.mark.usefixtures("shipped_epochs")
@pytest.mark.parametrize(("optimizer", "labels"), [("adag", ["staleness"]), ("synchronous", [])])
def test_a_default_run_shows_result_time_and_any_staleness_without_a_complaint(tmp_path, optimizer, labels):
    run = distopt.run(f"launcher=sim optimizer={optimizer} output={tmp_path}")
    _, *lines = summary(run, []).splitlines()
    assert [line.split()[0] for line in lines] == ["validation", "train", "time", *labels]
    assert run.info["warnings"] == []
