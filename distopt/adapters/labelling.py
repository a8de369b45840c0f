"""How a module that computes a loss gets its labels, and which of its outputs are the logits and that loss."""

import math
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import Any, Literal, NamedTuple

import numpy as np

from distopt.records import LOSS, Kind

ROUNDING = 1e-5  # relative distance of two gradients that counts as none
Feed = Literal["targets", "column", "block", "inputs"]
CALLS: dict[Feed, str] = {
    "targets": "model(x, {}=y)",
    "column": "model(x, {}=y[:, None])",
    "block": "model(block, {}=block)",  # it shifts them itself, and gets all T + 1 tokens
    "inputs": "model(x, {}=x)",  # the same, but it takes only T
}


class Labelling(NamedTuple):
    """The call in which a module returns its loss."""

    argument: str  # that takes the labels
    feed: Feed = "targets"
    returns_logits: bool = True  # beside the loss; otherwise a call without labels gives them

    def __str__(self) -> str:
        return CALLS[self.feed].format(self.argument)

    def arrange(self, x: Any, y: Any, xp: Any) -> tuple[Any, Any]:
        """Return the module's inputs and labels. Of a text, `y` holds the tokens that follow those of `x`."""
        if self.feed == "targets":
            return x, y
        if self.feed == "column":
            return x, y[:, None]
        tokens = xp.concatenate([x, y[:, -1:]], 1) if self.feed == "block" else x
        return tokens, tokens

    def call(self, module: Any, x: Any, y: Any, xp: Any, **more: Any) -> Any:
        """Call a module with a batch."""
        inputs, labels = self.arrange(x, y, xp)
        return module(inputs, **{self.argument: labels}, **more)


def split_outputs(returned: Any, x: Any, kind: Kind) -> tuple[Any, Any]:
    """Return the logits for the samples `x` and the loss among a module's outputs; None for what it lacks."""
    if hasattr(returned, LOSS.name) and not isinstance(returned, Mapping):
        parts = [getattr(returned, "logits", None), returned.loss]
    elif isinstance(returned, Mapping):
        parts = [returned.get("logits"), returned.get(LOSS.name)]
        parts += [value for value in returned.values() if getattr(value, "ndim", 0)]
    else:
        parts = list(returned) if isinstance(returned, tuple | list) else [returned]
    arrays: list[Any] = [part for part in parts if hasattr(part, "ndim")]
    logits = next((array for array in arrays if array.ndim), None)
    loss = next((array for array in arrays if not array.ndim), None)
    if logits is None:
        return None, loss
    if kind != "tokens":
        return logits[:, None] if logits.ndim == 1 else logits, loss
    if logits.ndim == 2 and logits.shape[0] % x.shape[0] == 0:  # flattened for the loss
        logits = logits.reshape(x.shape[0], -1, logits.shape[1])
    return logits[:, : x.shape[1]] if logits.ndim == 3 else logits, loss


class LabelledPass(NamedTuple):
    """What a module computes in training mode, always from the same weights and random numbers."""

    logits_shape: tuple[int, ...]  # empty if it returns none
    loss: float
    gradient: Sequence[np.ndarray]  # empty if it returns no loss


Differentiate = Callable[[Labelling, np.ndarray, np.ndarray], LabelledPass]


def choose_labelling(
    argument: str, differentiate: Differentiate, x: np.ndarray, y: np.ndarray, kind: Kind, classes: int
) -> Labelling | None:
    """Return the call that gives a module's loss, or None if it returns no loss of its labels; may raise anything.

    Its gradient shows which labels a loss reads. The loss itself may not, as all first logits may be equal.
    """
    labelling = Labelling(argument)
    first = differentiate(labelling, x, y)
    if not math.isfinite(first.loss):
        raise ValueError(f"the loss is {first.loss}")

    def reads(labels: np.ndarray) -> bool:
        return _differ(differentiate(labelling, x, labels).gradient, first.gradient)

    others = 1 - y if y.dtype.kind == "f" else (y + 1) % max(2, classes)
    if not first.gradient or not reads(others):
        return None
    chosen, last = labelling, first
    if kind == "numbers" and not reads(np.roll(y, 1)):  # they are broadcast against a column of outputs
        chosen = labelling._replace(feed="column")
    if kind == "tokens" and y.shape[1] > 1:
        positions = np.arange(y.shape[1])
        if not reads(np.where(positions == 0, others, y)) and reads(np.where(positions == 1, others, y)):
            chosen, last = _choose_shifted(labelling, differentiate, x, y)
    sizes = y.shape if kind == "tokens" else y.shape[:1]
    fitting = [(*sizes, classes), (*sizes, 1)] if classes == 2 else [(*sizes, classes)]
    return chosen._replace(returns_logits=last.logits_shape in fitting)


def _choose_shifted(
    labelling: Labelling, differentiate: Differentiate, x: np.ndarray, y: np.ndarray
) -> tuple[Labelling, LabelledPass]:
    """Return the call of a module that shifts its labels: with the whole block if it takes one, so that all count."""
    whole, shorter = labelling._replace(feed="block"), labelling._replace(feed="inputs")
    with suppress(Exception):  # beyond its table of positions it may fail in any way, or in JAX give NaN
        result = differentiate(whole, x, y)
        if math.isfinite(result.loss) and all(np.isfinite(array).all() for array in result.gradient):
            return whole, result
    return shorter, differentiate(shorter, x, y)


def _differ(gradient: Sequence[np.ndarray], other: Sequence[np.ndarray]) -> bool:
    if [array.shape for array in gradient] != [array.shape for array in other]:
        return True
    distance = sum(np.nansum(np.square(one - two)) for one, two in zip(gradient, other, strict=True))
    norm = sum(np.nansum(np.square(array)) for array in other)
    return bool(distance > ROUNDING**2 * norm)
