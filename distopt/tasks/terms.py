"""The entries of the vector that a user's loss returns, and what each of them averages over."""

from collections.abc import Sequence
from typing import Any, NamedTuple

WEIGHT = "weight"  # the entry that gives the number of items in the loss


class Items(NamedTuple):
    """What a value averages over: the samples, the entries of a field that differ from a value, or `WEIGHT`."""

    field: int | None = None
    ignored: int = 0
    first: int = 0  # position that counts first; a causal language model predicts no label at position 0
    returned: int | None = None  # the place of `WEIGHT` among the outputs

    def number(self, outputs: Any, fields: Sequence[Any]) -> Any:
        """Return how many there are in a batch."""
        if self.returned is not None:
            return outputs[self.returned]
        if self.field is None:
            return len(fields[0])
        return (fields[self.field][..., self.first :] != self.ignored).sum()


class Term(NamedTuple):
    """An entry of the outputs."""

    name: str
    items: Items
    summed: bool  # over the items; else it is their mean
    separable: bool  # whether the values of the parts of a batch give that of the whole
