"""The best constant prediction: class frequencies, the mean, or a unigram model. It ignores its input."""

from collections.abc import Callable

import numpy as np

from distopt.datasets.dataset import Samples
from distopt.datasets.mapped import Rowed
from distopt.records import Kind

PRIOR = 1.0  # pseudo-counts that smooth frequencies, spread over all classes
Metrics = dict[str, float]


def estimate_frequencies(labels: np.ndarray, classes: int) -> np.ndarray:
    """Return the smoothed share of each class, so that a class that does not occur has a finite loss."""
    counts = np.bincount(labels, minlength=classes)
    return (counts + PRIOR / classes) / (len(labels) + PRIOR)


def score_frequencies(train: np.ndarray, test: np.ndarray, classes: int) -> Metrics:
    """Return the metrics on the labels `test` of predicting the class frequencies of `train`."""
    shares = estimate_frequencies(train, classes)
    return {"accuracy": np.mean(test == shares.argmax()), "loss": -np.log(shares[test]).mean()}


def score_mean(train: np.ndarray, test: np.ndarray, classes: int) -> Metrics:
    """Return the metrics on the numbers `test` of predicting the mean of `train`."""
    del classes
    errors = test - train.mean()
    square = np.mean(errors**2)
    return {"rmse": np.sqrt(square), "mae": np.abs(errors).mean(), "loss": square / 2, "r2": 0.0}


def score_label_frequencies(train: np.ndarray, test: np.ndarray, classes: int) -> Metrics:
    """Return the multi-label loss, which is the sum over the labels, of predicting the frequency of each."""
    losses = [score_frequencies(train[:, label], test[:, label], 2)["loss"] for label in range(classes)]
    return {"loss": sum(losses)}


def read_token_pairs(samples: Samples, rows: np.ndarray | slice) -> np.ndarray:
    """Return each token that counts in the loss, after the one before it: shape (2, n). Prompts and padding do not."""
    blocks, *weights = (np.asarray(array[rows]) for array in samples)
    pairs = np.stack([blocks[:, :-1], blocks[:, 1:]]).astype(np.int64)
    return pairs[:, weights[0] > 0] if weights else pairs.reshape(2, -1)


def select_targets(samples: Samples, kind: Kind) -> Rowed:
    """Return the array that holds what a model is to predict, without reading it; `kind` is one of `SCORERS`."""
    position = {"tokens": 0, "ratings": 2}.get(kind, 1)
    targets: Rowed = samples[position]
    return targets


def read_targets(samples: Samples, kind: Kind, rows: np.ndarray | slice) -> np.ndarray:
    """Return what a model is to predict in some rows."""
    if kind == "tokens":
        _, next_tokens = read_token_pairs(samples, rows)
        return np.asarray(next_tokens)
    return np.asarray(select_targets(samples, kind)[rows])


SCORERS: dict[Kind, Callable[[np.ndarray, np.ndarray, int], Metrics]] = {
    "classes": score_frequencies,
    "tokens": score_frequencies,
    "labels": score_label_frequencies,
    "numbers": score_mean,
    "ratings": score_mean,
}
