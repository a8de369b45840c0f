"""Which commit orders count as nearly round robin, and what a run's summary says of them."""

import numpy as np
import pandas as pd
import pytest

import distopt
from distopt.cluster import Cluster, schedule
from distopt.cluster.draws import Workload
from distopt.cluster.laws import Law
from distopt.config import choices, compose
from distopt.metrics.order import ROUND_ROBIN, variation
from distopt.report.ends import summary
from distopt.report.order import round_robin


def scheduled(cluster, workers=16, window=10, rounds=60, size=20_000):
    load = Workload(workers, window, np.full(workers, rounds * window), bytes_up=size, bytes_down=size)
    updates = enumerate(schedule(cluster, load), 1)
    return pd.DataFrame([{"update": i, **commit._asdict()} for i, each in updates for commit in each.commits])


@pytest.mark.slow
def test_constant_times_give_0_and_exponential_ones_about_1():
    assert variation(scheduled(Cluster(Law(1.0)))) == 0
    assert variation(scheduled(Cluster(Law(1.0, "exponential")), window=1, rounds=400)) == pytest.approx(0.97, abs=0.05)


def test_rounds_and_short_runs_have_no_order():
    commits = scheduled(Cluster(Law(1.0)), workers=4, rounds=10)
    assert np.isnan(variation(commits.assign(staleness=0)))
    assert np.isnan(variation(commits.assign(update=commits.index // 4)))  # a barrier with overlap
    assert np.isnan(variation(commits.head(8)))
    assert np.isnan(variation(commits.head(0)))
    assert np.isnan(variation(scheduled(Cluster(Law(1.0)), workers=2)))


@pytest.mark.slow
@pytest.mark.parametrize(("cv", "stable"), [(0.2, False), (0.5, True)])
def test_up_to_the_threshold_downpour_is_hardly_more_stable_than_in_round_robin(cv, stable):
    commits = scheduled(Cluster(Law(1.0, "gamma", cv)), window=1, rounds=400)
    assert variation(commits) == pytest.approx(cv, abs=0.04)
    gain, x = 1.15 * 2 * np.sin(np.pi / (2 * (2 * 16 - 1))), [1.0]
    for staleness in commits["staleness"]:
        x.append(x[-1] - gain * x[-1 - staleness])
    assert (np.abs(x[-500:]).max() < 1) == stable


@pytest.mark.slow
def test_the_presets_that_the_manual_calls_irregular():
    clusters = {name: Cluster.from_settings(compose([f"cluster={name}"]).cluster) for name in choices("cluster")}
    irregular = {name for name, cluster in clusters.items() if variation(scheduled(cluster)) > ROUND_ROBIN}
    assert irregular == {"heterogeneous", "stragglers", "thesis"}
    assert variation(scheduled(clusters["wan"], window=50)) > ROUND_ROBIN


@pytest.mark.slow
@pytest.mark.parametrize(
    ("settings", "told"),
    [
        ("", "cluster.step.cv=0.1 cluster.step.spread=0.0"),
        ("cluster.step.law=deterministic", "cluster.step.law=deterministic"),
        ("cluster=heterogeneous cluster.server.seconds=1", "saturated; lower cluster.server.seconds=1"),
        ("cluster=wan cluster.network.up.latency_s=5", "cluster.network.up.latency_s=5"),
        ("cluster=wan cluster.network.up.bytes_per_s=1", "cluster.network.up.bytes_per_s=1"),
        ("cluster=heterogeneous", None),
        ("optimizer=averaging", None),
    ],
)
def test_the_note_names_the_setting(settings, told, tmp_path):
    common = "launcher=sim model=booth dataset=none optimizer=agn workers=8 steps=300 evaluate.points=1"
    text = round_robin(distopt.run(f"{common} output={tmp_path} {settings}")) or ""
    assert ("nearly round robin" in text) == (told is not None)
    assert (told or "") in text


@pytest.mark.slow
@pytest.mark.parametrize(("rate", "is_named"), [(0.001, False), (0.15, True)])
def test_the_summary_names_the_order_only_if_the_run_failed(rate, is_named, tmp_path):
    common = "launcher=sim model=booth dataset=none optimizer=agn workers=8 steps=300 local=sgd"
    run = distopt.run(f"{common} local.learning_rate={rate} output={tmp_path}")
    assert ("nearly round robin" in summary(run)) == is_named
