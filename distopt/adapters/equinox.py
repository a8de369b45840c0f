"""Make a task from an Equinox module; needs the package `equinox`."""

from collections.abc import Callable, Mapping
from functools import partial
from typing import Any

import equinox as eqx
import jax
import jax.numpy as jnp

from distopt.adapters import Each, accepted, averages, flags, keys, make_task
from distopt.adapters.frameworks import BuildModule
from distopt.adapters.jax_modules import JaxFramework, ModuleFunctions
from distopt.adapters.losses import NoLossError, UserLoss
from distopt.records import Kind, Metric
from distopt.rules import Params
from distopt.tasks import Key, ModelState, Task
from distopt.tasks.own_loss import fixed_key
from distopt.trees import name_of

AXIS = "batch"
STATEFUL_LOSS = "write `loss(model, batch, state)`, and return `loss, state`"


def equinox_task(
    make: Callable[[jax.Array], Any],
    shape: tuple[int, ...],
    kind: Kind = "classes",
    *,
    loss: Each | None = None,
    metrics: Mapping[Metric, Each] | None = None,
) -> Task:
    """Make a task from a function that builds an Equinox module, which is called with one example.

    It is called as `module(x)`, and gets what it has parameters for of `key`, None when it is evaluated, and `state`;
    with a state it returns outputs and the new state. The axis of the batch has the name `batch`. All floating-point
    arrays are trained, by the names of their attributes.

    Args:
        make: builds the module from a key.
        shape: the shape of one example.
        kind: the kind of data; `distopt.adapters.make_task` describes the outputs, which have no batch axis here.
        loss: a loss to minimize instead of the kind's default.
        metrics: further metrics to measure beside `loss`.
    """
    init, call, statistics = _make_functions(make)
    return make_task(init, call, shape, kind, loss, metrics, statistics)


class Equinox(JaxFramework):
    """Equinox."""

    def make_functions(self, build: BuildModule, shape: tuple[int, ...], dtype: str) -> ModuleFunctions:
        """See `JaxFramework`."""
        return _make_functions(build)


def _make_functions(make: Callable[[jax.Array], Any]) -> ModuleFunctions:
    build = eqx.nn.make_with_state(make)
    model, state = build(jax.random.key(0))
    trained, fixed = eqx.partition(model, eqx.is_inexact_array)
    structure, names, markers = jax.tree.structure(trained), tuple(_named(trained)), tuple(_kept(state))
    norms = [node for node in jax.tree.leaves(model, is_leaf=_is_norm) if _is_norm(node)]
    running = {index.marker for norm in norms for index in (norm.ema_state_index, norm.batch_state_index) if index}
    counting = [norm for norm in norms if norm.batch_counter]

    def init(key: jax.Array, loss: UserLoss | None = None) -> tuple[Params, ModelState]:
        model, state = build(key)
        return _named(eqx.filter(model, eqx.is_inexact_array)), _kept(state)

    def run(
        params: Params, state: ModelState, x: Any, key: Key, mode: Callable[[Any], Any], loss: Any
    ) -> tuple[Any, Any]:
        """Call the module, in a mode, with every example of a batch."""
        model = mode(eqx.combine(jax.tree.unflatten(structure, [params[name] for name in names]), fixed))
        values = eqx.nn.State.tree_unflatten(markers, [state[marker] for marker in markers])
        if loss:
            return _call_loss(loss, model, values, x, key)
        each = None if key is None else jax.random.split(key, len(jax.tree.leaves(x)[0]))

        def one(x: jax.Array, state: Any, key: Key) -> tuple[Any, Any]:
            given = accepted(model, state=state, key=key)
            return model(x, **given) if "state" in given else (model(x, **given), state)

        over = jax.vmap(one, in_axes=(0, None, 0), out_axes=(0, None), axis_name=AXIS)
        outputs, after = over(x, values, each)
        return outputs, _kept(after)

    def call(
        params: Params, state: ModelState, x: Any, key: Key, loss: UserLoss | None = None
    ) -> tuple[Any, ModelState]:
        if key is None:  # with a count of 0 Equinox takes averages as they are
            state = state | {norm.batch_counter.marker: jnp.zeros((), int) for norm in counting}
        outputs, after = run(params, state, x, key, lambda model: eqx.nn.inference_mode(model, key is None), loss)
        for norm in counting:  # without a share of their initial values: of such averages workers can take the mean
            marker, count = norm.batch_state_index.marker, after[norm.batch_counter.marker]
            share = 1 - norm.momentum ** jnp.maximum(count, 1)
            after[marker] = jax.tree.map(lambda a, b, share=share: a + (b - a) / share, state[marker], after[marker])
        return outputs, after

    def statistics(params: Params, state: ModelState, x: jax.Array, loss: UserLoss | None = None) -> ModelState:
        def after(start: Any) -> Any:
            changed = run(params, state | start, x, None, _normalizing, loss)[1]
            return {marker: changed[marker] for marker in start}

        return state | averages(after, {marker: state[marker] for marker in running})

    return ModuleFunctions(init, call, statistics if running else None)


