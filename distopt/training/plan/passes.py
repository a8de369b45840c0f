"""What the forward pass of a training step takes on this process's devices. It is traced, and nothing is compiled."""

from collections.abc import Callable
from typing import Any

import jax

from distopt.tasks import attention, tracing
from distopt.tasks.rewriting import contains
from distopt.training.plan.experiment import Experiment
from distopt.training.plan.program_cache import shared
from distopt.training.plan.teacher import batch_shapes
from distopt.trees import tree_bytes


def count_kept_bytes(experiment: Experiment) -> int:
    """Return what the forward pass of one micro-batch keeps for the backward pass; the compiler mostly needs less."""

    def count() -> tuple[int]:
        loss, like = _describe_loss(experiment)
        with tracing.trace_for_devices(), tracing.save_memory(experiment.problem.model.saves_memory):
            pull_back = jax.eval_shape(lambda params, *rest: jax.vjp(lambda at: loss(at, *rest), params)[1], *like)
        return (tree_bytes(pull_back),)

    return int(_share(experiment, "kept bytes", count)[0])


def describe_passes(experiment: Experiment) -> dict[str, Any]:
    """Return what `run.json` says of how this process computes gradients."""
    return {
        "attention_kernel": _name_attention_kernel(experiment),
        "saves_memory": experiment.problem.model.saves_memory,
    }


def _name_attention_kernel(experiment: Experiment) -> str | None:
    """Return the kernel of attention in training, or both joined by `+`; None if the model does not call `attend`."""
    if experiment.problem.model.backend.observed:
        return None

    def find_kernels() -> tuple[str]:
        loss, like = _describe_loss(experiment)
        with tracing.trace_for_devices():
            jaxpr = jax.make_jaxpr(loss)(*like).jaxpr
        return ("+".join(kernel for kernel, scope in attention.SCOPES.items() if _has_scope(jaxpr, scope)),)

    return _share(experiment, "attention", find_kernels)[0] or None


def _has_scope(jaxpr: Any, scope: str) -> bool:
    return contains(jaxpr, lambda equation: scope in str(equation.source_info.name_stack))


def _describe_loss(experiment: Experiment) -> tuple[Callable[..., jax.Array], tuple[Any, ...]]:
    """Return the loss of one micro-batch as a function, and the shapes of its arguments, the parameters first."""
    task = experiment.problem.model
    frozen = {} if task.backend.observed else dict(task.backend.frozen)
    batch = batch_shapes(experiment.problem.dataset, experiment.spec.inputs.pass_size)
    key = jax.eval_shape(lambda: jax.random.key(0))

    def compute_loss(params: Any, state: Any, frozen: Any, batch: Any, key: jax.Array) -> jax.Array:
        return task.holding(frozen).loss(params, state, batch, key)[0]

    return compute_loss, (*task.initial, frozen, batch, key)


def _share(experiment: Experiment, name: str, make: Callable[[], tuple[Any]]) -> Any:
    purpose = f"{name} of {experiment.spec.inputs.pass_size} samples on {jax.default_backend()}"
    return shared(experiment, purpose, make, on=experiment.problem.model)
