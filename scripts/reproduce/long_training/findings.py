"""The findings of the DiLoCo paper that the experiment tests, each with its criterion at the hardest target."""

from collections.abc import Callable
from typing import NamedTuple

import pandas as pd

from scripts.reproduce.long_training.protocol import DILOCO, EVERY_STEP, LOCAL_SGD, ONE_WORKER, Method


class Finding(NamedTuple):
    """A claim about the ratio of two methods' steps or times to the target."""

    claim: str
    criterion: str
    column: str
    numerator: Method
    denominator: Method
    holds: Callable[[pd.Series], bool]  # given the ratio for each seed

    def compute_ratios(self, runs: pd.DataFrame) -> pd.Series:
        """Return the ratio for each seed, from the final runs."""
        hardest = runs[runs["target"] == runs["target"].min()]
        values = hardest.pivot(index="seed", columns="method", values=self.column)
        return values[self.numerator.label] / values[self.denominator.label]


PREMISE = Finding(
    "Premise: 16 workers are below the critical batch size",
    "steps of one worker / of synchronous SGD with window 1: the median is at least 12",
    "steps",
    ONE_WORKER,
    EVERY_STEP,
    lambda ratios: bool(ratios.median() >= 12),
)
FINDINGS = (
    Finding(
        "DiLoCo does as well as synchronous training, with far fewer exchanges",
        "steps of DiLoCo / of synchronous SGD with window 1: the median is at most 1.1",
        "steps",
        DILOCO,
        EVERY_STEP,
        lambda ratios: bool(ratios.median() <= 1.1),
    ),
    Finding(
        "Outer Nesterov momentum beats plain averaging",
        "time of local SGD / of DiLoCo: above 1 for every seed",
        "time_s",
        LOCAL_SGD,
        DILOCO,
        lambda ratios: bool((ratios > 1).all()),
    ),
    Finding(
        "Poorly connected workers train faster than one of them alone",
        "time of one worker / of DiLoCo: above 1 for every seed",
        "time_s",
        ONE_WORKER,
        DILOCO,
        lambda ratios: bool((ratios > 1).all()),
    ),
)
