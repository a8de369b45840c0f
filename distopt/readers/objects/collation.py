"""From a user's samples to one array for each field. All errors name the field and the sample."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, NamedTuple

import numpy as np

from distopt.errors import DataError, listed
from distopt.system.files.untrusted import reason
from distopt.tasks.fields import IGNORED, Container, Field, Path

NUMBERS = "fiub"  # NumPy's kinds of types
INT32 = np.iinfo(np.int32)


def fields_of(sample: Any) -> list[Field]:
    """Return all fields of a sample. The type of a text is `str`, and that of what is no array `object`."""
    values = dict(_leaves(sample, ()))
    short = dict(zip(values, "xy", strict=False)) if [*values] in ([()], [(0,)], [(0,), (1,)]) else {}
    return [field_of(short.get(path) or _name(path), path, value) for path, value in values.items()]


def field_of(name: str, path: Path, value: Any) -> Field:
    """Return the field that has a value. Floats have 32 bits, as the models have."""
    try:
        array = _array(value)
    except Exception:  # objects of others may fail in any way
        array = np.asarray(None)
    array = array.astype(np.int64) if isinstance(value, list) and not value else array  # an empty list of tokens
    kind = array.dtype.kind
    dtype = array.dtype.name if kind in "iub" else {"f": "float32", "U": "str"}.get(kind, "object")
    return Field(name, path, dtype, array.shape)


def find_containers(value: Any, fields: Sequence[Path], path: Path = ()) -> Iterator[Container]:
    """Yield the containers of a sample that lead to some fields."""
    if not any(field[: len(path)] == path for field in fields):
        return
    module, name = type(value).__module__, type(value).__qualname__
    if isinstance(value, tuple) and hasattr(value, "_fields"):
        yield Container(path, "namedtuple", module, name, tuple(value._fields))
    elif path not in fields:
        yield Container(path, "mapping" if isinstance(value, Mapping) else "sequence", module, name)
    if path not in fields:
        for key, part in value.items() if isinstance(value, Mapping) else enumerate(value):
            yield from find_containers(part, fields, (*path, key))


def find_leaves(value: Any) -> Iterator[np.ndarray]:
    """Yield the numbers and texts in a sample as arrays. Of an object such as a graph, those in its attributes."""
    for _, leaf in _leaves(value, ()):
        if field_of("", (), leaf).dtype != "object":
            yield _array(leaf)
        elif isinstance(leaf, tuple | list):
            yield from (array for part in leaf for array in find_leaves(part))
        else:
            attributes = getattr(leaf, "__dict__", {}).values()
            yield from (_array(part) for _, part in _leaves([*attributes], ()) if hasattr(part, "ndim"))


def _name(path: Path) -> str:
    return "field " * isinstance(path[0], int) + ".".join(map(str, path))


def _leaves(value: Any, path: Path) -> Iterator[tuple[Path, Any]]:
    parts: Any = None
    if isinstance(value, Mapping):
        parts = value.items()
    elif isinstance(value, tuple | list):
        outermost = not path and (isinstance(value, tuple) or len({*map(type, value)}) > 1)
        if outermost or any(getattr(each, "ndim", 0) or isinstance(each, Mapping) for each in value):
            parts = enumerate(value)
    if parts is None:
        yield path, value
    for key, part in parts or ():
        yield from _leaves(part, (*path, key))


def _array(value: Any) -> np.ndarray:
    return np.asarray(value.numpy(force=True) if hasattr(value, "requires_grad") else value)


class Collator(NamedTuple):
    """Stacks one field of the samples of a data set."""

    where: str  # the data set, in messages
    field: Field  # as in the first sample; once all are read, with the longest length
    pads: bool = False  # whether samples may differ along the first axis
    stored: str | None = None  # the type in distopt, if it is not the field's own in at most 32 bits
    is_name: bool = False  # a class or key: it may be text, and keeps all its bits

    def values(self, numbers: Sequence[int], samples: Sequence[Any]) -> list[np.ndarray]:
        """Return the field of each sample."""
        return [self._value(i, sample) for i, sample in zip(numbers, samples, strict=True)]

    def stacked(self, numbers: Sequence[int], samples: Sequence[Any]) -> np.ndarray:
        """Return the field of some samples, padded to the longest of them."""
        return self.stack(numbers, self.values(numbers, samples))

    def stack(self, numbers: Sequence[int], values: list[np.ndarray]) -> np.ndarray:
        """Return `values` as one array."""
        even = not self.pads or len({*map(len, values)}) == 1
        found = np.array(values) if even else self.joined([value[None] for value in values])
        if self.is_name:
            return found
        if self.stored or found.dtype.kind == "f":
            with np.errstate(over="ignore"):
                return found.astype(self.stored or np.float32, copy=False)
        if found.itemsize > INT32.dtype.itemsize and (beyond := (found < INT32.min) | (found > INT32.max)).any():
            i = numbers[int(np.argwhere(beyond)[0, 0])]
            raise self.refusal(i, f"holds {found[beyond][0]}, beyond 32 bits; renumber it, or leave the field out")
        return found.astype(np.int32) if found.itemsize > INT32.dtype.itemsize else found

    def joined(self, parts: list[np.ndarray], shape: tuple[int, ...] = ()) -> np.ndarray:
        """Return stacked parts as one array, padded at least to a shape; the list is emptied, to save memory."""
        shape = max(shape, *(part.shape[1:] for part in parts))
        dtype = np.result_type(*{part.dtype for part in parts if part.size} or {parts[0].dtype})
        dtype = np.dtype(np.float32) if dtype.kind == "f" and not self.is_name else dtype
        end = sum(map(len, parts))
        found = np.empty((end, *shape), dtype)
        while parts:
            part = parts.pop()
            rows, end = found[end - len(part) : end], end - len(part)
            if part.shape == rows.shape:
                rows[...] = part
            else:
                rows[:, : part.shape[1]], rows[:, part.shape[1] :] = part, self.padding
        return found

    @property
    def padding(self) -> int:
        """The value that fills up a short sample."""
        return IGNORED if self.field.is_target and self.field.dtype.startswith("int") else 0

    def refusal(self, number: int, words: str) -> DataError:
        """Return the error for this field of a sample."""
        return DataError(f"{self.where}: {self.field.name} of sample {number} {words}")

    def _value(self, number: int, sample: Any) -> np.ndarray:
        value, (name, path, dtype, shape) = sample, self.field
        for key in path:
            within = isinstance(value, tuple | list) and isinstance(key, int) and key < len(value)
            if not (within or (isinstance(value, Mapping) and key in value)):
                raise DataError(
                    f"{self.where}: sample {number} is {described(sample)}, and lacks {name}; give every sample the "
                    "fields of the first"
                )
            value = value[key]
        try:
            found = _array(value)
        except Exception as error:  # objects of others may fail in any way
            raise self.refusal(number, f"is no array ({type(error).__name__}: {reason(error)})") from error
        if found.dtype.kind not in NUMBERS + "U" * self.is_name:
            raise self.refusal(number, f"is {described(value)}; return numbers{' or text' * self.is_name}")
        if (found.dtype.kind == "U") != (dtype == "str"):
            raise self.refusal(number, f"is {found.tolist()!r}, unlike the first; return text for all or for none")
        if found.shape == shape or (self.pads and found.ndim and found.shape[1:] == shape[1:]):
            return found if found.size else found.astype(dtype)
        if found.size == 1 and shape in ((), (1,)):
            return found.reshape(shape)
        if self.is_name:
            raise self.refusal(number, f"is {described(found)}; return one class or number")
        way = "resize, crop or pad all samples to one shape"
        raise self.refusal(number, f"has the shape {found.shape}, and the first training sample {shape}; {way}")


def described(value: Any) -> str:
    """Return in a few words what somebody returned."""
    if isinstance(value, np.ndarray):
        return f"{value.dtype} of shape {value.shape}"
    if isinstance(value, Mapping):
        return f"a mapping of {listed(map(str, value)) or 'nothing'}"
    return f"a {type(value).__name__}{f' of {len(value)}' if isinstance(value, tuple | list) else ''}"
