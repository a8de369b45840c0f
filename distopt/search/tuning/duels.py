"""Whether a setting replaces the leader of a search, or both need more seeds. Their runs are paired by position."""

from collections.abc import Sequence
from enum import Enum, auto

import numpy as np

from distopt.analysis.goal import Cost, Goal, Score
from distopt.analysis.verdicts import MISS


class Outcome(Enum):
    """What the runs so far say of a challenger."""

    WINS = auto()
    LOSES = auto()
    TIES = auto()  # in every seed
    AHEAD = auto()  # on average, which may be luck
    BEHIND = auto()  # likewise


def judge_challenger(goal: Goal, runs: Sequence[Score], of_leader: Sequence[Score]) -> Outcome:
    """Return the outcome for a challenger, whose seeds are the first ones of the leader.

    It loses if it is ahead in no seed, nor of the leader's average, since a leader is often lucky in its first seeds.
    It wins if it has several runs, and its worst beats the best of the leader. Neither rule needs the size of the
    noise, and without noise no choice is close.
    """
    costs = [goal.cost([run]) for run in runs]
    leader_costs = [goal.cost([run]) for run in of_leader]
    paired_costs = leader_costs[: len(runs)]
    if costs == paired_costs:
        return Outcome.TIES
    if len(runs) > 1 and max(costs) < min(leader_costs):
        return Outcome.WINS
    if _is_ahead(goal, runs, of_leader[: len(runs)]):
        return Outcome.AHEAD
    has_won_seed = any(cost < other for cost, other in zip(costs, paired_costs, strict=True))
    return Outcome.BEHIND if has_won_seed or _is_ahead(goal, runs, of_leader) else Outcome.LOSES


def average_cost(runs: Sequence[Score]) -> float:
    """Return the geometric mean of the costs to a target, of runs among which some have held it."""
    return float(np.prod([run.value ** (1 / len(runs)) for run in _fill_costs(runs, runs)]))


def _is_ahead(goal: Goal, runs: Sequence[Score], others: Sequence[Score]) -> bool:
    """Compare the shares of the runs that diverged or missed, and then the means. A pruned run was only late."""

    def summarize(own: Sequence[Score]) -> Cost:
        lost = sum(run.ending in ("failed", "missed") for run in own)
        return lost / len(own), *goal.cost(_fill_costs(own, [*runs, *others]))

    return summarize(runs) < summarize(others)


def _fill_costs(runs: Sequence[Score], known: Sequence[Score]) -> list[Score]:
    highest = max((run.value for run in known if run.ending == "scored"), default=0.0)
    return [run if run.ending == "scored" else run._replace(value=MISS * highest, ending="scored") for run in runs]
