"""The numbers of a configuration that compiled programs take as arguments.

Runs that differ only in them share programs, and can train together. They are settings of local method, optimizer and
what goes around its rules, with which rules only compute, as with η in θ − η g. A setting that decides what is
computed, as in `if momentum:`, is a constant of the program.

Nobody declares which is which: the rules are traced with an argument in the place of each setting, and where that fails
the setting stays a constant.
"""

from collections.abc import Hashable, Sequence
from dataclasses import replace
from typing import Any, NamedTuple

import jax
import jax.numpy as jnp
import optax

from distopt.optimizers.schedules import Clock
from distopt.rules.layout import Parameter
from distopt.training.pipeline import debugging
from distopt.training.pipeline.assembly import Source
from distopt.training.pipeline.factories import anew
from distopt.training.pipeline.stages import build_rules
from distopt.training.pipeline.trial import exchange, trial_gradient

LAYERS, WIDTH = 3, 4  # of the parameters with which rules are traced


class Numbers(NamedTuple):
    """What programs take of a configuration."""

    names: tuple[str, ...]  # of the settings, such as `local.learning_rate`
    values: jax.Array  # float32, shape (K,), weakly typed as Python's numbers are


def of(source: Source | None, names: tuple[str, ...] | None = None) -> Numbers:
    """Return the numbers of a configuration, or those with these names; none where nothing is known of the rules."""
    if source is None:
        return Numbers((), _vector(()))
    given = source.recipe.numbers
    names = taken(source) if names is None else names
    return Numbers(names, _vector(tuple(given[name] for name in names)))


_found: dict[Hashable, tuple[str, ...]] = {}


def taken(source: Source) -> tuple[str, ...]:
    """Return the names of the settings that programs take as arguments."""
    if debugging.is_on(source.recipe):
        return ()
    given = source.recipe.numbers
    names = tuple(given)
    key = source.key(names), tuple(map(bool, given.values()))  # at 0 the rules may lack a part
    if key not in _found:
        _found[key] = _fit(source, names)
    return _found[key]


def _fit(source: Source, names: tuple[str, ...]) -> tuple[str, ...]:
    """Return those of the settings that can be arguments; a rule that looks at two of them looks at each."""
    if _computes(source, names):
        return names
    half = len(names) // 2
    return (*_fit(source, names[:half]), *_fit(source, names[half:])) if half else ()


def _computes(source: Source, names: Sequence[str]) -> bool:
    """Return whether these settings can be arguments; one that is 0 cannot if the rules then leave out a part."""
    try:
        parts = _trace_parts(source, names)
        return all(map(source.recipe.numbers.get, names)) or parts == _trace_parts(source, ())
    except Exception:  # whatever a rule that looks at a number raises
        return False


def _trace_parts(source: Source, names: Sequence[str]) -> Hashable:
    """Trace rules and local method with arguments for these settings; return the structure of rules and states."""

    def trial(values: jax.Array) -> Any:
        method, rules, schedule = build_rules(source.with_numbers(names, values), anew)
        params: Any
        params = {f"Dense_{i}": {"kernel": jnp.ones((WIDTH, WIDTH)), "bias": jnp.ones(WIDTH)} for i in range(LAYERS)}
        if parameters := source.layout.parameters:
            params = {each.name: jnp.ones((WIDTH,) * len(each.axes)) for each in _pick_examples(parameters)}
        factor = {} if schedule is None else {"factor": schedule.factor(Clock(*jnp.ones(3)))}
        correct = rules.worker.steps.correct
        method = optax.with_extra_args_support(method)
        _, gradient = trial_gradient(rules, params, method.init(params))
        gradient = correct(gradient, params, params, rules.worker.init(params)) if correct else gradient
        moved = method.update(gradient, method.init(params), params, **factor)
        exchanged = exchange(rules, params, source.recipe.clients.count_workers(rules))
        return exchanged, moved, jax.tree.map(lambda _: (), rules)

    return jax.tree.structure(jax.eval_shape(trial, jax.ShapeDtypeStruct((len(names),), jnp.float32, weak_type=True)))


def _pick_examples(parameters: Sequence[Parameter]) -> list[Parameter]:
    """Return one parameter of each role and arrangement of axes, since a rule may branch on these."""
    return list({replace(parameter, name=""): parameter for parameter in parameters}.values())


@jax.jit
def joined(values: tuple[Any, ...]) -> jax.Array:
    """Return numbers, or the numbers of several runs, along a new leading axis.

    Python's numbers have a weak type, which the array keeps: it does not change the type of what it multiplies.
    """
    return jax.lax.concatenate([jax.lax.broadcast(value, (1,)) for value in values], 0)


def _vector(values: tuple[float, ...]) -> jax.Array:
    return joined(values) if values else jnp.zeros(0)
