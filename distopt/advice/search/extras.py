"""Compression and overlap, which a candidate gets where they save time and the user has not set them."""

from math import ceil, log2

from distopt.advice.search.question import Question
from distopt.schema.overrides import NO_OVERRIDES, Overrides
from distopt.training.plan.experiment import Experiment

INT8 = Overrides({"compression": "int8"})
#: a server also quantizes its replies
BOTH_WAYS = Overrides({"compression": "both", "compression@compression.commits": "int8"})
OVERLAP, DELAY = "fragments.overlap", "optimizer.overlap"


def compressions(question: Question, experiment: Experiment) -> list[Overrides]:
    """Return the quantizations to try on a method, which may still refuse them."""
    if question.given("compression") or experiment.config["compression"]["name"] != "none" or experiment.method.peering:
        return []
    return [INT8] if experiment.budget.cohorts else [INT8, BOTH_WAYS] if experiment.mode == "allreduce" else [BOTH_WAYS]


def overlap(question: Question, experiment: Experiment, window: int, exchange_steps: float) -> Overrides:
    """Return the overrides that hide an exchange behind at most half of a window; the method may refuse them."""
    if question.given("fragments", DELAY) or experiment.config["fragments"]["overlap"]:
        return NO_OVERRIDES
    if "overlap" in experiment.config["optimizer"]:  # gossip, which uses what was sent a round earlier
        return Overrides({DELAY: 1})
    steps = min(window // 2, 2 ** ceil(log2(max(1.0, exchange_steps))))
    return Overrides({OVERLAP: steps, "fragments.blend": 0.5}) if steps else NO_OVERRIDES
