"""What a cluster model assumes about steps and messages, in words, for runs, predictions and advice."""

from distopt.launchers.workload import requantizes
from distopt.rules import modes
from distopt.schema.cluster import HERE
from distopt.schema.overrides import Overrides
from distopt.schema.simulated import COLLECTIVE
from distopt.training.checks.collective import is_collective_dropped
from distopt.training.plan.experiment import Experiment
from distopt.training.plan.step_time import (
    count_tokens,
    is_stand_in,
    model_flops,
    proxy_scale,
    select_peak,
    step_seconds,
)

KEY, SPREAD = "cluster.step.seconds", "cluster.step.spread"
UNEQUAL = 0.1  # the spread of the workers' step times from which it is named
LAUNCH_S = 1e-3  # a step on an accelerator is hardly shorter, since it launches many kernels


def warnings(experiment: Experiment, overrides: Overrides) -> list[str]:
    """Return the `assumptions` of a prediction, and its unequal speeds."""
    return [*assumptions(experiment), *describe_spread(experiment, overrides)]


def describe_spread(experiment: Experiment, overrides: Overrides) -> list[str]:
    """Return that the workers are unequal, if that comes with the cluster's file and not from the command."""
    settings = experiment.spec.execution.cluster
    if (spread := settings["step"]["spread"]) < UNEQUAL or SPREAD in overrides or experiment.budget.clients == 1:
        return []
    return [
        f"cluster={settings['name']} has unequal workers: their mean step times vary by {spread:.0%}, and a barrier "
        f"waits for the slowest. For equal machines, set {SPREAD}=0"
    ]


def assumptions(experiment: Experiment) -> list[str]:
    """Return where simulated times are estimated, or are those of something else than what is trained."""
    settings = experiment.spec.execution.cluster
    found = []
    if name := settings["step"]["accelerator"]:
        found.append(f"cluster.step.accelerator={name}: {_derived(experiment)}")
    if large := settings["proxy_for"]:
        found.append(
            f"cluster.proxy_for={large:g}: this model is a proxy; its messages take as long as those of a model with "
            f"{proxy_scale(experiment):,.4g} times its parameters, but convergence and recorded bytes are its own"
        )
    if is_collective_dropped(experiment):
        named = f"{COLLECTIVE}={modes.collective(experiment.config)}"
        found.append(f"{named} has no effect: {experiment.spec.recipe.optimizer.label} cannot all-reduce its commits")
    if requantizes(experiment.spec) and experiment.spec.execution.has_collective:
        found.append(
            "cluster.network.requantize=true models only the time of a quantized all-reduce: training quantizes each "
            "commit once, without the error of quantized partial sums, and on Ray it all-gathers them"
        )
    elif settings["network"]["requantize"]:
        found.append(
            "cluster.network.requantize=true has no effect here: it needs cluster.network.collective=ring, plain "
            "averaging, and a quantizer such as compression=int8"
        )
    return found


def _derived(experiment: Experiment) -> str:
    step, seconds = experiment.spec.execution.cluster["step"], step_seconds(experiment)
    instead = f", in place of {KEY}={step['seconds']:g}" if step["seconds"] else ""
    if step["accelerator"] == HERE:
        return f"a step takes {seconds:.3g} s on this machine{instead}"
    peak = select_peak(experiment)
    told = (
        f"a step of {_describe_batch(experiment)} has {model_flops(experiment) / 1e9:,.4g} GFLOP. At {step['mfu']:.0%} "
        f"(cluster.step.mfu) of {peak.tflops:g} TFLOP/s ({peak.precision}) it takes about {seconds:.3g} s{instead}"
    )
    if seconds < LAUNCH_S:
        told += "; so small a step cannot fill the device, and will take longer"
    if is_stand_in(experiment) and count_tokens(experiment) == experiment.budget.batch_size:
        told += ". For a language model, give the tokens of a step as batch_size"
    return told


def _describe_batch(experiment: Experiment) -> str:
    samples, tokens = experiment.budget.batch_size, count_tokens(experiment)
    if tokens > samples:
        return f"{tokens:,} tokens (batch_size={samples})"
    return f"{samples:,} samples, taken as {tokens:,} tokens," if is_stand_in(experiment) else f"{samples:,} samples"
