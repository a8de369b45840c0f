"""The warning for a prediction that keeps the step time of a preset cluster, although the model is too large for it."""

from collections.abc import Sequence

from distopt.choices import packaged
from distopt.training.plan.experiment import Experiment
from distopt.training.plan.flops import forward_flops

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
    if (data := experiment.dataset) is None or data.sparse or data.kind in ("ratings", "ranking"):
        return 0  # a sample touches few of the parameters
    return forward_flops(experiment) or 2 * experiment.parameters * (data.shape[0] if data.kind == "tokens" else 1)
