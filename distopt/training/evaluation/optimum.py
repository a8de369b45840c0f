"""The optimum of an experiment: found once for equal data and models, and kept in the cache folder."""

import json
from contextlib import suppress
from hashlib import sha256
from io import BytesIO
from typing import Any

import numpy as np

from distopt.datasets.dataset import leaves
from distopt.rules import Params
from distopt.system.files import digest
from distopt.system.files.atomic import write_atomically
from distopt.system.files.folders import cache
from distopt.system.files.npz import read_arrays
from distopt.system.files.untrusted import BROKEN
from distopt.tasks.optima import Objective, Optimum, vector
from distopt.training.plan.experiment import Experiment
from distopt.training.plan.loading import derived
from distopt.trees import fetched

DECIDE = ("model", "label_smoothing")  # the settings that say what is minimized
_found: dict[str, Optimum] = {}


class Known:
    """How far parameters are from the optimum of what workers minimize, over all training data and in float64.

    Raises:
        ConfigError: the data or the settings leave no optimum that can be found.
    """

    def __init__(self, experiment: Experiment) -> None:
        data = experiment.problem.dataset
        assert data is not None
        assert experiment.problem.model.optimum is not None
        settings = json.dumps([experiment.config[key] for key in DECIDE], sort_keys=True)
        mark = sha256(f"{settings} {digest.of_arrays(leaves(data.train))}".encode()).hexdigest()[:32]
        self._objective = Objective(experiment.problem.model, data.train, start := _kept(mark))
        if mark not in _found:
            _found[mark] = found = experiment.problem.model.optimum(self._objective)
            if found.point is not None and found.point is not start:
                _keep(mark, found.point)
        self.optimum = _found[mark]

    def __call__(self, params: Params) -> dict[str, float]:
        """Return f(θ) − f* and ‖θ − θ*‖₂, by the names of the metrics."""
        theta = vector(fetched(params))
        away = self._objective.value(theta) - self.optimum.value
        return {"suboptimality": away, "distance_to_optimum": self.optimum.distance(theta)}


def known(experiment: Experiment) -> Known:
    """Return the `Known` of an experiment, which the runs of a sweep or tuning share."""
    assert experiment.problem.dataset is not None
    return derived(experiment.problem.dataset, ("optimum", experiment.problem.model), lambda: Known(experiment))


def _kept(mark: str) -> Any:
    """Return the optimum that an earlier process found, None if there is none; a search that starts there checks it."""
    try:
        return read_arrays(cache("optima") / f"{mark}.npz")["point"]
    except (*BROKEN, KeyError):
        return None


def _keep(mark: str, point: np.ndarray) -> None:
    """Keep an optimum for other processes, if there is a place for it."""
    content = BytesIO()
    np.savez(content, point=point)
    with suppress(OSError):
        cache("optima").mkdir(parents=True, exist_ok=True)
        write_atomically(cache("optima") / f"{mark}.npz", content.getvalue())
