"""Refuses a model that cannot fit into the memory of this machine or of a GPU, before training."""

import jax

from distopt.errors import ConfigError
from distopt.models.pipeline import micro_batches
from distopt.system.files import memory
from distopt.system.files.untrusted import in_words
from distopt.training.plan.experiment import Experiment
from distopt.training.plan.flops import step_bytes, step_flops
from distopt.training.plan.passes import count_kept_bytes
from distopt.training.spec.choice import Choice
from distopt.trees import tree_bytes

COSTLY = 10**12  # operations of a step from which compiling it, to learn the size of its activations, is a small cost
MARGIN = 2  # of estimates, since commits and checkpoints add to the arrays, and a backward pass to the activations


def client_bytes(experiment: Experiment) -> int:
    """Return the size of what the server keeps of sampled clients."""
    rules = experiment.method.optimizer
    if rules.visits is None:
        return 0
    state = jax.eval_shape(
        lambda params: rules.server.init(params, experiment.workers), experiment.problem.model.initial[0]
    )
    return tree_bytes(state.table)


def require(experiment: Experiment, needed: int, steps: int = 1) -> None:
    """Raise ConfigError unless the arrays of a run and the activations of some simultaneous steps fit.

    Args:
        experiment: the run, on a CPU.
        needed: the bytes of its workers' and servers' arrays.
        steps: that are computed at a time.
    """
    spec = experiment.spec
    free = memory.free()
    if needed > free and 4 * (kept := client_bytes(experiment)) > needed:  # checkpoints may add two copies
        inner = (
            "local.on_pull=reset, "
            if experiment.method.optimizer.visits and experiment.method.optimizer.visits.local
            else ""
        )
        raise ConfigError(
            f"workers={experiment.budget.clients}: the state of all clients takes {in_words(kept)}, the run needs "
            f"{in_words(needed)}, and {in_words(free)} are free; take {inner}fewer clients, or "
            "optimizer=fedavg, whose clients have none"
        )
    if needed > free:
        lora = ", model.lora.rank=8" if _could_use_lora(spec.inputs.model) else ""
        simulated = ", launcher=sim" if spec.execution.is_real else ""
        raise ConfigError(
            f"workers={experiment.workers}: with {experiment.problem.parameters:,} trained parameters "
            f"the run needs about {in_words(needed)} of memory, and {in_words(free)} are free; "
            f"take fewer workers{lora}{simulated} or a "
            "smaller model"
        )
    if needed + (samples := 2 * max(1, steps) * experiment.sizes.window_bytes) > free:  # on the host and on the device
        raise ConfigError(
            f"optimizer.window={experiment.budget.window}: a worker reads the samples of a window at once, which needs "
            f"{in_words(samples)} of memory, and {in_words(free - needed)} are left; take a shorter window or a "
            "smaller batch_size"
        )
    if steps and step_flops(experiment) >= COSTLY:
        _require_activations(experiment, steps, free - needed, "memory")


def require_on_device(experiment: Experiment, needed: int, limit: int) -> None:
    """Raise ConfigError unless some arrays fit on a GPU, of which a process may use `limit` bytes."""
    if needed > limit:
        lora = "model.lora.rank=8, " if _could_use_lora(experiment.spec.inputs.model) else ""
        sharded = f"launcher.devices_per_worker={2 * experiment.sizes.devices}"
        sharded += " model.sharding=fsdp" if experiment.sizes.sharding == "none" else ""
        raise ConfigError(
            f"workers={experiment.workers}: with {experiment.problem.parameters:,} trained parameters "
            f"the run needs at least {in_words(needed)} of GPU memory, and a process has {in_words(limit)}; "
            f"take fewer workers, {lora}or "
            f"more GPUs, as with {sharded}"
        )


def fit_to_device(experiment: Experiment, needed: int, steps: int = 1) -> Experiment:
    """Return a run that recomputes activations if this process's GPU has no room for them; on a CPU the same run.

    Args:
        experiment: the run.
        needed: the bytes of its arrays on each GPU.
        steps: that may be under way at a time.

    Raises:
        ConfigError: the arrays do not fit, or the activations not even then.
    """
    limit = read_device_limit()
    if limit is None:
        return experiment
    require_on_device(experiment, needed, limit)
    if _has_room(experiment, (limit - MARGIN * needed) // steps):
        return experiment
    saving = experiment.with_problem(model=experiment.problem.model._replace(saves_memory=True))
    if experiment.sizes.devices == 1:  # `step_bytes` is of one device
        _require_activations(saving, 1, limit - needed, "GPU memory")
    return saving


def _has_room(experiment: Experiment, room: int) -> bool:
    """Return whether a step's activations fit into some bytes of each device; it is compiled only in a close case."""
    devices = experiment.sizes.devices
    passes = 1
    if experiment.sizes.stages > 1:  # each stage keeps the activations of all ticks
        passes = micro_batches(experiment.config) + devices - 1
    if MARGIN * passes * count_kept_bytes(experiment) // devices <= room:
        return True
    return devices == 1 and step_bytes(experiment) <= room


def _could_use_lora(model: Choice) -> bool:
    return model.name == "hf" and not model["lora"]["rank"]


def read_device_limit() -> int | None:
    """Return the bytes that this process may use on its first device; None on a CPU."""
    return (jax.local_devices()[0].memory_stats() or {}).get("bytes_limit")


def _require_activations(experiment: Experiment, steps: int, left: int, kind: str) -> None:
    inputs = experiment.spec.inputs
    if (activations := steps * step_bytes(experiment)) > left:
        key = "micro_batch_size" if inputs.micro_batch_size else "batch_size"
        raise ConfigError(
            f"{key}={inputs.pass_size}: gradients and activations need {in_words(activations)} of {kind}, and "
            f"{in_words(left)} are left; set a smaller micro_batch_size, or shorter samples"
        )
