"""Models that return probabilities, or one output for two classes. Losses and predictions take a logit per class.

A regression model predicts standardized targets only if it ends in a linear layer, which reaches any value.

The last activation is found by tracing, which computes nothing and gives the same answer in every process. For
probabilities that are made in another way, a probe sets `adapter.found_probabilities`.
"""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, NamedTuple

import jax
import jax.numpy as jnp

from distopt.adapters.frameworks import ModelRequest
from distopt.errors import ConfigError
from distopt.rules import Params
from distopt.tasks import Batch, Key, ModelState, Task, classes, labels, numbers, tokens
from distopt.tasks.backend import UNBOUNDED
from distopt.tasks.classes import FLOOR
from distopt.tasks.module_call import UNRESOLVED
from distopt.tasks.returned_loss import RETURNED_LOSS
from distopt.tasks.target_units import UNITS

#: the standard measures, which take an output for each class, and what they minimize
LOSSES: dict[Callable[..., Any], str] = {
    classes.measure: "cross-entropy",
    labels.measure: "binary cross-entropy",
    numbers.measure: "squared error of the standardized target",
    tokens.measure: "cross-entropy of the next token",
}
POSITIVE_CLASS = "positive class"  # the note of a model with one output for two classes
INVERSES: dict[str, Callable[[jax.Array], jax.Array]] = {
    "softmax": lambda p: jnp.log(jnp.maximum(p, FLOOR)),
    "sigmoid": lambda p: jnp.log(jnp.maximum(p, FLOOR)) - jnp.log(jnp.maximum(1 - p, FLOOR)),
}
#: primitives that only rearrange their first operand
REARRANGING = {"broadcast_in_dim", "convert_element_type", "copy", "reshape", "squeeze", "transpose"}
REARRANGING |= {"dynamic_slice", "gather", "slice"}
#: primitives whose result can take any value if an operand can
LINEAR = {"add", "conv_general_dilated", "dot_general", "neg", "reduce_sum", "sub"}
#: what a primitive makes of such operands
RESULTS: dict[tuple[str, ...], str] = {("reduce_sum", "exp"): "sum", ("div", "exp", "sum"): "softmax"}


class OutputTrace(NamedTuple):
    """What a model returns in one mode."""

    shape: Sequence[int] = ()  # empty if it is unknown
    activation: str = ""  # `softmax` or `sigmoid` if that is its last operation, `UNBOUNDED`, or empty


def as_logits(task: Task, name: str, request: ModelRequest) -> Task:
    """Return a task with a logit for each class, given `adapter.outputs`; one with its own loss stays as it is."""
    if task.measure not in LOSSES:
        return task
    task = task.noting(loss=LOSSES[task.measure])
    in_eval, in_training = _trace_outputs(task, request, training=False), _trace_outputs(task, request, training=True)
    if task.measure is numbers.measure:
        is_standardized = request.adapter.call.is_standardized
        if is_standardized is None:
            is_standardized = in_eval.activation == UNBOUNDED and task.auxiliary != RETURNED_LOSS
        task = task.with_call((task.call or UNRESOLVED)._replace(is_standardized=is_standardized))
        return task if is_standardized else task.noting(**{UNITS: "the target's own"})

    traces = {False: in_eval, True: in_training}  # by whether it trains
    activations = {mode: trace.activation if trace.activation in INVERSES else "" for mode, trace in traces.items()}
    if request.adapter.outputs != "auto" or request.adapter.found_probabilities:
        activations = dict.fromkeys(activations, "" if request.adapter.outputs == "logits" else "softmax")

    task = task.noting(outputs="probabilities" if activations[False] else "logits")
    has_single_output = request.is_binary and bool(in_eval.shape) and tuple(in_eval.shape[1:]) in ((), (1,))
    if has_single_output:
        if in_training.activation == "softmax":
            raise ConfigError(f"model={name}: its one output ends in a softmax; use a sigmoid, or return the logit")
        task = task.noting(loss=LOSSES[labels.measure], **{POSITIVE_CLASS: "1"})
    elif not any(activations.values()):
        return task

    def forward(params: Params, state: ModelState, batch: Batch, key: Key) -> tuple[jax.Array, ModelState]:
        outputs, state = task.forward(params, state, batch, key)
        activation = activations[key is not None]
        if has_single_output:
            return _expand_single_output(outputs, is_probability=bool(activation)), state
        if activation:
            outputs = INVERSES["sigmoid" if task.measure is labels.measure else activation](outputs.astype(jnp.float32))
        return outputs, state

    show = partial(tokens.write, forward, request.shape[0]) if task.show and request.kind == "tokens" else task.show
    return task._replace(forward=forward, show=show)


