"""How a user's model is constructed and called. A run stores that, and its weights then need no search for a way."""

from typing import Literal, NamedTuple

#: distopt's loss of its logits; what it returns beside them, given labels; its own loss, perhaps with `validation_step`
LossSource = Literal["logits", "labels", "own", "validation_step"]


class ModuleCall(NamedTuple):
    """The resolved call. What is None is not known, or leaves no choice."""

    sizes: tuple[str, ...] | None = None  # the arguments of the constructor that get the data's sizes
    passes_classes: bool | None = None  # `num_classes` goes through the `**kwargs` of a function
    layout: str | None = None  # of the samples
    dtype: str | None = None
    loss: LossSource | None = None
    is_standardized: bool | None = None  # a regression predicts standardized targets, and not their own unit


UNRESOLVED = ModuleCall()
