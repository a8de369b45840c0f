"""The map-style data sets that a user's function returns. They travel between processes as that function's name."""

import sys
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import cached_property
from typing import Any, NamedTuple

from distopt import plugins
from distopt.datasets.spec import DataSpec
from distopt.errors import DataError, listed
from distopt.plugins.process_group import ProcessGroupError, explaining_process_group
from distopt.system import randomness
from distopt.system.files.untrusted import reason
from distopt.system.torch_devices import keep_on_cpu

TOGETHER = 1024  # samples that are asked for at once, at most
VALIDATION = ("validation", "valid", "val", "dev", "eval", "test")  # names of a split, in order of preference
MAP_STYLE = "return a list, or a data set with __len__ and __getitem__"
PLACEHOLDER = "Dataset.__getitem__"  # which PyTorch's IterableDataset inherits, and which only raises an error


class ObjectOptions(NamedTuple):
    """See `conf/dataset/object.yaml`."""

    factory: str
    validation_factory: str | None
    arguments: Mapping[str, Any]
    classes: int | None
    vocabulary: int | None
    augmentation: str
    resident: bool | str


ObjectSpec = DataSpec[ObjectOptions]


class Factory:
    """The function that a setting names; it is called once in a process, when its samples are first read.

    If it is `seeded`, it finds the global generators seeded with 0, so that `random_split` is the same everywhere.
    """

    def __init__(self, options: ObjectOptions, key: str, seeded: bool) -> None:
        function = getattr(options, key)
        self.name = plugins.short(function)
        self.where = f"dataset.{key}={function}"
        self._named, self._seeded = (function, f"dataset.{key}"), seeded
        self._arguments = options.arguments or {}

    def __getstate__(self) -> dict[str, Any]:
        return {key: value for key, value in vars(self).items() if key != "splits"}

    @cached_property
    def splits(self) -> dict[str, Any]:
        """The data sets by name: that for training, perhaps that for validation, and then the others."""
        if (make := plugins.find("datasets", *self._named)) is None:
            way = "name it as module:factory, as file.py:factory, or by an entry point distopt.datasets"
            raise DataError(f"{self.where}: no such factory; {way}")
        if not (callable(make) or self._arguments):
            return _splits(make, self.where)
        had_torch, made = "torch" in sys.modules, self._call(make)
        if self._seeded and not had_torch and "torch" in sys.modules:  # whose generator was not there to be seeded
            made = self._call(make)
        return _splits(made, self.where)

    @property
    def has_both_splits(self) -> bool:
        """Whether it has a test split besides the one for validation."""
        return "test" in [*self.splits][2:]

    def _call(self, make: Callable[..., Any]) -> Any:
        with randomness.borrowed(randomness.generators(make) if self._seeded else []):
            for generator in randomness.generators() if self._seeded else ():
                generator.seed(0)
            return asked(f"{self.where}: cannot be made", make, **self._arguments)


class Source:
    """One data set of a factory."""

    def __init__(self, factory: Factory, split: str) -> None:
        self.factory, self.split = factory, split
        self.where = factory.where + f" ({split})" * (len(factory.splits) > 1)
        self.size = self.length()
        if not self.size:
            raise DataError(f"{self.where}: holds no samples")

    def __getstate__(self) -> dict[str, Any]:
        return {key: value for key, value in vars(self).items() if key not in ("samples", "generators")}

    @cached_property
    def samples(self) -> Any:
        """The user's object; of a DataLoader, its data set."""
        found = self.factory.splits[self.split]
        is_loader = hasattr(found, "batch_sampler")
        _require_indexable(found.dataset if is_loader else found, self.where)
        if not is_loader:
            return found
        plain = type(found.sampler).__name__ in ("RandomSampler", "SequentialSampler")
        if not plain or type(found.batch_sampler).__name__ != "BatchSampler":
            raise DataError(
                f"{self.where}: is a DataLoader with a sampler of its own or without batches, and distopt draws the "
                "batches itself; leave out the sampler, and choose samples with a Subset"
            )
        return found.dataset

    @property
    def collate_fn(self) -> Any:
        """That of a DataLoader; None for the default one, or for a data set."""
        found = self.factory.splits[self.split]
        function = found.collate_fn if hasattr(found, "batch_sampler") else None
        return None if getattr(function, "__name__", "") == "default_collate" else function

    @cached_property
    def generators(self) -> list[randomness.Generator]:
        """The random generators that it may draw from."""
        return randomness.generators(self.samples)

    def length(self) -> int:
        """Return the number of samples in this process."""
        samples = self.samples
        try:
            with keep_on_cpu():
                return len(samples)
        except Exception as error:  # code of others may fail in any way
            raise DataError(f"{self.where}: has no length ({_told(error)}); {MAP_STYLE}") from error

    def read(self, numbers: Sequence[int]) -> list[Any]:
        """Return some samples, through `__getitems__` if there is one; an error names the sample that fails."""
        samples = self.samples
        many = getattr(samples, "__getitems__", None) if hasattr(type(samples), "__getitems__") else None
        try:
            with keep_on_cpu():
                found = [*many([*numbers])] if many else [samples[i] for i in numbers]
        except Exception as error:  # code of others may fail in any way
            for i in numbers if len(numbers) > 1 else ():
                self.read([i])
            which = f"sample {numbers[0]}" if len(numbers) == 1 else f"one of the samples {listed(map(str, numbers))}"
            raise DataError(f"{self.where}: {which} cannot be read ({_told(error)}); fix it or leave it out") from error
        if len(found) != len(numbers):
            raise DataError(f"{self.where}: asked for {len(numbers)} samples, __getitems__ returned {len(found)}")
        return found

    def drawn(self, numbers: Sequence[int], draw: int = 0) -> list[Any]:
        """Return some samples, each with random numbers that depend only on its number and on `draw`."""
        found = []
        with randomness.borrowed(self.generators) as seed:
            for i in numbers:
                seed(i, draw)
                found += self.read([i])
        return found

    def stretches(self, most: int = TOGETHER) -> Iterator[range]:
        """Yield the numbers of all samples, some at a time."""
        step = max(1, min(most, TOGETHER))
        return (range(first, min(first + step, self.size)) for first in range(0, self.size, step))


