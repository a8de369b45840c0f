"""Models that return probabilities. Losses, ensembles and predictions take logits, so the last activation is inverted.

It is found by tracing, which computes nothing and gives the same answer in every process.
"""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

import jax
import jax.numpy as jnp

from distopt.records import Kind
from distopt.rules import Params
from distopt.tasks import Batch, Key, ModelState, Task, classes, labels, numbers, tokens

#: the standard measures, which take an output for each class, and what they minimize
LOSSES: dict[Callable[..., Any], str] = {
    classes.measure: "cross-entropy",
    labels.measure: "binary cross-entropy",
    numbers.measure: "squared error of the standardized target",
    tokens.measure: "cross-entropy of the next token",
}
FLOOR = 1e-30  # of a probability, so that its logarithm has a finite gradient
INVERSES: dict[str, Callable[[jax.Array], jax.Array]] = {
    "softmax": lambda p: jnp.log(jnp.maximum(p, FLOOR)),
    "sigmoid": lambda p: jnp.log(jnp.maximum(p, FLOOR)) - jnp.log(jnp.maximum(1 - p, FLOOR)),
}
#: primitives that only rearrange their first operand
REARRANGING = {"broadcast_in_dim", "convert_element_type", "copy", "reshape", "squeeze", "transpose"}
REARRANGING |= {"dynamic_slice", "gather", "slice"}
#: what a primitive makes of such operands
RESULTS: dict[tuple[str, ...], str] = {("reduce_sum", "exp"): "sum", ("div", "exp", "sum"): "softmax"}


def as_logits(task: Task, setting: str, shape: tuple[int, ...], kind: Kind, sparse: bool = False) -> Task:
    """Return a task whose outputs are logits, given `adapter.outputs`; one with a loss of its own stays as it is."""
    if task.measure not in LOSSES:
        return task
    task, x = task.noting(loss=LOSSES[task.measure]), _inputs(shape, kind, sparse)
    ends = {training: _ending(task, x, training) if setting == "auto" else "" for training in (False, True)}
    if task.measure is numbers.measure:
        bounded = f"the model ends in a {ends[False]}, and cannot reach targets standardized to mean 0; remove it"
        return task.noting(*[f"dataset.kind=numbers: {bounded}"] * bool(ends[False]))
    if setting == "probabilities":
        ends = dict.fromkeys(ends, "softmax")
    if not any(ends.values()):
        return task.noting(outputs="logits")

    def forward(params: Params, state: ModelState, batch: Batch, key: Key) -> tuple[jax.Array, ModelState]:
        outputs, state = task.forward(params, state, batch, key)
        if end := ends[key is not None]:
            outputs = INVERSES["sigmoid" if task.measure is labels.measure else end](outputs.astype(jnp.float32))
        return outputs, state

    writes = task.show and kind == "tokens"
    found = task._replace(forward=forward, show=partial(tokens.write, forward, shape[0]) if writes else task.show)
    return found.noting(outputs="probabilities" if ends[False] else "logits")


def _inputs(shape: tuple[int, ...], kind: Kind, sparse: bool) -> Any:
    """Return the shape of the first part of a batch."""
    if sparse:
        return jax.ShapeDtypeStruct((2, 1), jnp.int32), jax.ShapeDtypeStruct((2, 1), jnp.float32)
    if kind == "tokens":
        return jax.ShapeDtypeStruct((2, shape[0] + 1), jnp.int32)
    return jax.ShapeDtypeStruct((2, *shape), jnp.float32)


def _ending(task: Task, x: Any, training: bool) -> str:
    """Return `softmax` or `sigmoid` if that is a model's last operation in a mode, else nothing."""
    if task.eager:
        return str(task.eager["activations"][training])

    def outputs(frozen: Any, params: Params, state: ModelState, x: Any) -> Any:
        return task.holding(frozen).forward(params, state, (x, None), jax.random.key(0) if training else None)[0]

    try:
        jaxpr = jax.make_jaxpr(outputs)(dict(task.converted.frozen) if task.converted else {}, *task.initial, x).jaxpr
        (found,) = _origins(jaxpr, [""] * len(jaxpr.invars))
    except Exception:  # `training.checks.shape_check` reports a model that cannot be traced with a real batch
        return ""
    return found if found in INVERSES else ""


def _origins(jaxpr: Any, given: Sequence[str]) -> list[str]:
    """Return of each result whether it is an `exp`, a `sum` of those, a `softmax` or a `sigmoid`, given its inputs'."""
    known = dict(zip(map(id, jaxpr.invars), given, strict=True))
    for equation in jaxpr.eqns:
        name, operands = equation.primitive.name, [known.get(id(each), "") for each in equation.invars]
        if inner := equation.params.get("jaxpr") or equation.params.get("call_jaxpr"):
            found = _origins(getattr(inner, "jaxpr", inner), operands)
        elif name in REARRANGING:
            found = operands[:1]
        else:
            found = [{"exp": "exp", "logistic": "sigmoid"}.get(name) or RESULTS.get((name, *operands), "")]
        known.update(zip(map(id, equation.outvars), found, strict=False))
    return [known.get(id(each), "") for each in jaxpr.outvars]
