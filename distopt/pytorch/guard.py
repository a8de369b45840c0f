"""Stops a run at the step in which its module makes a change for which the run has no room."""

from collections import Counter
from collections.abc import Callable, Collection, Mapping
from typing import NamedTuple

import numpy as np
import torch

from distopt.errors import listed
from distopt.pytorch.converted import Inputs, Mode
from distopt.pytorch.observer import Changes
from distopt.pytorch.side_effects import another
from distopt.pytorch.variables import Variable, is_variable
from distopt.system.late_changes import CHANGED, FRACTION, IDLE, LEARNT, TOGGLED, LateChangeError
from distopt.tasks.backend import Arrays
from distopt.tasks.parameter_writes import name_write

FLAGS = "parameters:requires_grad"  # state with a truth value for each trained parameter, in alphabetical order
ROUNDING = 1e-4  # relative; numbers in attributes are carried with 32 bits
SPACING = 4  # a change that has had no effect is tested again after so many times as many steps
ALWAYS = "write to it in every step, as with `copy_(torch.where(...))`"
Replay = Callable[..., np.ndarray | None]
"""Takes pairs of a mode and inputs, and returns the outputs of the last call, or None if one fails."""


class LostChangeError(ValueError):
    """A step has changed something for which the run can have no room."""

    def __init__(self, cause: str, remedy: str) -> None:
        super().__init__(f"in a training step the module {cause}; {remedy}")


class Expectations(NamedTuple):
    """What trial steps have shown of a module, besides its state."""

    private: Collection[str] = ()  # the state that evaluations do not get, and that is no running statistic
    scratch: Collection[str] = ()  # tensors that steps overwrite, although they are no state
    has_idle: bool = False  # whether the inner optimizer is prepared for parameters without a gradient
    room: Collection[str] = ()  # the late changes that the run knows of


