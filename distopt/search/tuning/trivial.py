"""What a predictor that needs no optimizer reaches: a target must be better than that."""

import numpy as np

from distopt.datasets import divided
from distopt.datasets.dataset import Dataset, Samples, length
from distopt.records import AVERAGE
from distopt.report.tuning.goal import Goal

MOST = 100_000  # samples that are looked at
PRIOR = 1.0  # pseudo-counts of the lower order in a smoothed n-gram model


def baseline(data: Dataset | None, goal: Goal) -> tuple[float, str] | None:
    """Return `trivial` on the easier of the halves that a tuning evaluates; `data` has all held-out samples."""
    if data is None or not length(data.validation):
        return trivial(data, goal.metric.name)
    halves = {part: trivial(divided(data, part), goal.metric.name) for part in ("validation", goal.reported_on)}
    found = [(each[0], f"{each[1]} on the {part} half") for part, each in halves.items() if each]
    return min(found, key=lambda each: goal.sign * each[0], default=None)


def trivial(data: Dataset | None, metric: str) -> tuple[float, str] | None:
    """Return the metric of a trivial predictor on the held-out samples, and its name; None if there is none."""
    if data is None or data.kind not in PREDICTORS:
        return None
    held_out = data.validation if length(data.validation) else data.train
    train, test = (_pairs(it) if data.kind == "tokens" else np.asarray(it[1][:MOST]) for it in (data.train, held_out))
    predictor, name = PREDICTORS[data.kind]
    value = predictor(train, test, data.classes).get(metric.removeprefix(AVERAGE))
    return None if value is None else (float(value), name)


def _pairs(samples: Samples) -> np.ndarray:
    """Return each token that counts in the loss, after the one before it: shape (2, n). Prompts and padding do not."""
    blocks, *weights = (np.asarray(each[:MOST]) for each in samples)
    pairs = np.stack([blocks[:, :-1], blocks[:, 1:]]).astype(np.int64)
    return pairs[:, weights[0] > 0] if weights else pairs.reshape(2, -1)


def _majority(train: np.ndarray, test: np.ndarray, classes: int) -> dict[str, float]:
    shares = (np.bincount(train, minlength=classes) + PRIOR / classes) / (len(train) + PRIOR)
    return {"accuracy": np.mean(test == shares.argmax()), "loss": -np.log(shares[test]).mean()}


def _mean(train: np.ndarray, test: np.ndarray, classes: int) -> dict[str, float]:
    del classes
    errors = test - train.mean()
    square = np.mean(errors**2)
    return {"rmse": np.sqrt(square), "mae": np.abs(errors).mean(), "loss": square / 2, "r2": 0.0}


def _bigram(train: np.ndarray, test: np.ndarray, tokens: int) -> dict[str, float]:
    """Return the cross-entropy of a bigram model that is smoothed towards the unigram one."""
    (before, after), (given, wanted) = train, test
    unigram = (np.bincount(after, minlength=tokens) + PRIOR / tokens) / (len(after) + PRIOR)
    pairs, asked = np.sort(before * tokens + after), given * tokens + wanted
    counts = np.searchsorted(pairs, asked, "right") - np.searchsorted(pairs, asked, "left")
    chances = (counts + PRIOR * unigram[wanted]) / (np.bincount(before, minlength=tokens)[given] + PRIOR)
    nats = -np.log(chances).mean()
    return {"loss": nats, "perplexity": np.exp(nats)} | dict.fromkeys(
        ("bits_per_byte", "bits_per_token"), nats / np.log(2)
    )


PREDICTORS = {
    "classes": (_majority, "the class frequencies"),
    "numbers": (_mean, "the mean"),
    "tokens": (_bigram, "a bigram model"),
}
