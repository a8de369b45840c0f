"""What the results say about absences, and that advice trains such a cluster."""

import re

import numpy as np
import pandas as pd
import pytest

import distopt
from distopt.advice.search.timing import Timing
from distopt.cli import main
from distopt.errors import ConfigError
from distopt.metrics.efficiency import useful_share
from distopt.report import ends
from distopt.report.figures import timeline
from tests.absences.tools import CONTINUE, build_task, list_overrides, write_trace

STEADY = "optimizer=diloco cluster.step.law=deterministic cluster.step.seconds=0.1 stop.updates=10"
SLOW_REPLIES = "workers=16 stop.updates=150 cluster.network.down.latency_s=3 cluster.failures.downtime_s=0.1"


def run_task(folder, overrides):
    return distopt.run(list_overrides(f"{overrides} output={folder}"))


@pytest.fixture(scope="module")
def runs(tmp_path_factory):
    """Worker 1 loses its third window at 0.7 s, and is away for two seconds."""
    folder = tmp_path_factory.mktemp("absences")
    trace = write_trace(folder, "1,0.7,2.7")
    return [run_task(folder, f"{STEADY} {trace} {policy}") for policy in ("", f"{CONTINUE} stop.updates=12")]


@pytest.mark.slow
def test_the_useful_share_is_in_summary_and_comparison(runs, capsys):
    waiting, going_on = runs
    assert waiting.summary["useful_share"] == pytest.approx(3 / 5.1)
    assert going_on.summary["useful_share"] == pytest.approx(going_on.commits.shape[0] / 48)
    assert main(["compare", *(str(run.folder) for run in runs)]) == 0
    assert "59 %" in capsys.readouterr().out


def test_dropped_and_refused_commits_are_not_useful():
    commits = pd.DataFrame({"update": 1, "compute_s": [1.0, 2.0, 4.0], "accepted": [1, 0, 1], "refused": [0, 0, 1]})
    assert useful_share(commits, 5.0, 2) == 0.1


@pytest.mark.slow
def test_a_run_that_waits_long_names_the_setting(runs, tmp_path):
    waiting, going_on = runs
    warning = "updates waited for failed workers: 41 % of the time; launcher.on_worker_loss=continue goes on"
    assert any(each.startswith(warning) for each in waiting.info["warnings"])
    assert warning in ends.summary(waiting)
    briefly = run_task(tmp_path, f"{STEADY} {write_trace(tmp_path, '1,0.7,0.8')}")
    assert not any("waited" in each for run in (going_on, briefly) for each in run.info["warnings"])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("optimizer", "rows", "share"),
    [
        ("ssp optimizer.bound=1", "1,0.7,2.7", "24"),
        ("downpour", "0,0.7,9 1,0.7,9.4 2,0.7,9.8 3,0.7,9.9", None),
        (f"downpour {SLOW_REPLIES} cluster.failures.mean_time_s=0.4", "1,0.7,2.7", None),
    ],
)
def test_a_staleness_bound_that_holds_workers_back_names_the_setting(tmp_path, monkeypatch, optimizer, rows, share):
    """Worker 1 commits its third window at 3 s. The other three are held from 1.2 s: 3 × 1.8 / 4 of 5.7 seconds."""
    monkeypatch.setattr("distopt.runs.participation.LONG_WAIT", 1e-6)
    run = run_task(tmp_path, f"{STEADY} stop.updates=48 optimizer={optimizer} {write_trace(tmp_path, rows)}")
    shares = re.findall(r"waited for failed workers: (\d+) %", " ".join(run.info["warnings"]))
    assert shares == ([share] if share else [])


@pytest.mark.slow
def test_the_timeline_has_the_lost_work_and_the_absence(runs):
    for run in runs:
        absences = timeline.list_absences(run.events, run.commits, timeline.lines(run.commits, 4), 4)
        np.testing.assert_allclose(absences.to_numpy(), [[1, 0.6, 0.7, 2.7]], atol=0.31 * (run is runs[1]) + 1e-9)


@pytest.mark.slow
@pytest.mark.figures
def test_the_timeline_draws_a_worker_that_never_came(tmp_path):
    from distopt.analysis.comparison.sources import gather
    from distopt.report.comparison.compare import compare_runs

    run = run_task(tmp_path, f"{STEADY} {CONTINUE} {write_trace(tmp_path, '2,0,')}")
    (group,) = compare_runs(gather([run.folder])).groups
    (axes,) = timeline.timeline_figure(group.configurations).axes
    assert [label.get_text() for label in axes.get_yticklabels()] == ["0", "1", "2", "3"]
    (bar,) = next(bars for bars in axes.containers if bars.get_label() == "absent")
    assert (bar.get_x(), bar.get_y(), bar.get_width()) == pytest.approx((0, 1.6, run.summary["time_s"]))


@pytest.mark.slow
def test_a_run_warns_of_workers_whose_commits_are_almost_never_accepted(tmp_path):
    slow = "cluster.stragglers.workers=[3] cluster.stragglers.factor=1.5"
    run = run_task(tmp_path, f"{STEADY} {slow} fragments.count=2 quorum.size=1 quorum.grace=0.01 stop.updates=14")
    (warning,) = [each for each in run.info["warnings"] if "too late" in each]
    assert "only 0 of the 7 of worker 3 were accepted" in warning
    assert "raise quorum.size or quorum.grace" in ends.summary(run)


@pytest.mark.slow
@pytest.mark.parametrize(("start_s", "status", "updates"), [(1, "stopped", 3), (0, "failed", 0)])
def test_a_run_whose_workers_never_return_keeps_its_result(tmp_path, start_s, status, updates):
    trace = write_trace(tmp_path, " ".join(f"{worker},{start_s}," for worker in range(4)))
    run = distopt.load(run_task(tmp_path, f"{STEADY} {CONTINUE} {trace}").folder)
    assert (run.status, run.summary["updates"], run.evals["update"].max()) == (status, updates, updates)
    assert "ever returns" in run.info["reason"]
    assert (run.folder / "model.npz").is_file()


@pytest.mark.slow
def test_a_sweep_names_the_run_that_ended_for_lack_of_a_worker(tmp_path, capsys):
    policies = "launcher.on_worker_loss=continue,null"
    overrides = list_overrides(f"{STEADY} {write_trace(tmp_path, '2,1,')} {policies} output={tmp_path}")
    assert main(["run", "-m", *overrides]) == 0
    printed = " ".join("".join(capsys.readouterr()).split())
    assert re.findall(r"on_worker_loss=(\w+), and perhaps others: the run ended early: worker 2", printed) == ["null"]


@pytest.mark.slow
def test_a_return_after_the_time_limit_gives_no_update(tmp_path):
    trace = write_trace(tmp_path, " ".join(f"{worker},0,5" for worker in range(4)))
    run = run_task(tmp_path, f"{STEADY} {CONTINUE} {trace} stop.seconds=1")
    assert (run.status, run.summary["updates"]) == ("failed", 0)
    assert "from 0 s to 5 s, beyond stop.seconds=1" in run.info["reason"]


@pytest.mark.slow
def test_a_cluster_with_absences_is_not_retimed(tmp_path):
    assert Timing.of(build_task(STEADY)).accuracy == "exact"
    assert Timing.of(build_task(f"{STEADY} {write_trace(tmp_path, '1,1,2')}")).accuracy == "unknown"
    with pytest.raises(ConfigError, match="no update is made, as worker 1 never returns"):
        Timing.of(build_task(f"{STEADY} {write_trace(tmp_path, '1,0,')}"))