class Guard:
    """Judges what each training step has changed. A cache may change, so doubtful changes are tested by their effect.

    Args:
        variables: of the module.
        frozen: the values of the parameters and buffers that all workers share.
        expected: of the module.
        replay: calls the module, which starts as it was built, and keeps all changes between these calls.
    """

    def __init__(
        self, variables: Mapping[str, Variable], frozen: Arrays, expected: Expectations, replay: Replay
    ) -> None:
        self._variables, self._frozen, self._expected, self._replay = variables, frozen, expected, replay
        self._counts: Counter[str] = Counter()  # of the steps with each doubtful change
        self._shared = [name for name in frozen if variables[name].value.is_cpu]  # others would be copied in each step
        self._attributes = {name: each.value for name, each in variables.items() if each.is_attribute}

    def verify_step(self, changes: Changes, inputs: Inputs, after: Arrays) -> None:
        """Raise LateChangeError or LostChangeError if a change would be lost. The module may run again for that."""
        if changes.built:
            raise LostChangeError(
                f"builds {listed(changes.built, 3)}, which would not train", "build it in the constructor"
            )
        toggled = [name for name in changes.toggled if FLAGS not in inputs.state or name not in inputs.params]
        if toggled:
            remedy = "leave requires_grad on, and call a layer under torch.no_grad() while it is to be frozen"
            cause = f"changes requires_grad of {listed(toggled, 3)}"
            self._ask_for_room(cause, [name + TOGGLED for name in toggled])
            raise LostChangeError(cause, remedy)
        on_cpu = [name for name in inputs.params if self._variables[name].value.is_cpu]
        touched = [*changes.written, *changes.assigned]
        touched += [*self._expected.private, *on_cpu, *self._shared]  # a write through `.data` shows only in the values

        lost, private, overwritten = [], [], []
        for name in dict.fromkeys(touched):
            if name in inputs.state:
                if name in self._expected.private and not _are_equal(after[name], inputs.state[name]):
                    private.append(name)
            elif name in inputs.params or (name in self._frozen and not self._variables[name].is_cache):
                if self._has_other_values(name, inputs):
                    overwritten.append(name)
            elif name in changes.assigned:
                lost.append(name)
            elif name in changes.written and name not in self._expected.scratch:
                overwritten.append(name)
        if late := [*overwritten, *filter(self._is_other_number, lost)]:
            fractions = [name + FRACTION for name in late if self._variables[name].read().dtype.kind == "f"]
            self._ask_for_room(f"changes {listed(late, 3)}", [*(name + CHANGED for name in late), *fractions])
        if overwritten:
            raise LostChangeError(f"changes the values of {listed(overwritten, 3)}", ALWAYS)

        following = Inputs(inputs.params, after, another(inputs.x), inputs.seed + 1) if lost or private else inputs
        if self._count(lost) and any(self._has_effect(mode, inputs, following) for mode in ("train", "eval")):
            remedy = "keep such state in a buffer of a fixed shape, or derive it from a count of steps in every call"
            raise LostChangeError(
                f"changes {listed(sorted(lost, key=self._counts.__getitem__), 3)}, and reads it later", remedy
            )
        if self._count(private) and self._affects_evaluation(private, inputs, following):
            cause = f"changes {listed(private, 3)}, which evaluations would not get"
            self._ask_for_room(cause, [name + LEARNT for name in private])
            raise LostChangeError(cause, ALWAYS)

    def verify_gradients(self, missing: list[str]) -> None:
        """Raise LateChangeError if a step is the first one to give some parameters no gradient."""
        if missing and not self._expected.has_idle:
            self._ask_for_room(f"gives {listed(missing, 3)} no gradient", [name + IDLE for name in missing])

    def _ask_for_room(self, cause: str, changes: list[str]) -> None:
        """Raise LateChangeError, unless the run has tried to make room for all of these changes."""
        room = self._expected.room
        if any(change not in room for change in changes):
            raise LateChangeError(cause, changes)

    def _is_other_number(self, name: str) -> bool:
        """Return whether an attribute is a number or a tensor that has new values in its first shape."""
        if name not in self._attributes or name in self._expected.scratch:
            return False
        first, value = self._attributes[name], self._variables[name].value
        if not is_variable(value) or np.shape(value) != np.shape(first):
            return False
        return bool((torch.as_tensor(value) != torch.as_tensor(first)).any())

    def _has_other_values(self, name: str, inputs: Inputs) -> bool:
        before = inputs.params[name] if name in inputs.params else self._frozen[name]
        return name_write(name) not in inputs.state and not _are_equal(self._variables[name].read(), before)

    def _count(self, names: list[str]) -> bool:
        """Count some changes, and return whether one is due for a test."""
        self._counts.update(names)
        return any(_is_power(self._counts[name]) for name in names)

    def _has_effect(self, mode: Mode, inputs: Inputs, following: Inputs) -> bool:
        """Return whether the call after a step depends on more of that step than its state."""
        kept = self._replay(("train", inputs), (mode, following))
        first, second = (self._replay((mode, following)) for _ in range(2))
        if kept is None or first is None or second is None:
            return kept is not None
        return are_close(first, second) and not are_close(kept, first)

    def _affects_evaluation(self, names: list[str], inputs: Inputs, following: Inputs) -> bool:
        without = following._replace(state={**following.state, **{name: inputs.state[name] for name in names}})
        changed, first, second = (self._replay(("eval", each)) for each in (following, without, without))
        if changed is None or first is None or second is None:
            return changed is not None
        return _are_equal(first, second) and not _are_equal(changed, first)


def _is_power(count: int) -> bool:
    while count % SPACING == 0:
        count //= SPACING
    return count == 1


def _are_equal(first: np.ndarray, second: np.ndarray) -> bool:
    return np.array_equal(first, second) or np.array_equal(first, second, equal_nan=True)  # which is slower


def are_close(first: np.ndarray, second: np.ndarray) -> bool:
    """Return whether two outputs differ by rounding at most."""
    scale = np.abs(second, where=np.isfinite(second), out=np.zeros_like(second)).max(initial=0)
    return first.shape == second.shape and np.allclose(first, second, 0, ROUNDING * scale, equal_nan=True)
