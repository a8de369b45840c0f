"""The chosen member of a configuration group."""

import json
from collections.abc import Hashable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from distopt import plugins


@dataclass(frozen=True)
class Choice(Mapping[str, Any]):
    """A name with the arguments of its factory. These stay a mapping, since only the factory knows them."""

    group: str
    settings: Mapping[str, Any]

    def __getitem__(self, key: str) -> Any:
        """Return a setting."""
        return self.settings[key]

    def __iter__(self) -> Iterator[str]:
        """Iterate over the keys of the settings."""
        return iter(self.settings)

    def __len__(self) -> int:
        """Return the number of settings."""
        return len(self.settings)

    @property
    def name(self) -> str:
        """The name as the user gave it."""
        return str(self.settings["name"])

    @property
    def label(self) -> str:
        """The choice as messages quote it, such as `optimizer=diloco`; a file has no folders there."""
        return f"{self.group}={plugins.short(self.name)}"


def make_key(value: Any) -> Hashable:
    """Return a cache key of settings. That of a `Choice` changes when the user edits the code that it names."""
    if isinstance(value, Choice):
        return make_key(value.settings), plugins.version({value.group: value.settings})
    return json.dumps(value, sort_keys=True) if isinstance(value, Mapping | list) else value
