"""The task of a model that computes its own loss: its outputs are a vector of the loss and its metrics.

Each entry is one number for a whole batch. A `Term` says what it averages over, so that batches can be added up.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import Any

import jax
import jax.numpy as jnp

from distopt.records import ACCURACY, LOSS
from distopt.rules import Params
from distopt.tasks import Batch, Key, ModelState, Reduction, Sums, Task
from distopt.tasks.fields import Structure, of_batch
from distopt.tasks.metric_names import describe_metric
from distopt.tasks.terms import Term


def own_task(
    init: Callable[[jax.Array], tuple[Params, ModelState]],
    call: Callable[[Params, ModelState, Any, Key], tuple[Any, ModelState]],
    statistics: Callable[[Params, ModelState, Any], ModelState] | None,
    kind: str,
    structure: Structure,
    terms: Sequence[Term],
) -> Task:
    """Make the task of a model that is called with the fields of a batch; the first term is the loss."""
    dtypes = [jax.dtypes.canonicalize_dtype(each.dtype) for each in structure.fields]

    def fields(batch: Batch) -> tuple[jax.Array, ...]:
        pairs = zip(of_batch(batch, kind), dtypes, strict=True)
        return tuple(array if array.dtype == jnp.bfloat16 else jnp.asarray(array, dtype) for array, dtype in pairs)

    def forward(params: Params, state: ModelState, batch: Batch, key: Key) -> tuple[jax.Array, ModelState]:
        outputs, after = call(params, state, fields(batch), key)
        return outputs.reshape(-1), state if key is None else after

    def measure(outputs: jax.Array, batch: Batch) -> Sums:
        sums, given = {}, fields(batch)
        for i, term in enumerate(terms):
            weight = jax.lax.stop_gradient(jnp.float32(term.items.number(outputs, given)))
            sums[term.name] = jnp.where(weight == 0, 0, outputs[i] * (1 if term.summed else weight)), weight
        return sums

    metrics = sorted((describe_metric(term.name) for term in terms), key=lambda each: each != ACCURACY)
    return Task(
        init,
        forward,
        measure,
        tuple(metrics),
        finish,
        refresh=statistics and (lambda params, state, batch: statistics(params, state, fields(batch))),
        reduction=Reduction(terms[0].summed, terms[0].separable),
        rounded=tuple(i for i, each in enumerate(structure.fields) if each.dtype == "float32" and not each.is_target),
    )


def finish(sums: Mapping[str, tuple[Any, Any]], xp: Any) -> dict[str, Any]:
    """Return each sum over its weight. A window without items has the loss 0, since NaN would mean divergence."""
    found = {}
    for name, (total, weight) in sums.items():
        empty = 0 if xp is jnp and name == LOSS.name else xp.nan
        found[name] = xp.where(weight == 0, empty, total / xp.where(weight == 0, 1, weight))
    return found


def fixed_key(fields: Sequence[jax.Array]) -> jax.Array:
    """Return the key of a loss that draws noise in evaluation too, as a VAE's does: a function of the batch alone."""
    bits = jax.lax.bitcast_convert_type(jnp.asarray(fields[0], jnp.float32), jnp.uint32)
    return jax.random.fold_in(jax.random.key(0), jnp.sum(bits ^ (bits >> 16)))
