"""The regime of an advice: the rounds of each method, and the steps that synchronous SGD saves."""

import numpy as np
import pandas as pd

from distopt.advice.search.measure import Measured
from distopt.config import validate
from distopt.schema.overrides import Overrides
from distopt.search.tuning.contenders import Contender

SYNCHRONOUS = "synchronous"


def count_rounds(measured: Measured, method: Contender, setting: Overrides, updates: float) -> float:
    """Return the commits of each worker in some updates of a method."""
    budget = measured.plan.build(validate(method.config(setting))).budget
    return updates * budget.quorum / budget.workers


def compute_step_saving(measured: Measured) -> float:
    """Return one worker's steps to the target over those of synchronous SGD; NaN unless both have reached it."""
    synchronous_steps = [
        rung.updates * rung.window
        for method in measured.plan.question.methods
        if method.config().optimizer.name == SYNCHRONOUS
        for rung in measured.ladders[method.label]
        if rung.scores
    ]
    baseline = measured.baseline
    if not synchronous_steps or baseline is None or np.isinf(baseline.seconds):
        return np.nan
    return (baseline.seconds - baseline.start_s) / baseline.step_s / min(synchronous_steps)


def is_short_proxy(measured: Measured, rows: pd.DataFrame) -> bool:
    """Return whether the model stands for a larger one, and a method needs more rounds than the target took."""
    if not measured.plan.experiment.config["cluster"]["proxy_for"]:
        return False
    rounds = dict(zip(rows["optimizer"], rows["rounds"], strict=True))
    return any(rounds[method.label] < method.min_rounds for method in measured.plan.question.methods)
