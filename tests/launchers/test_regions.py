"""Runs whose regions have servers of their own: what they are equal to, and what they tell."""

from pathlib import Path

import numpy as np
import pytest

import distopt
from distopt import config as configuration
from distopt.cluster import Cluster, Law, Link, Regions, Workload, predict, schedule
from distopt.errors import ConfigError
from distopt.launchers import sim
from distopt.rules.synchrony import ASYNCHRONOUS, BARRIER, Synchrony
from distopt.training import building
from distopt.training.server.trips import Trip
from tests.launchers.checkpointed import BOOTH, SMALL, train
from tests.launchers.records import REPEATED, assert_same, center

PLAIN = [*BOOTH, "local=sgd", "local.learning_rate=0.01", "checkpoint.every=null", "launcher.width=1"]
HALOS = [*BOOTH, "optimizer=halos"]
ONES = [f"optimizer.{name}=1" for name in ("period", "merge", "learning_rate", "refresh")]
ONES += [f"optimizer.global_{name}=1" for name in ("learning_rate", "refresh")]
ONES += ["optimizer.momentum=0", "optimizer.global_momentum=0"]


@pytest.mark.slow
def test_one_region_is_averaging_to_the_bit() -> None:
    region = ["optimizer=hierarchical", "optimizer.regions=1", "optimizer.period=1"]
    one, plain = (train([*PLAIN, *rules]) for rules in (region, ["optimizer=averaging"]))
    assert [row["loss"] for row in one[0]] == [row["loss"] for row in plain[0]]
    for name, values in plain[3].center.items():
        assert one[3].center[name].tobytes() == values.tobytes()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("rules", "plain"),
    [
        pytest.param(
            ["optimizer=hierarchical", "optimizer.period=1"],
            ["optimizer=averaging"],
            id="an average over all at once",
        ),
        pytest.param(
            ["optimizer=hierarchical", "optimizer.regions=5", "optimizer.period=2"],
            ["optimizer=averaging", "optimizer.window=6"],
            id="regions of one worker",
        ),
        pytest.param(
            ["optimizer=halos", "optimizer.regions=1", *ONES], ["optimizer=downpour"], id="no momentum and no delay"
        ),
    ],
)
def test_special_cases_are_simpler_optimizers(rules: list[str], plain: list[str]) -> None:
    budget = ["stop.updates=null", "steps=36"]
    levels, simple = (train([*PLAIN, *budget, *each])[3] for each in (rules, plain))
    for name, values in simple.center.items():
        np.testing.assert_allclose(levels.center[name], values, rtol=1e-4, atol=1e-5)


@pytest.mark.slow
@pytest.mark.parametrize("name", ["halos", "hierarchical"])
def test_the_replay_of_a_run_has_the_same_bits(tmp_path: Path, name: str) -> None:
    common = [*BOOTH, "workers=5", "steps=30", "evaluate.points=2", f"optimizer={name}", "optimizer.window=3"]
    common = [*common, "optimizer.period=2", "budget=per_worker", f"output={tmp_path}"]
    original = distopt.run(["launcher=sim", "cluster=wan", "cluster.failures.mean_time_s=0.3", *common])
    assert {"lost", "returned", "reached", "merged"} == set(original.events["kind"])
    commits, size = original.commits, 8  # bytes of the two parameters
    exchanges = (original.events["kind"] == "reached").sum()
    assert commits["wide_up"].sum() == size * exchanges
    assert original.summary["bytes_up"] == size * len(commits)
    again = distopt.run(["launcher=replay", f"launcher.trace={original.folder}", *common])
    assert again.status == "done"
    assert center(again) == center(original)
    assert_same(again.commits, original.commits, REPEATED)


def load(regions: Regions, synchrony: Synchrony) -> Workload:
    steps = np.full(4, 3)
    return Workload(4, 1, steps, synchrony._replace(groups=2), bytes_up=10, bytes_down=20, regions=regions)


LINES = Cluster(Law(1.0), up=Link(2.0), down=Link(3.0), local=Link(0.25))


def test_regions_wait_for_the_links_between_them() -> None:
    waiting = load(Regions(2, 2, True, BARRIER, 100, 200), BARRIER)
    told = [(update.time_s, len(update.commits), update.trips) for update in schedule(LINES, waiting)]
    both = [(Trip("reached", 0),), (Trip("reached", 1),)]
    # a window takes 1 s and its way 0.25 s there and back; after two of them 2 s to the server above and 3 s back
    assert [each[:2] for each in told[:4]] == [(1.25, 2), (1.25, 2), (2.75, 2), (2.75, 2)]
    assert [(time, trips) for time, _, trips in told[4:6]] == [(4.75, trips) for trips in both]
    assert [time for time, commits, _ in told if commits][4:] == [7.75 + 1.5, 7.75 + 1.5]
    found = predict(LINES, waiting)
    assert (found["bytes_up"], found["bytes_down"]) == (12 * 10, 12 * 20)
    assert (found["wide_up"], found["wide_down"]) == (4 * 100, 4 * 200)


def test_regions_that_do_not_wait_lose_no_time_between_them() -> None:
    going_on = load(Regions(2, 1, False, ASYNCHRONOUS, 100, 200), ASYNCHRONOUS)
    times = [update.time_s for update in schedule(LINES, going_on) if update.commits]
    assert times == [1.25] * 4 + [2.75] * 4 + [4.25] * 4


@pytest.mark.slow
@pytest.mark.parametrize(
    ("overrides", "words"),
    [
        (["optimizer.regions=9"], "regions=9 must be at most workers=5"),
        (["optimizer.regions=0"], "regions=0 must be a whole number >= 1"),
        (["optimizer.period=0"], "period=0 must be a whole number >= 1"),
        (["evaluate.average=ema"], "evaluate.average=ema optimizer=halos: its global server does not count local"),
        (
            ["schedule=cosine", "schedule.clock=updates"],
            "updates optimizer=halos: it has regional servers",
        ),
        (["launcher.exchange=allreduce"], "set launcher.exchange=server"),
        (["cluster.server.count=2"], "set cluster.server.count=1"),
    ],
)
def test_what_regions_cannot_do_is_refused(overrides: list[str], words: str) -> None:
    with pytest.raises(ConfigError, match=words):
        sim.check(building.build(configuration.validate(configuration.compose([*SMALL, *HALOS, *overrides]))))