def _expand_single_output(outputs: jax.Array, *, is_probability: bool) -> jax.Array:
    """Return two logits whose cross-entropy is the binary cross-entropy of one output, that of class 1."""
    positive = outputs.reshape(-1).astype(jnp.float32)
    if is_probability:
        return INVERSES["softmax"](jnp.stack([1 - positive, positive], axis=-1))
    return jnp.stack([jnp.zeros_like(positive), positive], axis=-1)


def _describe_inputs(request: ModelRequest) -> Any:
    """Return the shape of the first part of a batch."""
    if request.sparse:
        return jax.ShapeDtypeStruct((2, 1), jnp.int32), jax.ShapeDtypeStruct((2, 1), jnp.float32)
    if request.kind == "tokens":
        return jax.ShapeDtypeStruct((2, request.shape[0] + 1), jnp.int32)
    return jax.ShapeDtypeStruct((2, *request.shape), jnp.float32)


def _trace_outputs(task: Task, request: ModelRequest, *, training: bool) -> OutputTrace:
    if eager := task.backend.observed:
        return OutputTrace(eager.output_shape, eager.train_activation if training else eager.eval_activation)

    def outputs(frozen: Any, params: Params, state: ModelState, x: Any) -> Any:
        return task.holding(frozen).forward(params, state, (x, None), jax.random.key(0) if training else None)[0]

    frozen = dict(task.backend.frozen)
    try:
        traced = jax.make_jaxpr(outputs)(frozen, *task.initial, _describe_inputs(request))
        given = [""] * len(frozen) + [UNBOUNDED] * len(jax.tree.leaves(task.initial[0]))
        (origin,) = _origins(traced.jaxpr, given + [""] * (len(traced.jaxpr.invars) - len(given)))
    except Exception:  # `training.checks.shape_check` reports a model that cannot be traced with a real batch
        return OutputTrace()
    return OutputTrace(traced.out_avals[0].shape, origin if origin in (*INVERSES, UNBOUNDED) else "")


def _is_scaling(equation: Any) -> bool:
    return equation.primitive.name in ("mul", "div") and any(not operand.aval.shape for operand in equation.invars)


def _origins(jaxpr: Any, given: Sequence[str]) -> list[str]:
    """Return of each result whether it is an `exp`, a `sum` of those, a `softmax`, a `sigmoid` or `UNBOUNDED`."""
    known = dict(zip(map(id, jaxpr.invars), given, strict=True))
    for equation in jaxpr.eqns:
        name, operands = equation.primitive.name, [known.get(id(each), "") for each in equation.invars]
        if inner := equation.params.get("jaxpr") or equation.params.get("call_jaxpr"):
            found = _origins(getattr(inner, "jaxpr", inner), operands)
        elif name in REARRANGING:
            found = operands[:1]
        elif UNBOUNDED in operands and (name in LINEAR or _is_scaling(equation)):
            found = [UNBOUNDED]
        else:
            found = [{"exp": "exp", "logistic": "sigmoid"}.get(name) or RESULTS.get((name, *operands), "")]
        known.update(zip(map(id, equation.outvars), found, strict=False))
    return [known.get(id(each), "") for each in jaxpr.outvars]
