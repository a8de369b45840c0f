"""The final model's results on each client, as a file in the run's folder."""

from collections.abc import Mapping

import numpy as np

from distopt.training.evaluation.evaluator import Evaluator
from distopt.training.plan import weights
from distopt.training.plan.experiment import Experiment
from distopt.training.worker.worker_programs import draw_initial_values


def client_table(experiment: Experiment, model: Mapping[str, np.ndarray]) -> bytes:
    """Return a CSV with a row for each client, given the arrays of `model.npz`; missing values are empty."""
    import pandas as pd

    from distopt.system.files.spreadsheet import to_csv

    params, state = weights.applied(model, *draw_initial_values(experiment)[:2])
    measured = Evaluator(experiment, state).of_clients(params, state)
    sizes = [len(shard) for shard in experiment.problem.shards]
    columns = {"client": range(len(sizes)), **_keys(experiment), "train_samples": sizes, **measured}
    return to_csv(pd.DataFrame(columns), "%.7g").encode()


def _keys(experiment: Experiment) -> dict[str, list[object]]:
    """Return the column of each client's key as the user's file has it, if every client has one key."""
    data, shards = experiment.problem.dataset, experiment.problem.shards
    if data is None or data.keys is None or data.key_names is None:
        return {}
    keys = data.keys[:]
    if any(len(np.unique(keys[shard])) != 1 for shard in shards):
        return {}
    first_samples = [int(shard[0]) for shard in shards]
    shard_keys = keys[first_samples]
    names = data.key_names[shard_keys]
    return {"key": [int(name) for name in names] if names.dtype.kind == "f" else names.tolist()}
