"""The types in which a constructor gets lists and mappings: plain ones, unless its module needs others.

The command line cannot spell a tuple, or an object with attributes, so trials show where a module expects them.
"""

from collections.abc import Callable, Collection, Iterator, MutableMapping
from contextvars import ContextVar
from enum import IntEnum
from typing import Any, NamedTuple

import jax

from distopt.system import randomness

_read: ContextVar[set[str] | None] = ContextVar("settings whose mappings a plain dict cannot replace", default=None)


class Namespace(MutableMapping[str, Any]):
    """A mapping of settings, which can be read as items or as attributes. Linen would replace a subclass of dict."""

    def __init__(self, items: Any = (), setting: str = "model") -> None:
        self._items = dict(items)
        self._setting = setting  # that holds it

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_"):  # libraries look for their protocols, such as `__deepcopy__`
            raise AttributeError(name)
        self._note_reading()
        if name not in self._items:
            raise AttributeError(self._describe_absence(name))
        return self._items[name]

    def __getitem__(self, name: str) -> Any:
        if name not in self._items:
            self._note_reading()  # the error of a dict would have no remedy
            raise KeyError(self._describe_absence(name))
        return self._items[name]

    def __setitem__(self, name: str, value: Any) -> None:
        self._items[name] = value

    def __delitem__(self, name: str) -> None:
        del self._items[name]

    def __iter__(self) -> Iterator[str]:
        return iter(self._items)

    def __len__(self) -> int:
        return len(self._items)

    def __contains__(self, name: object) -> bool:
        return name in self._items

    def __repr__(self) -> str:
        return repr(self._items)

    def get(self, name: str, default: Any = None) -> Any:
        """Return an entry or a default. A dict can do that too, so it is not noted."""
        return self._items.get(name, default)

    def _describe_absence(self, name: str) -> str:
        return f"its configuration has no {name}; add it, as with {self._setting}.{name}=VALUE"

    def _note_reading(self) -> None:
        if (read := _read.get()) is not None:
            read.add(self._setting)


jax.tree_util.register_pytree_with_keys(  # as a dict is
    Namespace,
    lambda mapping: ([(jax.tree_util.DictKey(key), mapping[key]) for key in sorted(mapping)], (*sorted(mapping),)),
    lambda keys, values: Namespace(zip(keys, values, strict=True)),
)


class Containers(NamedTuple):
    """Which lists and mappings are not passed as they are."""

    has_tuples: bool = False  # in place of the lists that are whole arguments
    namespaces: Collection[str] | None = ()  # the settings whose mappings become a `Namespace`; None: all

    def convert(self, value: Any, setting: str, default: Any = None) -> Any:
        """Return the value of a setting as an argument; a list that replaces a tuple is a tuple."""
        if isinstance(value, list) and (self.has_tuples or isinstance(default, tuple)):
            return tuple(value)
        return self._convert_mapping(value, setting)

    def _convert_mapping(self, value: Any, setting: str) -> Any:
        if type(value) is not dict:
            return value
        items = {key: self._convert_mapping(item, f"{setting}.{key}") for key, item in value.items()}
        if self.namespaces is not None and setting not in self.namespaces:
            return items
        return Namespace(items, setting)


PLAIN = Containers()


class Progress(IntEnum):
    """How far a trial has come."""

    UNBUILT = 0
    BUILT = 1
    WORKS = 2


def choose_containers(
    try_out: Callable[[Containers], Progress], given: Collection[type], *, prefers_plain: bool
) -> Containers:
    """Return the containers that a module works with, or else those with which it comes furthest.

    Args:
        try_out: constructs the module, and perhaps calls it.
        given: the types of the values that the constructor gets of settings.
        prefers_plain: otherwise tuples and namespaces are taken wherever they work.
    """
    if list not in given and dict not in given:
        return PLAIN
    choices = [False, True] if prefers_plain else [True, False]
    outcomes = []
    for has_tuples in choices if list in given else choices[:1]:
        containers = Containers(has_tuples, namespaces=None)
        progress, read = _watch_trial(try_out, containers)
        # A namespace comes first, because `getattr(mapping, name, default)` would not fail with a dict.
        if progress is Progress.WORKS:
            return Containers(has_tuples) if prefers_plain and not read else containers
        if dict in given:  # OmegaConf and YAML take no other mapping
            containers = Containers(has_tuples, frozenset(read))
            progress, _ = _watch_trial(try_out, containers)
        if progress is Progress.WORKS:
            return containers
        outcomes.append((progress, containers))
    return max(outcomes, key=lambda outcome: outcome[0])[1]


def _watch_trial(try_out: Callable[[Containers], Progress], containers: Containers) -> tuple[Progress, set[str]]:
    """Return how far a trial comes, and the settings whose mappings it has read as only a namespace can be."""
    read: set[str] = set()
    token = _read.set(read)
    try:
        with randomness.seed_globals(0):  # and restores them, so that no trial changes a model's constants
            return try_out(containers), read
    finally:
        _read.reset(token)
