"""Several parameter servers, each with a contiguous shard of the parameters."""

import math
from collections import deque
from collections.abc import Sequence
from functools import partial
from typing import Any

from distopt.launchers.ray.control.controller import Report
from distopt.launchers.ray.control.mode import Mode, ServerSpec
from distopt.launchers.ray.modes.shards.backend import FollowerShard, LeaderShard
from distopt.launchers.ray.modes.shards.client import ShardClient
from distopt.optimizers.parts import probes
from distopt.records import Row
from distopt.rules import modes
from distopt.runs.stops import Cause
from distopt.training.plan.shapes import shapes
from distopt.training.server.parts import join


class Sharded(Mode):
    """Joins what the shards record and keep."""

    client = ShardClient
    restarts = True  # a follower may lack its shard of a lost worker's last commit

    def servers(self, here: str, workers: Sequence[str], nodes: Sequence[str]) -> list[ServerSpec]:
        """Return the leader on the driver's node, and the followers on all nodes in turn."""
        count, turns = modes.servers(self.experiment.config), [here, *sorted(set(nodes) - {here})]
        self._rows: deque[Row] = deque()  # of the leader, until all followers have sent theirs
        self._found: list[dict[tuple[int, int], Row]] = [{} for _ in range(1, count)]
        self._seen, self._settled = [0] * (count - 1), False
        backends = [partial(FollowerShard if i else LeaderShard, i) for i in range(count)]
        return [ServerSpec(backend, turns[i % len(turns)]) for i, backend in enumerate(backends)]

    def complete(self, report: Report) -> Report:
        """Return the commits that all shards have applied, and the number of snapshots that all have."""
        self._rows.extend(report.commits)
        others = [self.ask(actor, "news", seen, 0) for actor, seen in zip(self.actors[1:], self._seen, strict=True)]
        for i, each in enumerate(others):
            self._seen[i] += len(each.commits)
            self._found[i] |= {_key(row): row for row in each.commits}
        ready = []
        while self._rows and all(_key(self._rows[0]) in found for found in self._found):
            row = self._rows.popleft()
            ready.append(self._joined(row, [found.pop(_key(row)) for found in self._found]))
        self._settled = all(each.ended for each in others) if report.ended else not self._rows
        self._follow_divergence(report, others)
        return report._replace(commits=ready, snapshots=min(each.snapshots for each in (report, *others)))

    def _follow_divergence(self, leader: Report, followers: Sequence[Report]) -> None:
        """End training as the follower did that diverged first, since only it sees its shard of the center."""
        endings = [
            (seen, each.ended)
            for seen, each in zip(self._seen, followers, strict=True)
            if each.ended and _diverged(each)
        ]
        if not endings or (_diverged(leader) and not self._rows):
            return
        _, ending = min(endings, key=lambda pair: (pair[0], pair[1].reason or ""))
        if ending != leader.ended:
            self.ask(self.actors[0], "overrule", ending)
            self._settled = False

    def _joined(self, first: Row, others: Sequence[Row]) -> Row:
        row = {name: value for name, value in first.items() if name not in probes.COLUMNS}  # they are of one shard
        row["distance"] = math.sqrt(sum(each["distance"] ** 2 for each in (first, *others)))
        if self.experiment.config["launcher"]["consistency"] == "per_shard":
            for i, each in enumerate(others, 1):
                row |= {f"update_{i}": each["update"], f"staleness_{i}": each["staleness"]}
        return row

    def settled(self) -> bool:
        """Return whether all followers have applied what the leader did, and have ended if it has."""
        return self._settled

    def close(self) -> int:
        """Take a last snapshot, and return how many all shards have: after a failure some may be ahead."""
        updates = [self.ask(actor, "close") for actor in self.actors]
        same = [len(set(each)) == 1 for each in zip(*updates, strict=False)]
        return [*same, False].index(False)

    def snapshot(self, index: int) -> list[Any]:
        """Return references to the shards of a snapshot."""
        return [actor.call.remote("snapshot", index) for actor in self.actors]

    def final(self) -> Any:
        """Close, and return the last snapshot."""
        last = self.close() - 1
        return join([self.ask(actor, "final", last) for actor in self.actors], shapes(self.experiment).params)


def _diverged(report: Report) -> bool:
    return report.ended is not None and report.ended.cause is Cause.DIVERGENCE


def _key(row: Row) -> tuple[int, int]:
    return row["worker"], row["sequence"]
