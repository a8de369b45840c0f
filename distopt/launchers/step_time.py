"""The warning for a prediction that keeps the step time of a preset cluster, although the model is too large for it."""

from collections.abc import Sequence

import jax

from distopt import datasets
from distopt.choices import packaged
from distopt.errors import DataError
from distopt.launchers.footprint import inputs
from distopt.training.experiment import Experiment
from distopt.training.flops import operations
from distopt.training.loading import tokenizer

KEY = "cluster.step.seconds"
CORE = 1e11  # operations per second that one CPU core, for which the presets are made, hardly exceeds
PASSES = 3  # a gradient costs about so many forward passes


def warnings(experiment: Experiment, overrides: Sequence[str]) -> list[str]:
    """Return a warning if the step time is the presets' own, and implausible for the model of a prediction."""
    step, preset = experiment.config["cluster"]["step"], packaged("cluster/homogeneous")["step"]["seconds"]
    if step["seconds"] != preset or step["trace"] or any(word.lstrip("+").startswith(f"{KEY}=") for word in overrides):
        return []
    flops = PASSES * experiment.batch_size * _of_sample(experiment)
    if flops <= CORE * preset:
        return []
    return [
        f"{KEY}={preset} is the preset's step time, that of a small network on one core. A step of this model has "
        f"about {flops / 1e9:,.0f} GFLOP, so it implies {flops / preset / 1e12:,.1f} TFLOP/s per worker. Times and "
        f"utilisation depend on it: set {KEY} to what a step takes on your hardware"
    ]


def _of_sample(experiment: Experiment) -> int:
    """Return the operations of one sample's forward pass; of a stand-in, two for each parameter and token."""
    config, task = experiment.config, experiment.model
    try:
        data = datasets.size(config["dataset"], tokenizer(config))
    except DataError:  # `--samples` and `--parameters` stand in for data that are not here
        return 2 * experiment.parameters
    if data is None or (x := inputs(data, 1)) is None:
        return 0
    traced = jax.make_jaxpr(lambda params, state, x: task.forward(params, state, (x,), None))(*task.initial, x)
    return operations(traced.jaxpr) or 2 * experiment.parameters * (data.shape[0] if data.kind == "tokens" else 1)
