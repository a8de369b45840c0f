"""Traces on another time scale than the run, and recorded step times."""

import doctest
from math import inf

import pandas as pd
import pytest

import distopt
from distopt.cluster import predict
from distopt.cluster.settings import read_trace
from distopt.datasets.absences import read_absences
from distopt.errors import ConfigError
from distopt.launchers.inprocess.engine_plan import plan_engine
from distopt.launchers.saved_state import EngineKind
from distopt.launchers.workload import cluster, workload
from distopt.report.ends import summary
from distopt.runs.participation import describe_departures, describe_unmet_trace
from tests.absences.tools import CONTINUE, ROUNDS, SECONDS, build_task, list_overrides, write_trace

EXACT = "cluster.step.law=deterministic"


def run_task(tmp_path, overrides):
    return distopt.run(list_overrides(f"{overrides} output={tmp_path / 'runs'}"))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("header", "rows", "spans"),
    [
        (SECONDS, "1,1700000000,1700000060", "s, and workers leave or return from 1,700,000,000 to 1,700,000,060 s"),
        (SECONDS, "1,0,50 2,70,", "from 50 to 70 s"),
        (ROUNDS, "1,14,20", "0 to 14 rounds, and workers leave or return from 14 to 20 rounds"),
        (ROUNDS, "1,13,20", None),
        (SECONDS, "1,0,0.2 2,70,", None),
    ],
)
def test_a_run_says_if_it_never_meets_its_trace(tmp_path, header, rows, spans):
    run = run_task(tmp_path, f"optimizer=averaging {CONTINUE} {write_trace(tmp_path, rows, header)}")
    assert spans in summary(run) if spans else describe_unmet_trace(run) is None


@pytest.mark.slow
@pytest.mark.parametrize(
    ("overrides", "rows"),
    [
        ("optimizer=averaging", "1,0.1,3600"),
        ("optimizer=dpsgd", "1,0.1,3600"),
        (f"optimizer=averaging workers=2 {CONTINUE}", "0,0.1,3600 1,0.1,3600"),
    ],
)
def test_no_update_long_after_the_time_budget_counts(tmp_path, overrides, rows):
    overrides += f" {EXACT} stop.updates=null stop.seconds=1 {write_trace(tmp_path, rows)}"
    run = run_task(tmp_path, overrides)
    assert (run.status, run.summary["updates"]) == ("stopped", 3)
    assert max(run.evals["time_s"].max(), run.events["time_s"].max()) < 1
    assert 1 in run.events.loc[run.events["kind"] == "lost", "worker"].tolist()
    assert "beyond stop.seconds=1" in summary(run)
    experiment = build_task(overrides)
    assert predict(cluster(experiment), workload(experiment), seconds=1)["updates"] == 3


def test_a_window_that_begins_within_the_time_budget_counts(tmp_path):
    trace = write_trace(tmp_path, "1,0.1,0.9")
    run = run_task(tmp_path, f"optimizer=averaging {EXACT} cluster.step.seconds=1 stop.seconds=1 {trace}")
    assert run.summary["time_s"] == pytest.approx(3.9, abs=0.05)


@pytest.mark.slow
@pytest.mark.parametrize(("rows", "is_named"), [("3,0.05,", True), ("3,0.05,900", True), ("3,0.05,0.06", False)])
def test_a_departure_that_stops_a_method_is_named(tmp_path, rows, is_named):
    run = run_task(tmp_path, f"optimizer=ringleader stop.updates=200 evaluate.every=50 {write_trace(tmp_path, rows)}")
    assert ("worker 3 left at 0.05 s" in (describe_departures(run) or "")) == is_named


def test_a_spreadsheet_error_is_no_open_end(tmp_path):
    (path := tmp_path / "absences.csv").write_text(f"{SECONDS}\n0,1,2\n1,1,NA\n2,1,#N/A\n")
    with pytest.raises(ConfigError, match="line 4: end_s=#N/A must be a number"):
        read_absences(str(path))
    path.write_text(f"{SECONDS}\n0,1,2.5\n1,1,NA\n")
    assert read_absences(str(path)).ends.tolist() == [2.5, inf]


def test_durations_are_refused_with_their_type(tmp_path):
    durations = pd.to_timedelta([1], "s")
    pd.DataFrame({"worker": [0], "start_s": durations, "end_s": durations}).to_parquet(path := tmp_path / "a.parquet")
    with pytest.raises(ConfigError, match=r"start_s holds duration.*convert it to numbers"):
        read_absences(str(path))


@pytest.mark.slow
@pytest.mark.parametrize(
    "text", ["Worker;Step_s\n1;0,5\n0;0,25\n1;1,5\n", "step_s\tworker\n0.5\t1\n\n0.25\t0\n1.5\t1\n"]
)
def test_step_times_are_read_in_any_dialect_and_repeat_within_a_time_budget(tmp_path, text):
    (path := tmp_path / "steps.csv").write_text(text)
    assert {worker: times.tolist() for worker, times in read_trace(str(path)).items()} == {0: [0.25], 1: [0.5, 1.5]}
    overrides = f"optimizer=synchronous optimizer.window=1 workers=2 cluster.step.law=trace cluster.step.trace={path}"
    run = run_task(tmp_path, f"{overrides} stop.seconds=5")
    assert run.commits["time_s"].unique() == pytest.approx([0.5, 2, 2.5, 4, 4.5, 6], abs=0.05)


@pytest.mark.slow
def test_rounds_of_many_sizes_are_vectorized_only_in_long_runs(tmp_path):
    trace = write_trace(tmp_path, " ".join(f"{worker},{worker},9" for worker in range(1, 5)), ROUNDS)
    overrides = "optimizer=averaging workers=8 launcher.width=null"
    assert plan_engine([build_task(f"{overrides} stop.updates=500")]).kind is EngineKind.CHAINED
    assert plan_engine([build_task(f"{overrides} stop.updates=500 {trace}")]).kind is EngineKind.SINGLE
    assert plan_engine([build_task(f"{overrides} stop.updates=1500 {trace}")]).kind is EngineKind.CHAINED


def test_the_manuals_recipe_for_counts_of_instances_gives_the_table_that_it_shows():
    failed, attempted = doctest.testfile("../../docs/faults.md", encoding="utf-8")
    assert (failed, attempted) == (0, 6)
