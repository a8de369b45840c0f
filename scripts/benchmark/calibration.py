"""The verdict, tested in both directions on the stored baselines. Nothing is trained."""

from collections.abc import Iterator, Sequence
from itertools import permutations

import numpy as np
import pandas as pd

from distopt.advice.benchmark_analysis import verdict
from distopt.advice.benchmark_analysis.searches import Searched
from distopt.advice.benchmark_analysis.verdict import FASTER, Gain, Grid
from distopt.analysis.names import ONE_WORKER_LABEL

NEW = "new method"


def list_labels(baselines: Sequence[Searched]) -> list[str]:
    """Return the labels of the distributed baselines."""
    return [*dict.fromkeys(searched.optimizer for searched in baselines if searched.optimizer != ONE_WORKER_LABEL)]


def copy_baseline(baselines: Sequence[Searched], label: str, speed: float = 1.0) -> list[Searched]:
    """Return the searches of a baseline as those of a new method that is `speed` times as fast."""
    copies = []
    for searched in baselines:
        if searched.optimizer == label:
            results = [
                result._replace(curves=[curve._replace(x=[x / speed for x in curve.x]) for curve in result.curves])
                for result in searched.results
            ]
            copies.append(searched._replace(optimizer=NEW, results=results))
    return copies


def leave_out(baselines: Sequence[Searched], label: str, grid: Grid) -> verdict.Judgement:
    """Return the judgement of a baseline that is entered as a new method against the others."""
    others = [searched for searched in baselines if searched.optimizer != label]
    return verdict.judge_method(copy_baseline(baselines, label), others, grid)


def score_copy(baselines: Sequence[Searched], label: str, grid: Grid, speed: float = 1.0) -> dict[str, Gain]:
    """Return the scores of a baseline's copy against all baselines, by class of links."""
    return verdict.score_classes([*verdict.list_duels(copy_baseline(baselines, label, speed), baselines, grid)])


def find_leaders(baselines: Sequence[Searched], grid: Grid) -> dict[str, str]:
    """Return the baseline with the highest score in each class of links."""
    scores = {}
    for label in list_labels(baselines):
        scores[label] = {links: gain.interval.value for links, gain in score_copy(baselines, label, grid).items()}
    return {str(links): str(label) for links, label in pd.DataFrame(scores).idxmax(axis=1).items()}


def list_false_alarms(baselines: Sequence[Searched], grid: Grid, *, head_to_head: bool) -> Iterator[bool]:
    """Yield for independent copies of the baselines whether any class calls them faster.

    A copy is one search of a baseline, entered against another search with other seeds, on each workload and on all.
    `head_to_head` is the strict test: the copy meets only its original, so that no better baseline hides an error.
    """
    grids = [grid._replace(targets={workload: target}) for workload, target in grid.targets.items()]
    grids += [grid] * (len(grids) > 1)
    for entered, stored in permutations(sorted({searched.search for searched in baselines}), 2):
        for label in list_labels(baselines):
            copy = copy_baseline([searched for searched in baselines if searched.search == entered], label)
            rivals = [searched for searched in baselines if searched.search == stored]
            rivals = [searched for searched in rivals if searched.optimizer == label or not head_to_head]
            for conditions in grids:
                scores = verdict.score_classes([*verdict.list_duels(copy, rivals, conditions)])
                yield any(score.verdict == FASTER for score in scores.values())


def tabulate_left_out(baselines: Sequence[Searched], grid: Grid) -> pd.DataFrame:
    """Return the verdicts on each baseline when it is left out, as text."""
    rows = []
    for label in list_labels(baselines):
        judgement = leave_out(baselines, label, grid)
        row = {"left out": label}
        row |= {f"{links} links": _spell_gain(gain) for links, gain in judgement.by_class.items()}
        rows.append(row | {"over the strongest baseline": _spell_gain(judgement.strongest.gain)})
    return pd.DataFrame(rows)


def tabulate_power(baselines: Sequence[Searched], grid: Grid) -> pd.DataFrame:
    """Return for each class of links which gains are detected, as text."""
    left_out = [leave_out(baselines, label, grid).by_class for label in list_labels(baselines)]
    rows = []
    for links, leader in find_leaders(baselines, grid).items():
        rows.append(
            {
                "links": links,
                "leader": leader,
                "1.5 times as fast": _spell_gain(score_copy(baselines, leader, grid, 1.5)[links]),
                "faster from": f"{1 / score_copy(baselines, leader, grid)[links].interval.low:.2f}",
                "detectable": f"{np.median([scores[links].detectable for scores in left_out]):.2f}",
            }
        )
    return pd.DataFrame(rows)


def _spell_gain(gain: Gain) -> str:
    return f"{gain.interval.value:.2f}, {gain.verdict}"
