"""The structure of a sample as its author wrote it: a tuple or mapping of arrays, which are called its fields.

Inside distopt a batch is a flat tuple with an array for each field. The user's code gets it in the author's structure.
"""

import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

import numpy as np

from distopt.files import digest

Path = tuple[str | int, ...]
"""The keys and positions that lead from a sample to a field; empty if the sample is a single array."""
TARGETS = ("labels", "label", "targets", "target", "y", "label_ids", "tags", "ner_tags", "fine_label", "class")
"""Customary names of the field or argument that holds what is to be predicted."""
IGNORED = -100  # the label that PyTorch's cross-entropy leaves out
DENSE = ("classes", "numbers", "labels", "tokens", "arrays")  # kinds of data whose samples have fields
EXAMPLES = 8  # samples on which a user's model is tried


class Field(NamedTuple):
    """One array of a sample."""

    name: str  # in messages; those of a pair are x and y
    path: Path
    dtype: str  # as the user's code gets it
    shape: tuple[int, ...]

    def __str__(self) -> str:
        return f"{self.name} {self.dtype}{[*self.shape] or ''}"

    @property
    def is_target(self) -> bool:
        """Whether its name says that it is to be predicted."""
        return self.name.rpartition(".")[2] in TARGETS


class Structure(NamedTuple):
    """The fields of a sample, in the order of a batch."""

    fields: tuple[Field, ...]
    omitted: tuple[Path, ...] = ()  # such as texts; a tuple has None in their places
    unchanged: bool = False  # whether types, axes and labels are those that the model's author expects

    @classmethod
    def usual(cls, shape: tuple[int, ...], classes: int, kind: str) -> "Structure":
        """Return the pair (x, y) of data that distopt has read itself; of a text, tokens and the next tokens."""
        y = {"tokens": ("int64", shape), "numbers": ("float32", ()), "labels": ("float32", (classes,))}
        x = Field("x", (0,), "int64" if kind == "tokens" else "float32", shape)
        return cls((x, Field("y", (1,), *y.get(kind, ("int64", ())))))

    @classmethod
    def from_json(cls, text: str) -> "Structure":
        """Return the structure that `json.dumps` wrote; raises ValueError or TypeError."""
        fields, omitted, unchanged = json.loads(text)
        found = (Field(name, (*path,), np.dtype(dtype).name, (*shape,)) for name, path, dtype, shape in fields)
        return cls((*found,), (*map(tuple, omitted),), unchanged)

    def nested(self, arrays: Sequence[Any]) -> Any:
        """Return a batch as PyTorch's DataLoader would: in the tuples and dicts of a sample."""
        given = {each.path: array for each, array in zip(self.fields, arrays, strict=True)}
        return _nested(given | {path: None for path in self.omitted if isinstance(path[-1], int)})


def _nested(values: Mapping[Path, Any]) -> Any:
    if () in values:
        return values[()]
    heads = dict.fromkeys(path[0] for path in values)
    parts = {head: _nested({path[1:]: each for path, each in values.items() if path[0] == head}) for head in heads}
    positions = [head for head in heads if isinstance(head, int)]
    return tuple(map(parts.get, range(max(positions) + 1))) if positions else parts


@dataclass(frozen=True)
class Example:
    """A batch of `EXAMPLES` samples, on which a user's model is traced and checked."""

    structure: Structure
    content: str | None  # a hash of the batch; None if that is made up
    batch: tuple[np.ndarray, ...] = field(compare=False)

    @classmethod
    def of(cls, structure: Structure, batch: Sequence[np.ndarray] | None = None) -> "Example":
        """Return an example. Without a batch it has ones, which are enough to rebuild a model that is trained."""
        if batch is None:
            return cls(structure, None, tuple(np.ones((EXAMPLES, *it.shape), it.dtype) for it in structure.fields))
        arrays = tuple(np.array(array, it.dtype) for array, it in zip(batch, structure.fields, strict=True))
        return cls(structure, digest.of_arrays(arrays), arrays)


def of_batch(batch: Sequence[Any], kind: str) -> tuple[Any, ...]:
    """Return the fields of a batch. A block of a text is two: its tokens, and the same shifted by one."""
    return (batch[0][:, :-1], batch[0][:, 1:]) if kind == "tokens" else tuple(batch)
