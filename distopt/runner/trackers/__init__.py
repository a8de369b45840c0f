"""Trackers: records of a run for other tools, besides distopt's own; only the driver calls them, never workers.

Each is a module with a function `start(config, info, folder, place) -> Tracker`. A tracker that fails is dropped with a
warning, and the run goes on.
"""

import importlib
import math
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any, Protocol

from distopt.records import News
from distopt.runs.environment import conceal_config, conceal_messages
from distopt.system.extras import optional

DROPPED = "trackers={} is dropped, the run continues"
IDENTITIES = {"update", "worker", "sequence", "time_s"}  # columns of a commit that are not measurements


class Tracker(Protocol):
    """The interface to a tool."""

    def log(self, update: int, values: Mapping[str, float]) -> None:
        """Record measurements by name, made after an update."""

    def undo(self, update: int) -> None:
        """Forget what was recorded after an update, because it will be made again; where a tool cannot, it stays."""

    def finish(self, status: str, summary: Mapping[str, Any]) -> None:
        """Record the run's status and the numbers of `summary.json`, and close."""


class Tracking:
    """Passes a run's news to all its trackers, and drops those that fail."""

    def __init__(
        self,
        config: Mapping[str, Any],
        info: Mapping[str, Any],
        folder: Path,
        every: int,
        warn: Callable[[str], None],
    ) -> None:
        """Start the trackers in `config["trackers"]`.

        Args:
            config: the resolved configuration.
            info: the content of `run.json` at the start.
            folder: the run's folder.
            every: updates over which the columns of commits are averaged.
            warn: called once with a message for each tracker that is dropped.
        """
        self._every = every
        self._metrics = info["metrics"]
        self._warn = warn
        self._commits: list[dict[str, Any]] = []
        self._trackers: dict[str, Tracker] = {}
        place = Path(config["trackers_output"] or folder).absolute()
        for name in config["trackers"]:
            self._start(name, conceal_config(config), conceal_messages(info, config), folder, place)

    def log(self, news: News) -> None:
        """Pass on the means of the commits' columns and the evaluations of the center."""
        if not self._trackers:
            return
        self._commits += news.commits
        if self._commits and self._commits[-1]["update"] - self._commits[0]["update"] + 1 >= self._every:
            self._flush()
        for row in news.evals:
            names = [*(metric["name"] for metric in self._metrics), "time_s"]
            self._log(row["update"], {f"{row['split']}/{name}": row[name] for name in names})

    def undo(self, update: int) -> None:
        """Forget what came after an update: it will be made again."""
        self._commits = [row for row in self._commits if row["update"] <= update]
        self._each(lambda tracker: tracker.undo(update))

    def finish(self, status: str, summary: Mapping[str, Any]) -> None:
        """Close all trackers."""
        if self._commits:
            self._flush()
        self._each(lambda tracker: tracker.finish(status, summary))

    def _start(self, name: str, *arguments: Any) -> None:
        with optional(DROPPED.format(name), self._warn):
            try:
                self._trackers[name] = importlib.import_module(f"{__name__}.{name}").start(*arguments)
            except ModuleNotFoundError as error:
                self._warn(
                    f"trackers={name} needs {error.name}: pip install 'distopt[{name}]'; the run continues without it"
                )

    def _flush(self) -> None:
        rows, self._commits = self._commits, []
        names = [name for name, value in rows[0].items() if name not in IDENTITIES and isinstance(value, int | float)]
        means = {f"commits/{name}": _mean([row.get(name) for row in rows]) for name in names}
        self._log(rows[-1]["update"], means | {"commits/time_s": rows[-1]["time_s"]})

    def _log(self, update: int, values: Mapping[str, float]) -> None:
        finite = {name: float(value) for name, value in values.items() if value is not None and math.isfinite(value)}
        self._each(lambda tracker: tracker.log(update, finite))

    def _each(self, call: Callable[[Tracker], None]) -> None:
        """Call all trackers; close and drop those that fail."""
        for name, tracker in list(self._trackers.items()):
            with optional(DROPPED.format(name), partial(self._drop, name)):
                call(tracker)

    def _drop(self, name: str, warning: str) -> None:
        self._warn(warning)
        with suppress(Exception):
            self._trackers.pop(name).finish("interrupted", {})


def _mean(values: Sequence[float | None]) -> float:
    """Return the mean of the finite values: a dropped commit has no norm."""
    known = [value for value in values if value is not None and math.isfinite(value)]
    return sum(known) / len(known) if known else math.nan
