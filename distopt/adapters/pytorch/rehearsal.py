"""Takes steps that a run reaches only later, to learn what a module then changes.

A run's programs have fixed shapes, so they need room for each change from the start. A rehearsal only finds that room.
Whatever it misses, the `Guard` reports at the step where it happens.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from types import FunctionType
from typing import Any

import jax
import numpy as np
import torch

from distopt.adapters.pytorch import eager, user_code
from distopt.adapters.pytorch.modules import Wrapped
from distopt.adapters.pytorch.observer import Observer
from distopt.adapters.pytorch.survey import Survey
from distopt.adapters.pytorch.variables import is_variable, list_variables
from distopt.tasks.converted import Arrays

STEPS = 3  # around each milestone: a counter may advance before or after it is compared
MILESTONES = 48  # at most; the largest ones, since a period of steps also divides most others
LATEST = 10**7
GROWTH = 16  # of all weights, so that a constraint on them binds


@dataclass
class Observed:
    """What passes in training mode have done, by name."""

    written: set[str] = field(default_factory=set)  # tensors, even if their values are the same as before
    assigned: set[str] = field(default_factory=set)  # likewise any variables
    toggled: set[str] = field(default_factory=set)  # parameters whose `requires_grad` has changed
    built: set[str] = field(default_factory=set)  # new parameters, or their layers
    idle: set[str] = field(default_factory=set)  # parameters that some pass has not used
    late: dict[str, np.dtype] = field(default_factory=dict)  # what changes at some count of steps, with its type then

    def note(self, observer: Observer) -> None:
        """Add what an observer has seen of a pass."""
        changes = observer.find_changes()
        self.written.update(changes.written)
        self.assigned.update(changes.assigned)
        self.toggled.update(changes.toggled)
        self.built.update(changes.built)

    def note_gradients(self, wrapped: Wrapped, outputs: torch.Tensor) -> None:
        """Add the parameters to which the outputs of a pass give no gradient."""
        used = {id(leaf) for leaf in eager.collect_leaves(outputs)}
        self.idle.update(name for name, parameter in wrapped.module.named_parameters() if id(parameter) not in used)


class Rehearsal:
    """Further steps of a module, which is built only if there are any.

    Args:
        build: returns the module.
        functions: the user's code.
        call: from a module, a batch and the number of a step to its outputs in training mode; may raise ValueError.
        initial: the module's variables.
        observed: is extended.
    """

    def __init__(
        self,
        build: Callable[[], Wrapped],
        functions: Sequence[FunctionType],
        call: Callable[[Wrapped, Any, int], torch.Tensor],
        initial: Arrays,
        observed: Observed,
    ) -> None:
        self._build, self._functions, self._call = build, functions, call
        self._initial, self._observed = initial, observed
        self._steps = 0

    def run(self, x: Any, counters: Sequence[str], *, may_branch: bool) -> None:
        """Observe steps on single samples, at the counts that the module's code names, and with grown weights.

        Args:
            x: a batch.
            counters: the names of the single numbers that the first steps have changed.
            may_branch: whether a batch may leave out layers, as a mixture of experts does.
        """
        may_constrain = bool({"data", "no_grad"} & {*user_code.list_names(*self._functions)})
        if not (counters or may_constrain or may_branch):
            return
        self._wrapped = wrapped = self._build()
        self._variables, self._observer = list_variables(wrapped.module), Observer(wrapped.module)
        trained = {name for name, parameter in wrapped.module.named_parameters() if parameter.requires_grad}
        for milestone in _list_milestones(wrapped, self._functions) if counters else ():
            for name in counters:
                self._variables[name].write(np.full_like(self._initial[name], milestone - 1))
            for _ in range(STEPS):
                self._take_step(x)
                self._note_values(self._initial.keys() - trained)
        if may_branch:
            self._take_step(jax.tree.map(lambda field: field[:1], x))
        if may_constrain:
            for name in trained & self._initial.keys():
                self._variables[name].write(GROWTH * self._initial[name])
            self._take_step(x)

    def _take_step(self, x: Any) -> None:
        self._steps += 1
        self._observer.mark()
        with suppress(ValueError), Survey(self._wrapped.module) as survey:  # it may reject a step that no run takes
            self._observed.note_gradients(self._wrapped, self._call(self._wrapped, x, self._steps))
        self._observed.note(self._observer)
        self._observed.written.update(survey.written)

    def _note_values(self, names: set[str]) -> None:
        """Note those of some variables that steps have changed, unless they have taken another shape."""
        observed = self._observed
        for name in (observed.written | observed.assigned) & names:
            variable = self._variables[name]
            if is_variable(variable.value) and np.shape(variable.value) == self._initial[name].shape:
                after = variable.read()
                if name in observed.written or not np.array_equal(after, self._initial[name]):
                    observed.late[name] = after.dtype


def _list_milestones(wrapped: Wrapped, functions: Sequence[FunctionType]) -> list[int]:
    """Return the whole numbers among the literals of the user's code, and in the variables that it names."""
    constants = user_code.list_constants(*functions)
    names = {*user_code.list_names(*functions), *(constant for constant in constants if isinstance(constant, str))}
    spaces: list[Mapping[str, Any]] = [function.__globals__ for function in functions]
    for layer in wrapped.module.modules():
        spaces += [vars(layer), layer._buffers, vars(type(layer))]
    numbers = set(_walk_numbers([*constants, *spaces], names, depth=4))
    return sorted(number for number in numbers if STEPS < number <= LATEST)[-MILESTONES:]


def _walk_numbers(value: Any, names: set[str], depth: int) -> Iterator[int]:
    """Yield the whole numbers in a value: in its items, and in those of its keys and attributes that are named."""
    if isinstance(value, torch.Tensor):
        value = value.item() if is_variable(value) and value.numel() == 1 else None
    if isinstance(value, int | float | np.integer):
        if -LATEST <= value <= LATEST and value % 1 == 0:
            yield int(value)
    elif depth and isinstance(value, list | tuple | set | frozenset):
        for item in value:
            yield from _walk_numbers(item, names, depth - 1)
    elif depth and not callable(value):
        space = value if isinstance(value, Mapping) else getattr(value, "__dict__", {})
        for name in names & space.keys():
            yield from _walk_numbers(space[name], names, depth - 1)