def _call_loss(loss: UserLoss, model: Any, state: eqx.nn.State, x: Any, key: Key) -> tuple[Any, ModelState]:
    """Return the outputs of the user's loss for a batch, and the new state."""
    before = _kept(state)
    if before and not accepted(loss.function or model, state=None):
        raise NoLossError(f"it has an eqx.nn.State, which its loss does not take; {STATEFUL_LOSS}")
    offered = flags(key is not None) | keys(fixed_key(x) if key is None else key) | {"state": state}
    returned = loss.call(model, x, jnp, partial(_over_samples, model, len(x[0])), **offered)
    value, after = _split_state(returned.value)
    if before and after is None:
        raise NoLossError(f"its loss does not return the new eqx.nn.State; {STATEFUL_LOSS}")
    return loss.stack(returned._replace(value=value), jnp), before if after is None else _kept(after)


def _over_samples(model: Any, size: int, /, *fields: Any, **named: Any) -> Any:
    """Call a module with each sample of a batch; of the single numbers that it returns, return the means."""
    shared = {name: named.pop(name) for name in {*flags(True), "state"} & named.keys()}
    named = {name: jax.random.split(it, size) if name in keys(it) else it for name, it in named.items()}

    def call_one(*fields: Any, **named: Any) -> tuple[Any, eqx.nn.State | None]:
        return _split_state(model(*fields, **named, **shared))

    outputs, state = jax.vmap(call_one, out_axes=(0, None), axis_name=AXIS)(*fields, **named)
    outputs = jax.tree.map(lambda leaf: leaf.mean() if leaf.ndim == 1 else leaf, outputs)
    return outputs if state is None else (outputs, state)


def _split_state(returned: Any) -> tuple[Any, eqx.nn.State | None]:
    """Return what a loss has returned without its state, and that state: of `loss, state` or `loss, (aux, state)`."""
    if type(returned) is not tuple:
        return returned, None
    parts = [part for outer in returned for part in (outer if type(outer) is tuple else [outer])]
    states = [part for part in parts if isinstance(part, eqx.nn.State)]
    return (tuple(part for part in parts if part is not states[0]), states[0]) if states else (returned, None)


def _named(tree: Any) -> dict[str, jax.Array]:
    """Return the leaves of a module by the names of their attributes, e.g. `layers/0/weight`, in its order."""
    leaves = jax.tree.leaves_with_path(tree)
    return {name_of(path): leaf for path, leaf in leaves}


def _kept(state: eqx.nn.State) -> ModelState:
    """Return the state of a module by the names of its parts."""
    values, markers = state.tree_flatten()
    return dict(zip(markers, values, strict=True))


def _is_norm(node: Any) -> bool:
    return isinstance(node, eqx.nn.BatchNorm)


def _normalizing(model: Any) -> Any:
    """Return a module that normalizes as in training, and is otherwise as in evaluation."""
    model = eqx.nn.inference_mode(model)

    def inside(model: Any) -> list[Any]:
        return [node.inference for node in jax.tree.leaves(model, is_leaf=_is_norm) if _is_norm(node)]

    return eqx.tree_at(inside, model, replace_fn=lambda _: False)
