"""The settings of one row of a table, or of one line of a figure. Captions are written from these alone."""

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from distopt.schema import SAMPLE_BUDGETS
from distopt.schema.run import GLOBAL_BATCH

Settings = Mapping[str, str]
CLOCK = "clock"  # virtual or wall
#: beginnings of the keys that concern several workers only
DISTRIBUTION = (
    *("workers", "budget", "optimizer.window", "dataset.partition", "dataset.alpha"),
    *("cluster.network.", "cluster.server.", "launcher.exchange"),
)


class Setup(NamedTuple):
    """The settings of a run, or those of a contender that its search has left alone."""

    settings: Settings  # that affect results and are not null, by dotted key; and the `CLOCK`
    request: Sequence[str] = ()  # the keys that the user has set, also to null; see `distopt.schema.request`
    is_alone: bool = False  # one worker trains, although the settings name several

    @classmethod
    def from_json(cls, stored: Sequence[Any]) -> "Setup":
        """Return the setup that was stored as a list."""
        settings, request, is_alone = stored
        return cls({key: str(value) for key, value in settings.items()}, [*map(str, request)], bool(is_alone))

    def subtract(self, known: Settings) -> "Setup":
        """Return the setup without the settings that are stored elsewhere."""
        return self._replace(settings={key: value for key, value in self.settings.items() if known.get(key) != value})

    @property
    def idle(self) -> tuple[str, ...]:
        """The beginnings of the keys whose values say nothing about it."""
        budgets = [key for key in SAMPLE_BUDGETS if key in self.settings]
        idle = budgets[1:]
        if self.settings.get("dataset.name") == "none":
            idle += ["epochs", "batch_size", "evaluate.samples"]
        if GLOBAL_BATCH in self.settings:
            idle.append("batch_size")
        if "clients.epochs" in self.settings:
            idle.append("optimizer.window")
        if self.is_alone:
            idle += DISTRIBUTION
        return tuple(idle)

    @property
    def acting(self) -> Settings:
        """The settings that are not idle."""
        idle = self.idle
        return {key: value for key, value in self.settings.items() if not key.startswith(idle)}


def find_shared(setups: Sequence[Setup]) -> dict[str, str]:
    """Return the settings that have one value in all the setups on which they act."""
    every = [(setup.settings, setup.idle) for setup in setups]
    shared = {}
    for key in dict.fromkeys(key for settings, _ in every for key in settings):
        values = {settings.get(key) for settings, idle in every if not key.startswith(idle)}
        if len(values) == 1 and (value := values.pop()) is not None:
            shared[key] = value
    if setups and all(setup.is_alone or setup.settings.get("workers") == "1" for setup in setups):
        shared["workers"] = "1"
    return shared


def join_requests(setups: Sequence[Setup]) -> set[str]:
    """Return the keys that the user has set for any of some setups."""
    return {key for setup in setups for key in setup.request}
