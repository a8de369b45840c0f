"""The structure of a sample as its author wrote it: a tuple or mapping of arrays, which are called its fields.

Inside distopt a batch is a flat tuple with an array for each field. The user's code gets it in the author's structure.
"""

import json
import sys
from collections import UserDict, namedtuple
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import cache
from typing import Any, NamedTuple

import numpy as np

from distopt.system.files import bundle, digest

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


class Container(NamedTuple):
    """A tuple, list or mapping in a sample. Its class is given by name, as it goes to workers and into files."""

    path: Path
    kind: str  # `sequence`, `namedtuple` or `mapping`
    module: str
    name: str
    attributes: tuple[str, ...] = ()  # of a named tuple

    def fill(self, parts: dict[Any, Any]) -> Any:
        """Return what a DataLoader makes of it, given the parts of a batch by key or position."""
        if self.kind == "sequence":
            return [parts.get(i) for i in range(max(parts) + 1)]
        original = self._find_class()
        if self.kind == "namedtuple":
            if getattr(original, "_fields", None) != self.attributes:
                original = _define_namedtuple(self.name.rpartition(".")[2], self.attributes)
            return original._make(parts.get(i) for i in range(len(self.attributes)))
        if isinstance(original, type) and issubclass(original, dict | UserDict):
            with suppress(TypeError):  # its constructor takes something else, as that of a defaultdict
                return original(parts)
        return parts

    def _find_class(self) -> Any:
        """Return its class if this process has it. Nothing is imported, as the name may come from a foreign file."""
        for module in (self.module.removeprefix(bundle.ALIAS), self.module):  # the loss may import the data's file
            holder: Any = sys.modules.get(module)
            for name in self.name.split("."):
                holder = getattr(holder, "__dict__", {}).get(name)
            if holder is not None:
                return holder
        return None


@cache
def _define_namedtuple(name: str, attributes: tuple[str, ...]) -> Any:
    return namedtuple(name, attributes, rename=True)


class Structure(NamedTuple):
    """The fields of a sample, in the order of a batch."""

    fields: tuple[Field, ...]
    omitted: tuple[Path, ...] = ()  # such as texts; a tuple has None in their places
    unchanged: bool = False  # whether types, axes and labels are those that the model's author expects
    containers: tuple[Container, ...] = ()  # without them a batch has plain tuples and dicts

    @classmethod
    def usual(cls, shape: tuple[int, ...], classes: int, kind: str) -> "Structure":
        """Return the pair (x, y) of data that distopt has read itself; of a text, tokens and the next tokens."""
        y = {"tokens": ("int64", shape), "numbers": ("float32", ()), "labels": ("float32", (classes,))}
        x = Field("x", (0,), "int64" if kind == "tokens" else "float32", shape)
        return cls((x, Field("y", (1,), *y.get(kind, ("int64", ())))))

    @classmethod
    def from_json(cls, text: str) -> "Structure":
        """Return the structure that `json.dumps` wrote; raises ValueError or TypeError."""
        fields, omitted, unchanged, *rest = json.loads(text)
        containers = tuple(
            Container(tuple(path), kind, module, name, tuple(attributes))
            for path, kind, module, name, attributes in (rest[0] if rest else ())
        )
        found = (Field(name, (*path,), np.dtype(dtype).name, (*shape,)) for name, path, dtype, shape in fields)
        return cls((*found,), (*map(tuple, omitted),), unchanged, containers)

    def nested(self, arrays: Sequence[Any]) -> Any:
        """Return a batch as PyTorch's DataLoader would: in the containers of a sample."""
        given = {each.path: array for each, array in zip(self.fields, arrays, strict=True)}
        given |= {path: None for path in self.omitted if isinstance(path[-1], int)}
        return _nested(given, {container.path: container for container in self.containers}, ())


def _nested(values: Mapping[Path, Any], containers: Mapping[Path, Container], path: Path) -> Any:
    """Return the part of a batch at a path."""
    container = containers.get(path)
    if path in values:
        array = values[path]
        if container and array is not None:  # a named tuple of single numbers is held as one field
            return container.fill({i: array[:, i] for i in range(len(container.attributes))})
        return array
    heads = dict.fromkeys(each[len(path)] for each in values if each[: len(path)] == path)
    parts = {head: _nested(values, containers, (*path, head)) for head in heads}
    if container:
        return container.fill(parts)
    positions = [head for head in heads if isinstance(head, int)]
    return tuple(map(parts.get, range(max(positions) + 1))) if positions else parts


@dataclass(frozen=True)
class Example:
    """A batch of `EXAMPLES` samples, on which a user's model is traced and checked."""

    structure: Structure
    content: str | None  # a hash of the batch; None if that is made up
    batch: tuple[np.ndarray, ...] = field(compare=False)
    collate: Any = None  # from the only field, the samples' numbers, to the batch of the user's `collate_fn`

    @classmethod
    def of(cls, structure: Structure, batch: Sequence[np.ndarray] | None = None, collate: Any = None) -> "Example":
        """Return an example. Without a batch it has ones, which are enough to rebuild a model that is trained."""
        if batch is None:
            return cls(structure, None, tuple(np.ones((EXAMPLES, *it.shape), it.dtype) for it in structure.fields))
        arrays = tuple(np.array(array, it.dtype) for array, it in zip(batch, structure.fields, strict=True))
        return cls(structure, digest.of_arrays(arrays), arrays, collate)


def of_batch(batch: Sequence[Any], kind: str) -> tuple[Any, ...]:
    """Return the fields of a batch. A block of a text is two: its tokens, and the same shifted by one."""
    return (batch[0][:, :-1], batch[0][:, 1:]) if kind == "tokens" else tuple(batch)
