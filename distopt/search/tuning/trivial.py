"""What a predictor that needs no optimizer reaches: a target must be better than that."""

import numpy as np

from distopt.analysis.goal import Goal
from distopt.datasets import divided
from distopt.datasets.constant import (
    PRIOR,
    estimate_frequencies,
    read_targets,
    read_token_pairs,
    score_frequencies,
    score_mean,
)
from distopt.datasets.dataset import Dataset, Samples, length
from distopt.records import Kind, split_prefix

MOST = 100_000  # samples that are looked at


def baseline(data: Dataset | None, goal: Goal, test: Dataset | None = None) -> tuple[float, str] | None:
    """Return `trivial` on the easier of the parts that a tuning evaluates.

    `data` has all held-out samples, unless `test` has those of the source's own test split.
    """
    if data is None or not length(data.validation):
        return trivial(data, goal.metric.name)
    parts = {part: divided(data, part) for part in ("validation", goal.reported_on)} | ({"test": test} if test else {})
    values = {part: trivial(samples, goal.metric.name) for part, samples in parts.items()}
    noun = "split" if data.own_split else "half"
    found = [(each[0], f"{each[1]} on the {part} {noun}") for part, each in values.items() if each]
    return min(found, key=lambda each: goal.sign * each[0], default=None)


def trivial(data: Dataset | None, metric: str) -> tuple[float, str] | None:
    """Return the metric of a trivial predictor on the held-out samples, and its name; None if there is none."""
    if data is None or data.kind not in PREDICTORS:
        return None
    held_out = data.validation if length(data.validation) else data.train
    train, test = (_read_targets(samples, data.kind) for samples in (data.train, held_out))
    predictor, name = PREDICTORS[data.kind]
    value = predictor(train, test, data.classes).get(split_prefix(metric)[1])
    return None if value is None else (float(value), name)


def _read_targets(samples: Samples, kind: Kind) -> np.ndarray:
    if kind == "tokens":
        return read_token_pairs(samples, slice(MOST))
    return read_targets(samples, kind, slice(MOST))


def _bigram(train: np.ndarray, test: np.ndarray, tokens: int) -> dict[str, float]:
    """Return the cross-entropy of a bigram model that is smoothed towards the unigram one."""
    (before, after), (given, wanted) = train, test
    unigram = estimate_frequencies(after, tokens)
    pairs, asked = np.sort(before * tokens + after), given * tokens + wanted
    counts = np.searchsorted(pairs, asked, "right") - np.searchsorted(pairs, asked, "left")
    chances = (counts + PRIOR * unigram[wanted]) / (np.bincount(before, minlength=tokens)[given] + PRIOR)
    nats = -np.log(chances).mean()
    return {"loss": nats, "perplexity": np.exp(nats)} | dict.fromkeys(
        ("bits_per_byte", "bits_per_token"), nats / np.log(2)
    )


PREDICTORS = {
    "classes": (score_frequencies, "the class frequencies"),
    "numbers": (score_mean, "the mean"),
    "tokens": (_bigram, "a bigram model"),
}
