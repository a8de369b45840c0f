"""Compression and overlap, which a candidate gets where they save time and the user has not set them."""

from math import ceil, log2

from distopt.advice.question import Question
from distopt.training.plan.experiment import Experiment
from distopt.tuning.tuned import Words

INT8 = ("compression=int8",)
BOTH_WAYS = ("compression=both", "compression@compression.commits=int8")  # a server also quantizes its replies
OVERLAP, DELAY = "fragments.overlap", "optimizer.overlap"


def compressions(question: Question, experiment: Experiment) -> list[Words]:
    """Return the quantizations to try on a method, which may still refuse them."""
    if question.given("compression") or experiment.config["compression"]["name"] != "none" or experiment.peering:
        return []
    return [INT8] if experiment.cohorts else [INT8, BOTH_WAYS] if experiment.mode == "allreduce" else [BOTH_WAYS]


def overlap(question: Question, experiment: Experiment, window: int, exchange_steps: float) -> Words:
    """Return the overrides that hide an exchange behind at most half of a window; the method may refuse them."""
    if question.given("fragments", DELAY) or experiment.config["fragments"]["overlap"]:
        return ()
    if "overlap" in experiment.config["optimizer"]:  # gossip, which uses what was sent a round earlier
        return (f"{DELAY}=1",)
    steps = min(window // 2, 2 ** ceil(log2(max(1.0, exchange_steps))))
    return (f"{OVERLAP}={steps}", "fragments.blend=0.5") if steps else ()
