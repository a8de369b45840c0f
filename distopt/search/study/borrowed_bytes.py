"""The bytes of synchronous SGD on a workload whose runs it borrows from one with other workers.

They are predicted and not scaled, since an all-reduce or a colocated server does not send as much for each worker.
"""

from collections.abc import Mapping, Sequence
from statistics import fmean
from typing import Any

import numpy as np

from distopt.analysis.tuning.tuned import Tuned, by_label
from distopt.cluster import predict
from distopt.config import located, validate
from distopt.launchers.exchange import choose_exchange
from distopt.launchers.workload import cluster, workload
from distopt.runs.costs import combine_bytes
from distopt.search.study.shared_searches import PLAIN
from distopt.search.tuning.contenders import Contender
from distopt.training.building import outline


def predict_borrowed_bytes(
    contenders: Sequence[Contender], searches: Sequence[Tuned], workers: int
) -> dict[str, float]:
    """Return the bytes of a run at its best setting, by the label of each contender that ran with other `workers`."""
    by_contender = by_label(searches)
    predicted = {}
    for contender in contenders:
        own = contender.config()
        settings = [search.chosen for search in by_contender[contender.label] if search.chosen is not None]
        if settings and own.optimizer.name == PLAIN["optimizer.name"] and own.workers not in (None, workers):
            configs = [validate(contender.config(setting, {"workers": workers})) for setting in settings]
            predicted[contender.label] = fmean(map(_predict_bytes, configs))
    return predicted


def _predict_bytes(config: Mapping[str, Any]) -> float:
    experiment = choose_exchange(outline(located(config)))
    found = predict(cluster(experiment), workload(experiment), config["stop"]["updates"])
    info = {"mode": experiment.mode, "launcher": config["launcher"]["name"], "workers": experiment.workers}
    sent, received = np.array(found["bytes_up"], float), np.array(found["bytes_down"], float)
    return float(combine_bytes(sent, received, info, experiment.config)["bytes"])