def _require_indexable(samples: Any, where: str) -> None:
    """Raise DataError for a stream, or for a list of data sets in place of one."""
    readers = (getattr(type(samples), name, None) for name in ("__getitem__", "__getitems__"))
    has_index = any(reader and getattr(reader, "__qualname__", "") != PLACEHOLDER for reader in readers)
    if isinstance(samples, Iterable) and not (has_index and hasattr(samples, "__len__")):
        raise DataError(
            f"{where}: is a stream, such as an IterableDataset, which has no length or no index, and distopt draws "
            f"samples by their number; {MAP_STYLE}, as `list(itertools.islice(stream, 100_000))`"
        )
    first = next(iter(samples), None) if isinstance(samples, list | tuple) else None
    if any(base.__name__ in ("DataLoader", "Dataset") for base in type(first).__mro__):
        raise DataError(
            f"{where}: is a list of {len(samples)} data sets or loaders. For one per client, return one data set whose "
            'samples name their client, as {"x": x, "y": y, "client": 3}, and set dataset.key=client '
            "dataset.partition=key; otherwise join them with ConcatDataset"
        )


def opened(spec: ObjectSpec, *, seeded: bool) -> list[Source]:
    """Return the data set to train on, and the held-out one if there is one; raises ConfigError."""
    options = spec.options
    factories = [Factory(options, key, seeded) for key in ("factory", "validation_factory") if getattr(options, key)]
    found = [Source(factory, split) for factory in factories for split in [*factory.splits][:2]]
    if len(found) > 2:
        raise DataError(f"{factories[1].where}: a factory already returns a validation set; leave this setting out")
    if spec.takes_test and factories[0].has_both_splits:
        return [found[0], Source(factories[0], "test")]
    return found


def _splits(made: Any, where: str) -> dict[str, Any]:
    """Return `Factory.splits` of one data set, of a tuple of them, or of a mapping such as a DatasetDict."""
    if isinstance(made, Mapping) and 0 not in made:
        second = [name for name in VALIDATION if name in made][:1]
        if "train" not in made or (len(made) > 1 and not second):
            raise DataError(
                f"{where}: is a mapping of {listed(map(str, made)) or 'nothing'}; return the splits train and "
                "validation, or a list with a mapping for each sample"
            )
        return {name: made[name] for name in ("train", *second, *made)}
    if not (isinstance(made, tuple | list) and len(made) in (2, 3)):
        return {"train": made}
    if isinstance(made, tuple) and all(getattr(each, "ndim", 0) for each in made):
        if len({*map(len, made)}) == 1:
            raise DataError(f"{where}: is a tuple of arrays; return `list(zip(x, y))` or `TensorDataset(x, y)`")
    elif not all(map(_is_data_set, made)):
        return {"train": made}
    return dict(zip(("train", "validation", "test"), made, strict=False))


def _is_data_set(it: Any) -> bool:
    """Tell a data set from a sample."""
    if isinstance(it, list):
        return not it or (len({*map(type, it)}) == 1 and not isinstance(it[0], int | float))
    return hasattr(it, "__len__") and not (isinstance(it, tuple | Mapping | str) or hasattr(it, "ndim"))


def asked(told: str, function: Any, /, *arguments: Any, **more: Any) -> Any:
    """Call what somebody else wrote, which may fail in any way."""
    try:
        with keep_on_cpu(), explaining_process_group():
            return function(*arguments, **more)
    except Exception as error:
        raise DataError(f"{told} ({_told(error)})") from error


def _told(error: Exception) -> str:
    if isinstance(error, ProcessGroupError):
        return str(error)
    file = getattr(error, "filename", None)
    return f"{type(error).__name__}: {reason(error)}{f': {file}' if file else ''}"
