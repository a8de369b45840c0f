"""Ends a run at the step in which its module makes a change that the run would lose."""

from collections import Counter
from collections.abc import Callable, Collection, Mapping
from typing import NamedTuple

import numpy as np

from distopt.adapters.pytorch.observer import Changes
from distopt.adapters.pytorch.side_effects import another
from distopt.adapters.pytorch.variables import Variable
from distopt.errors import listed
from distopt.tasks.converted import Arrays, Inputs, Mode
from distopt.tasks.parameter_writes import name_write

FLAGS = "parameters:requires_grad"  # state with a truth value for each trained parameter, in alphabetical order
ROUNDING = 1e-4  # relative; numbers in attributes are carried with 32 bits
SPACING = 4  # a change that has had no effect is tested again after so many times as many steps
ALWAYS = "write to it in every step, as with `copy_(torch.where(...))`"
Replay = Callable[..., np.ndarray | None]
"""Takes pairs of a mode and inputs, and returns the outputs of the last call, or None if one fails."""


class LostChangeError(ValueError):
    """A step has changed something for which the run has no room."""

    def __init__(self, cause: str, remedy: str) -> None:
        super().__init__(f"in a training step the module {cause}; {remedy}")


class Expectations(NamedTuple):
    """What trial steps have shown of a module, besides its state."""

    private: Collection[str] = ()  # the state that evaluations do not get, and that is no running statistic
    scratch: Collection[str] = ()  # tensors that steps overwrite, although they are no state
    uses_data: bool = False  # its code may write through `.data`, which shows only in the values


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

    def verify_step(self, changes: Changes, inputs: Inputs, after: Arrays) -> None:
        """Raise LostChangeError if a step has made a change that is lost. The module may run again for that."""
        if changes.built:
            raise LostChangeError(
                f"builds {listed(changes.built, 3)}, which would not train", "build it in the constructor"
            )
        toggled = [name for name in changes.toggled if FLAGS not in inputs.state or name not in inputs.params]
        if toggled:
            remedy = "leave requires_grad on, and call a layer under torch.no_grad() while it is to be frozen"
            raise LostChangeError(f"changes requires_grad of {listed(toggled, 3)}", remedy)
        touched = [*changes.written, *changes.assigned]
        if self._expected.uses_data:
            touched += self._expected.private
            for name in (*inputs.params, *self._frozen):
                if self._variables[name].value.is_cpu:  # on another device, each step would copy all weights back
                    touched.append(name)

        lost, private = [], []
        for name in dict.fromkeys(touched):
            if name in inputs.state:
                if name in self._expected.private and not _are_equal(after[name], inputs.state[name]):
                    private.append(name)
            elif name in inputs.params or (name in self._frozen and not self._variables[name].is_cache):
                self._require_unchanged(name, inputs)
            elif name in changes.assigned:
                lost.append(name)
            elif name in changes.written and name not in self._expected.scratch:
                raise LostChangeError(f"writes to {name}, which all workers share", "register it as a buffer")

        following = Inputs(inputs.params, after, another(inputs.x), inputs.seed + 1) if lost or private else inputs
        if self._count(lost) and any(self._has_effect(mode, inputs, following) for mode in ("train", "eval")):
            remedy = "keep such state in a buffer of a fixed shape, or derive it from a count of steps in every call"
            raise LostChangeError(
                f"changes {listed(sorted(lost, key=self._counts.__getitem__), 3)}, and reads it later", remedy
            )
        if self._count(private) and self._affects_evaluation(private, inputs, following):
            raise LostChangeError(f"changes {listed(private, 3)}, which evaluations would not get", ALWAYS)

    def _require_unchanged(self, name: str, inputs: Inputs) -> None:
        before = inputs.params[name] if name in inputs.params else self._frozen[name]
        if name_write(name) not in inputs.state and not _are_equal(self._variables[name].read(), before):
            raise LostChangeError(f"changes the values of {name}", ALWAYS)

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
