"""Make a task from a Flax nnx module."""

from collections.abc import Callable, Mapping
from typing import Any

import jax
import jax.numpy as jnp
from flax import nnx

from distopt.adapters import Each, averages, flags, keys, make_task
from distopt.adapters.frameworks import BuildModule
from distopt.adapters.jax_modules import JaxFramework, ModuleFunctions
from distopt.adapters.losses import UserLoss
from distopt.records import Kind, Metric
from distopt.rules import Params
from distopt.system.signatures import read_signature
from distopt.tasks import Key, ModelState, Task
from distopt.tasks.own_loss import fixed_key
from distopt.trees import is_key


def nnx_task(
    make: Callable[[nnx.Rngs], nnx.Module],
    shape: tuple[int, ...],
    kind: Kind = "classes",
    *,
    loss: Each | None = None,
    metrics: Mapping[Metric, Each] | None = None,
) -> Task:
    """Make a task from a function that builds an nnx module, which is called as `module(x)`.

    Its `nnx.Param` are trained; `nnx.BatchStat`, other variables and plain arrays are the model state. Before a call
    `train()` or `eval()` sets the mode, and every random stream begins anew with a key of its own.

    Args:
        make: builds the module, which maps a batch to outputs.
        shape: the shape of one example.
        kind: the kind of data; `distopt.adapters.make_task` describes the outputs.
        loss: a loss to minimize instead of the kind's default.
        metrics: further metrics to measure beside `loss`.
    """
    init, call, statistics = _make_functions(make)
    return make_task(init, call, shape, kind, loss, metrics, statistics)


class Nnx(JaxFramework):
    """Flax NNX."""

    def make_functions(self, build: BuildModule, shape: tuple[int, ...], dtype: str) -> ModuleFunctions:
        """See `JaxFramework`."""
        return _make_functions(lambda rngs: nnx.clone(build(rngs)))


def _make_functions(make: Callable[[nnx.Rngs], nnx.Module]) -> ModuleFunctions:
    module = nnx.eval_shape(lambda: make(nnx.Rngs(0)))
    graph, *abstract, streams, _ = _split(module)

    def build(params: Params, state: ModelState, key: Key) -> nnx.Module:
        """Build the module with these values."""
        parts = [jax.tree.map(lambda leaf: leaf, part) for part in abstract]
        for part, values in zip(parts, (params, state.get("averages", {}), state.get("others", {})), strict=True):
            nnx.replace_by_pure_dict(part, values)
        return nnx.merge(graph, *parts, _begin(streams, jax.random.key(0) if key is None else key))

    def init(key: jax.Array, loss: UserLoss | None = None) -> tuple[Params, ModelState]:
        return _values(make(nnx.Rngs(key)))

    def call(
        params: Params, state: ModelState, x: Any, key: Key, loss: UserLoss | None = None
    ) -> tuple[Any, ModelState]:
        drawing = fixed_key(x) if key is None and loss else key
        module = build(params, state, drawing)
        module.eval() if key is None else module.train()
        return _called(module, x, drawing, loss, train=key is not None), _values(module)[1]

    def statistics(params: Params, state: ModelState, x: jax.Array, loss: UserLoss | None = None) -> ModelState:
        def after(start: Any) -> Any:
            module = build(params, state | {"averages": start}, None)
            module.set_attributes(deterministic=True, use_running_average=False, raise_if_not_found=False)
            _called(module, x, None, loss, train=True)
            return _values(module)[1]["averages"]

        return state | {"averages": averages(after, state["averages"])}

    averaged = jax.tree.leaves(abstract[1])
    return ModuleFunctions(init, call, statistics if averaged else None)


def _called(module: nnx.Module, x: Any, key: Key, loss: UserLoss | None, *, train: bool) -> Any:
    """Call a module with its mode if it asks for it, and with random streams if it cannot do without."""
    offered = flags(train) | {"rngs": nnx.Rngs(jax.random.key(0) if key is None else key)}
    if loss:
        return loss(module, x, jnp, **offered, **keys(offered["rngs"]()))
    parameters = read_signature(module).parameters.values()
    needed = [each.name for each in parameters if each.name != "rngs" or each.default is each.empty]
    return module(x, **{name: offered[name] for name in needed if name in offered})


def _split(module: nnx.Module) -> tuple[Any, ...]:
    """Return the structure of a module, its parameters, running averages, other variables, random streams, the rest."""
    spectral = [path for path, node in nnx.iter_graph(module) if isinstance(node, nnx.SpectralNorm)]

    def is_average(path: tuple[Any, ...], variable: Any) -> bool:
        """`SpectralNorm` keeps learnt state in the type of running averages."""
        return isinstance(variable, nnx.BatchStat) and (path[:-2] not in spectral or path[-2] != "batch_stats")

    graph, params, averaged, streams, sown, others = nnx.split(
        module, nnx.Param, is_average, nnx.RngState, nnx.Intermediate, ...
    )
    return graph, params, averaged, others, streams, sown


def _values(module: nnx.Module) -> tuple[Params, ModelState]:
    """Return the parameters and the model state of a module as dicts of arrays."""
    _, params, averaged, others, *_ = _split(module)
    state = {"averages": nnx.to_pure_dict(averaged), "others": nnx.to_pure_dict(others)}
    return nnx.to_pure_dict(params), {name: values for name, values in state.items() if values}


def _begin(streams: Any, key: jax.Array) -> Any:
    """Return random streams at their beginning, each with a key of its own."""
    leaves, structure = jax.tree.flatten(streams)
    begun = [
        jax.random.split(jax.random.fold_in(key, i), leaf.shape) if is_key(leaf) else jnp.zeros_like(leaf)
        for i, leaf in enumerate(leaves)
    ]
    return jax.tree.unflatten(structure, begun)
