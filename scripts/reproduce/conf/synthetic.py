"""Synthetic(α, β) of the FedProx paper, at the size of the pFedMe paper: each client has its own linear classifier."""

import numpy as np

CLIENTS, FEATURES, CLASSES = 100, 60, 10
TRAINING_SHARE = 0.9
Sample = dict[str, np.ndarray]


def make_data(alpha: float = 0.5, beta: float = 0.5) -> tuple[list[Sample], list[Sample]]:
    """Return the training samples and the test samples; the field `client` says whose each one is.

    Args:
        alpha: standard deviation of the mean of a client's weights.
        beta: standard deviation of the mean of a client's features.
    """
    rng = np.random.RandomState(0)  # the generator and the order of draws of the authors
    sizes = 5 * (50 + rng.lognormal(4, 2, CLIENTS).astype(int))
    weight_means = rng.normal(0, alpha, CLIENTS)
    feature_means = [rng.normal(center, 1, FEATURES) for center in rng.normal(0, beta, CLIENTS)]
    covariance = np.diag(np.arange(1, FEATURES + 1) ** -1.2)

    train: list[Sample] = []
    test: list[Sample] = []
    for client, size in enumerate(sizes):
        weights = rng.normal(weight_means[client], 1, (FEATURES, CLASSES))
        bias = rng.normal(weight_means[client], 1, CLASSES)
        features = rng.multivariate_normal(feature_means[client], covariance, size)
        labels = (features @ weights + bias).argmax(axis=1)
        owner = np.asarray(client)
        samples = [{"x": x, "y": y, "client": owner} for x, y in zip(features.astype(np.float32), labels, strict=True)]
        train += samples[: int(TRAINING_SHARE * size)]
        test += samples[int(TRAINING_SHARE * size) :]
    return train, test
