"""What a run and a setting are worth, and what the table says of a contender."""

import json
import math
from types import SimpleNamespace

import numpy as np
import pytest

from distopt.analysis.goal import Goal
from distopt.analysis.tuning.tuned import Trial, Tuned, ranked
from distopt.records import ACCURACY, LOSS
from distopt.runs.stops import read_stop
from distopt.schema.overrides import Overrides
from tests.search.tuning.made_up import FINAL, TIME, score, search, searches, table, verdict

INF = math.inf


class MadeUpRun(SimpleNamespace):
    __hash__ = object.__hash__


def run(*accuracies, finished=True, reason=None):
    """Evaluated after 1, 2, ... seconds."""
    columns = {"time_s": np.arange(1.0, len(accuracies) + 1), "split": np.array(["validation"] * len(accuracies))}
    return MadeUpRun(
        columns=columns | {"accuracy": np.array(accuracies, float), "update": np.arange(len(accuracies))},
        finished=finished,
        status="stopped" if finished else "failed",
        stop=read_stop("stopped" if finished else "failed", reason),
        config={},
        info={"workers": 2},
        summary={"samples": 100, "time_s": 2.0, "commits": 6},
        folder="run",
    )


@pytest.mark.parametrize(
    ("goal", "each", "worth"),
    [
        (FINAL, run(0.5, 0.9), (0.9, "scored")),
        (FINAL, run(0.5, 0.9, finished=False), (-INF, "failed")),
        (FINAL, None, (-INF, "failed")),
        (Goal(LOSS, "validation"), None, (INF, "failed")),
        (FINAL._replace(within=2.5), run(0.5, 0.7, 0.9), (0.8, "scored")),
        (FINAL._replace(within=0.5), run(0.5, 0.7), (-INF, "failed")),
        (TIME, run(0.5, 0.8, 0.8, 0.1), (2, "scored")),  # it held until 3
        (TIME, run(0.5, 0.8, 0.7, 0.8, 0.8), (4, "scored")),
        (TIME, run(0.5, 0.8, 0.8, 0.1, finished=False), (2, "scored")),
        (TIME, run(0.5, 0.8, finished=False), (INF, "failed")),
        (TIME, run(0.5, 0.7), (INF, "missed")),
        (TIME, run(0.5, 0.7, reason="stop.deadline=2 passed without the target"), (INF, "pruned")),
        (TIME._replace(within=1.5), run(0.5, 0.9), (INF, "missed")),
    ],
)
def test_what_a_run_is_worth(goal, each, worth):
    assert goal.score(each)[:2] == worth


def test_a_share_of_the_best_is_easier_to_reach_than_the_best():
    assert FINAL.share([FINAL.score(run(0.9, 0.8)), FINAL.score(run(0.7, 0.5))], 0.5) == pytest.approx(0.4)
    worse = Goal(ACCURACY._replace(better="lower"), "validation")
    assert worse.share([worse.score(run(0.2, 0.3))], 0.5) == pytest.approx(0.4)


def test_hits_rank_by_time_and_misses_by_their_last_value():
    scores = {
        "diverged": [score(INF, math.nan, ending="failed")] * 2,
        "far": [score(INF, 0.3)] * 2,
        "lucky": [score(1.0), score(INF, 0.3)],
        "near": [score(INF, 0.7)] * 2,
        "slow": [score(9.0)] * 2,
        "fast": [score(2.0), score(10.0)],
    }
    order = ranked([Trial(Overrides({"name": name}), tuple(each)) for name, each in scores.items()], TIME)
    assert [trial.setting["name"] for trial in order] == [*reversed(scores)]


def test_the_evaluations_of_a_pruned_trial_lie_on_the_grid_of_all_runs():
    first, later = (float(overrides["evaluate.start"]) for overrides in (TIME.budget, TIME.stop_early(30.0)))
    assert first == 1
    assert 10 / 1.07 < later <= 10
    assert math.log(later, 1.07) == pytest.approx(round(math.log(later, 1.07)), abs=1e-4)


def test_the_table_has_the_best_first_and_tells_how_sensitive_each_is():
    trials = tuple(Trial(Overrides.parse([f"a={value}"]), (score(value),)) for value in (0.9, 0.6, 0.7))
    good = search("good", 0.8, 0.84, 0.81, trials=trials, chosen=Overrides.parse(["a=0.9"]))
    rows = table([search("never", -INF), good, search("better", 0.85, 0.891, 0.862)], FINAL).set_index("optimizer")
    assert [*rows.index] == ["better", "good", "never"]
    assert rows["tier"].tolist() == [1, 2, 3]
    assert rows.loc["good", ["final", "difference", "chosen_by", "typical_worse_by"]].tolist() == pytest.approx(
        [2.45 / 3, -0.051, 0.9, 0.2]
    )
    assert rows["failed"].tolist() == [0, 0, 1]
    assert rows.loc["never", "setting"] == "no successful trial"


def test_with_several_searches_the_interval_is_over_them():
    """The seeds of each search agree exactly, and the searches do not."""
    found = [*searches("a", 10, 14, 12), *searches("b", 14, 11, 13)]
    rows = table(found, TIME)
    assert rows["time_to_target_s"][0] == pytest.approx((10 * 14 * 12) ** (1 / 3))
    assert rows["time_to_target_s_low"][0] < 9
    assert verdict(found, TIME) == (None, "no winner: a leads; open: b")
    assert verdict([*found[:3], *searches("c", 50, 68, 61)], TIME) == ("a", "winner: a")


def test_a_search_survives_json():
    found = search("a", 1.0, INF, edges=Overrides.parse(["x=1"]), included={"b": Overrides.parse(["y=2"])})
    stored = json.loads(json.dumps(found, default=Overrides.to_args))
    assert Tuned.from_json(stored, {"a": found.label}) == found
