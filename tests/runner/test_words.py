"""What users read of a run says what was evaluated: center, ensemble, or the mean of workers without a server."""

from io import StringIO
from pathlib import Path

import pandas as pd
import pytest
from rich.console import Console

import distopt
from distopt.records import Event, News
from distopt.report.ends import summary
from distopt.runner.display import Display
from scripts.tools import folders

SMALL = ["launcher=sim", "model=rosenbrock", "dataset=none", "epochs=null", "stop.updates=4", "workers=3"]
CHOSEN = [
    (["optimizer=adag"], "center", True),
    (["optimizer=ensemble"], "ensemble", True),
    (["optimizer=dpsgd", "topology=ring"], "workers' mean", False),
    (["optimizer=adpsgd", "topology=ring"], "workers' mean", False),
]


@pytest.mark.parametrize(("overrides", "what", "served"), CHOSEN)
def test_the_end_of_a_run_says_what_its_numbers_are_of(
    tmp_path: Path, overrides: list[str], what: str, served: bool
) -> None:
    run = distopt.run([*SMALL, *overrides, f"output={tmp_path}"])
    told = summary(run)
    assert run.evaluated == what
    assert f"(of the {what})" in told
    assert ("server busy" in told) == served == ("from their mean" not in told)
    assert (run.summary["server_busy"] is not None) == served == ("consensus_distance_final" not in run.summary)


def test_the_end_of_a_run_names_the_workers_that_were_lost(tmp_path: Path) -> None:
    seconds = dict.fromkeys(("startup_s", "compile_s", "evaluate_s"), 1.0)
    folder = folders.write(tmp_path / "run", facts=folders.info(**seconds))
    lost = [Event(1437, 3.0, worker, "lost", "its process is gone").row() for worker in (2, 3)]
    pd.DataFrame(lost).to_parquet(folder / "events.parquet")
    assert "lost        worker 2 at update 1,437, worker 3 at update 1,437" in summary(distopt.load(folder))


def test_the_progress_line_says_what_its_number_is_of() -> None:
    row = {"update": 5, "time_s": 1.0, "samples": 32, "loss": 2.0, "staleness": 0}
    display = Display(Console(file=StringIO()), "title", None, None, evaluated="workers' mean")
    display.update(News([row], [{"update": 4, "loss": 0.5}]))
    assert display._figures()["loss of the workers' mean"] == "0.5000 at update 4"
