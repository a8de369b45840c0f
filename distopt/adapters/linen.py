"""Make a task from a Flax linen module."""

from collections.abc import Mapping
from typing import Any, Literal

import flax.linen as nn
import jax
import jax.numpy as jnp
from flax.traverse_util import flatten_dict, unflatten_dict

from distopt.adapters import Each, accepted, averages, flags, keys, make_task
from distopt.adapters.frameworks import BuildModule
from distopt.adapters.jax_modules import JaxFramework, ModuleFunctions
from distopt.adapters.losses import UserLoss
from distopt.records import Kind, Metric
from distopt.rules import Params
from distopt.tasks import Key, ModelState, Task
from distopt.tasks.own_loss import fixed_key

Mode = bool | Literal["statistics"]
"""How a module is called: evaluation, training, or normalizing as in training without dropout."""
STATISTICS = "batch_stats"  # Flax's collection of running averages
SPECTRAL = ("/u", "/sigma")  # what `SpectralNorm` keeps there too, although it is learnt state


def linen_task(
    module: nn.Module,
    shape: tuple[int, ...],
    kind: Kind = "classes",
    *,
    loss: Each | None = None,
    metrics: Mapping[Metric, Each] | None = None,
    dtype: str = "float32",
) -> Task:
    """Make a task from a linen module, which is called as `module(x)` or `module(x, train=...)`.

    `training`, `is_training` and `deterministic` may stand for `train`.

    It may use the random stream `dropout`, and mutable collections such as `batch_stats`, which become the model state.
    With `train="statistics"` it normalizes as in training but drops nothing.

    Args:
        module: maps a batch to outputs.
        shape: the shape of one example.
        kind: the kind of data; `distopt.adapters.make_task` describes the outputs.
        loss: a loss to minimize instead of the kind's default.
        metrics: further metrics to measure beside `loss`.
        dtype: the type of the examples, unless they are tokens.
    """
    init, call, statistics = _make_functions(module, shape, kind, dtype)
    return make_task(init, call, shape, kind, loss, metrics, statistics)


class Linen(JaxFramework):
    """Flax linen."""

    def make_functions(self, build: BuildModule, shape: tuple[int, ...], dtype: str) -> ModuleFunctions:
        """See `JaxFramework`."""
        return _make_functions(build(None), shape, self.request.kind, dtype)


def _make_functions(module: nn.Module, shape: tuple[int, ...], kind: Kind, dtype: str) -> ModuleFunctions:
    def mode(train: Mode, loss: UserLoss | None) -> dict[str, Any]:
        if loss:
            return {"method": lambda bound, x: loss(bound, x, jnp, **flags(train), **keys(bound.make_rng()))}
        return accepted(type(module).__call__, **flags(train))

    def init(key: jax.Array, loss: UserLoss | None = None) -> tuple[Params, ModelState]:
        example: Any = jnp.zeros((1, *shape), jnp.int32 if kind == "tokens" else dtype)
        example = tuple(map(jnp.asarray, loss.example.batch)) if loss else example
        variables = dict(module.init(key, example, **mode(False, loss)))
        return variables.pop("params"), variables

    def call(
        params: Params, state: ModelState, x: Any, key: Key, loss: UserLoss | None = None
    ) -> tuple[Any, ModelState]:
        variables, train = {"params": params, **state}, key is not None
        rngs = {"dropout": key} if train else None
        if loss:  # a stream without a key of its own derives from `params`
            rngs = {"params": fixed_key(x) if key is None else key}
        if train and state:
            return module.apply(variables, x, **mode(True, loss), rngs=rngs, mutable=list(state))
        return module.apply(variables, x, **mode(train, loss), rngs=rngs), state

    def statistics(params: Params, state: ModelState, x: jax.Array, loss: UserLoss | None = None) -> ModelState:
        if STATISTICS not in state:
            return state

        stored = flatten_dict(state[STATISTICS])
        running = {path: leaf for path, leaf in stored.items() if not path[-1].endswith(SPECTRAL)}

        def after(start: Any) -> Any:
            variables = {"params": params, **state, STATISTICS: unflatten_dict(stored | start)}
            rngs = {"params" if loss else "dropout": jax.random.key(0)}  # for modules that drop in this mode too
            called = module.apply(variables, x, **mode("statistics", loss), rngs=rngs, mutable=list(state))
            changed = flatten_dict(called[1][STATISTICS])
            return {path: changed[path] for path in start}

        return {**state, STATISTICS: unflatten_dict(stored | averages(after, running))}

    return ModuleFunctions(init, call, statistics)
