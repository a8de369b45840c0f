"""What the fields of a user's samples are for: inputs, a class, the client's key, or nothing."""

from collections.abc import Mapping
from typing import Any, NamedTuple

import numpy as np

from distopt.errors import DataError, listed
from distopt.readers.objects.collation import described, field_of, fields_of
from distopt.readers.objects.source import ObjectSpec
from distopt.tasks.fields import Field

UNCHANGED = ("auto", "arrays")  # values of `dataset.kind` under which labels are neither renumbered nor scaled
IDENTIFIERS = ("id", "idx", "index", "image_id")  # fields that a classifier does without
NO_NUMBERS = ("str", "object")


class Roles(NamedTuple):
    """The fields of a sample by their use."""

    fields: list[Field]  # that a model can get
    pair: list[Field]  # x and y, if a sample is one array with one label
    label: Field | None  # a single number or text
    key: Field | None
    every: list[Field]


def roles(spec: ObjectSpec, sample: Any, where: str) -> Roles:
    """Return the roles, from the first sample; raises DataError."""
    every, changed = fields_of(sample), spec.kind not in UNCHANGED
    key = find_key(spec.key, every, where)
    if changed and (pair := _x_and_y(sample)):
        return Roles(pair, pair, pair[1], key, [*pair, *(it for it in every if it.path[:1] not in _paths(pair))])
    rest = [it for it in every if it.is_target or (it != key and it.name not in IDENTIFIERS)]
    rest = [it for it in rest if it.dtype not in NO_NUMBERS or (it.is_target and it.dtype == "str" and not it.shape)]
    single = [it for it in rest if not it.shape]
    last = [it for it in single if it == rest[-1] and len(rest) > 1 and (len(rest) == 2 or isinstance(it.path[0], int))]
    named = [it for it in rest if it.is_target]
    label = next((it for it in named or last if it in single), None)
    inputs = [it for it in rest if it != label]
    fields = [it for it in every if it.dtype not in NO_NUMBERS or it == label]
    if not (inputs or (label and len(every) == 1 and label.dtype != "str")):
        raise DataError(
            f"{where}: sample 0 is {described(sample)}, without an array of inputs; return a tuple or mapping of "
            "arrays, with texts tokenized and images decoded"
        )
    pair = [inputs[0], label] if label and len(inputs) == 1 and inputs[0].shape else []
    if spec.kind == "numbers" and not pair:
        raise DataError(
            f"{where}: sample 0 has {listed(map(str, every))}, and dataset.kind=numbers needs (x, y) with one number "
            "y; set dataset.kind=arrays"
        )
    return Roles(pair if pair and changed else fields, pair, label, key, every)


def _paths(fields: list[Field]) -> list[Any]:
    return [each.path for each in fields]


def _x_and_y(sample: Any) -> list[Field]:
    """Return the fields of `(x, y)` or of a mapping with these names, if x is one array and y one value."""
    named = isinstance(sample, Mapping) and {"x", "y"} <= sample.keys()
    if not (named or (isinstance(sample, tuple | list) and len(sample) == 2)):
        return []
    keys: Any = "xy" if named else (0, 1)
    x, y = (field_of(name, (key,), sample[key]) for name, key in zip("xy", keys, strict=True))
    if x.dtype in NO_NUMBERS or np.prod(y.shape) != 1:
        return []
    return [x._replace(shape=x.shape or (1,)), y._replace(shape=())]


def find_key(name: Any, fields: list[Field], where: str) -> Field | None:
    """Return the field that `dataset.key` names; raises DataError."""
    if name is None:
        return None
    by_name = {".".join(map(str, each.path)): each for each in fields}
    if (found := by_name.get(str(name))) is None:
        raise DataError(f"dataset.key={name}: sample 0 of {where} has no such field; choose from {listed(by_name)}")
    if np.prod(found.shape) != 1:
        raise DataError(f"dataset.key={name}: has the shape {found.shape}; choose a field with one number or text")
    return found
