"""The parameter servers of a run, seen from the driver: what several of them tell is put together."""

import math
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from distopt.errors import ConfigError
from distopt.optimizers.parts import probes
from distopt.records import Row
from distopt.runs.checkpoints import wanted
from distopt.training.experiment import Experiment
from distopt.training.parts import inseparable, join
from distopt.training.shapes import shapes

Ask = Callable[..., Any]


def check(experiment: Experiment) -> None:
    """Raise ConfigError if an experiment needs a single server, and has several: for parts, or for regions."""
    config, settings, above = experiment.config, experiment.config["launcher"], experiment.optimizer.above
    if (count := settings["servers"]) == 1 and not above:
        return
    given = f"optimizer={config['optimizer']['name']}" if above else f"launcher.servers={count}"
    if above and count > 1:
        raise ConfigError(f"launcher.servers={count} {given}: each region has one server; set launcher.servers=1")
    if experiment.peering:
        raise ConfigError(f"{given}: decentralized training has no server; set launcher.servers=1")
    if count > experiment.parameters:
        raise ConfigError(f"{given}: the model has {experiment.parameters:,} parameters, and each needs one of its own")
    only = (
        ("on_bad_commit", config["on_bad_commit"], "stop"),
        ("launcher.on_worker_loss", settings["on_worker_loss"], "fail"),
        ("launcher.chaos", settings["chaos"], None),
        ("resume", config["resume"], None),
    )
    for key, value, possible in only:
        if value != possible:
            way = "null" if possible is None else possible
            raise ConfigError(f"{given} {key}={value}: only a single server can do that; set {key}={way}")
    if wanted(config):
        way = "set checkpoint.every=null checkpoint.seconds=null"
        raise ConfigError(f"{given}: only a single server keeps checkpoints; {way}")
    if above:
        return
    if grace := experiment.optimizer.synchrony.grace:
        raise ConfigError(f"{given} quorum.grace={grace:g}: only a single server can wait for it; set quorum.grace=0")
    synchrony, workers = experiment.optimizer.synchrony, experiment.workers
    partial = any(1 < size < workers for size in synchrony.quorums(workers))
    if settings["consistency"] == "per_shard" and (partial or synchrony.max_staleness is not None):
        why = f"optimizer={config['optimizer']['name']}: each server would leave out commits of others"
        raise ConfigError(f"launcher.consistency=per_shard {why}; set launcher.consistency=snapshot")
    if words := inseparable(experiment):
        name = config["optimizer"]["name"]
        raise ConfigError(f"{given} optimizer={name}: {words}; set launcher.servers=1")


class Servers:
    """The servers of a run: one, or the first of several and the others. The driver talks to the first one.

    Args:
        actors: in the order of their parts.
        ask: calls a method of an actor; raises `Lost`.
        experiment: the run.
    """

    def __init__(self, actors: Sequence[Any], ask: Ask, experiment: Experiment) -> None:
        self.actors = actors
        self._others = () if experiment.optimizer.above else actors[1:]  # that have further parts
        self._ask, self._experiment = ask, experiment
        self._apart = experiment.config["launcher"]["consistency"] == "per_shard"
        self._rows: deque[Row] = deque()  # of the first server, until all others have told theirs
        self._found: list[dict[tuple[int, int], Row]] = [{} for _ in self._others]
        self._seen = [0] * len(self._others)
        self.settled = not self._others  # whether all others have applied what the first one did, and ended

    def complete(self, rows: list[Row], snapshots: int) -> tuple[list[Row], int]:
        """Return the rows of commits that all servers have applied, and the number of snapshots that all have.

        Args:
            rows: new ones of the first server.
            snapshots: that it has.
        """
        if not self._others:
            return rows, snapshots
        self._rows.extend(rows)
        self.settled = True
        for i, actor in enumerate(self._others):
            told, _, there, ended = self._ask(actor, "news", self._seen[i], 0)
            self.settled = self.settled and ended is not None
            self._seen[i] += len(told)
            self._found[i] |= {_key(row): row for row in told}
            snapshots = min(snapshots, there)
        ready = []
        while self._rows and all(_key(self._rows[0]) in found for found in self._found):
            row = self._rows.popleft()
            ready.append(self._joined(row, [found.pop(_key(row)) for found in self._found]))
        return ready, snapshots

    def _joined(self, first: Row, others: Sequence[Row]) -> Row:
        """Return the row of a commit from those that all servers have of it."""
        row = {name: value for name, value in first.items() if name not in probes.COLUMNS}  # they are of one part
        row["distance"] = math.sqrt(sum(each["distance"] ** 2 for each in (first, *others)))
        if self._apart:
            for i, each in enumerate(others, 1):
                row |= {f"update_{i}": each["update"], f"staleness_{i}": each["staleness"]}
        return row

    @property
    def _parts(self) -> Sequence[Any]:
        """Return the actors that together have what is evaluated."""
        return [self.actors[0], *self._others]

    def close(self) -> int:
        """Take a last snapshot, and return the number of snapshots.

        After a failure some servers may have applied more than others; snapshots that not all have do not count.
        """
        counts = [self._ask(actor, "close") for actor in self._parts]
        if not self._others:
            return int(counts[0])
        updates = [self._ask(actor, "updates") for actor in self._parts]
        same = [len(set(each)) == 1 for each in zip(*updates, strict=False)]
        return same.index(False) if False in same else len(same)

    def snapshot(self, index: int) -> list[Any]:
        """Return references to a snapshot, or to the parts of it."""
        return [actor.call.remote("snapshot", index) for actor in self._parts]

    def final(self) -> Any:
        """Return what is kept of the last snapshot."""
        if not self._others:
            return self._ask(self.actors[0], "final")
        last = self.close() - 1
        parts = [self._ask(actor, "final", last) for actor in self._parts]
        return join(parts, shapes(self._experiment).params)


def _key(row: Mapping[str, Any]) -> tuple[int, int]:
    return row["worker"], row["sequence"]
