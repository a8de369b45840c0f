"""Several parameter servers, each with a contiguous shard of the parameters."""

import math
import time
from collections import deque
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor

from distopt.launchers.ray.control.mode import Mode, NodeMap, ServerSpec
from distopt.launchers.ray.modes.shards.backend import FollowerShard, LeaderShard
from distopt.launchers.ray.modes.shards.client import ShardClient, find_shard_shapes
from distopt.launchers.ray.modes.shards.colocation import list_shard_nodes
from distopt.launchers.ray.modes.shards.protocol import LeaderApi
from distopt.launchers.ray.protocol import JournalPosition, Report, ServerApi, ServerSetup
from distopt.optimizers.parts import probes
from distopt.records import Row
from distopt.rules import Params
from distopt.runs.stops import Cause, Stop
from distopt.system.files.untrusted import in_words
from distopt.training.evaluation.stopping import StopPolicy
from distopt.training.plan.experiment import Experiment
from distopt.training.plan.shapes import shapes
from distopt.training.server.parts import join, view_from_shard
from distopt.training.spec.limits import StopCriteria
from distopt.trees import tree_bytes

ARRIVAL_S = 0.5  # for the parts of the commits that are under way when a worker is lost


class FollowerLog:
    """What the driver has read of a follower's journal."""

    def __init__(self, server: ServerApi) -> None:
        self._server = server
        self.rows: dict[tuple[int, int], Row] = {}  # by worker and sequence number, until they are joined
        self.position = JournalPosition()
        self.snapshots = 0
        self.stop: Stop | None = None

    def refresh(self) -> None:
        """Fetch what is new."""
        report = self._server.fetch_report(self.position, checkpointed_update=0)
        self.rows |= {_identify_commit(row): row for row in report.commits}
        self.position = report.position
        self.snapshots = report.snapshots
        self.stop = report.stop


class Sharded(Mode):
    """Joins what the shards record and keep."""

    client = ShardClient
    restarts = True  # a follower may lack its shard of a lost worker's last commit
    spreads_snapshots = True

    def __init__(self, experiment: Experiment, servers: Sequence[ServerApi]) -> None:
        super().__init__(experiment, servers)
        self._followers = [FollowerLog(server) for server in servers[1:]]
        self._unmatched_rows: deque[Row] = deque()  # of the leader, until all followers have sent theirs
        self._is_settled = False
        self._coded_shards = experiment.spec.recipe.coded_shards

    @classmethod
    def plan_servers(cls, experiment: Experiment, setup: ServerSetup, nodes: NodeMap) -> list[ServerSpec]:
        """Return the leader and the followers, on the nodes for shards in turn."""
        node_cycle = list_shard_nodes(experiment, nodes)
        source = view_from_shard(experiment).source
        assert source is not None, "actors build their rules from the configuration"
        setup = setup._replace(source=source, shards=experiment.spec.execution.servers)
        specs = [ServerSpec(LeaderShard, setup._replace(shapes=find_shard_shapes(experiment, 0)), node_cycle[0])]
        for index in range(1, setup.shards):
            follower_setup = setup._replace(
                rank=index,
                shapes=find_shard_shapes(experiment, index),
                state_shapes=(),
                slot_shapes=(),
                stop_policy=StopPolicy(StopCriteria()),
            )
            specs.append(ServerSpec(FollowerShard, follower_setup, node_cycle[index % len(node_cycle)]))
        return specs

    @classmethod
    def list_extra_traffic(cls, experiment: Experiment) -> list[str]:
        """Return what a stop criterion costs."""
        warnings = []
        if experiment.evaluation.goals:
            size = in_words(tree_bytes(shapes(experiment).params))
            warnings.append(
                f"a stop criterion needs evaluations during training, and for each the shards send the center ({size}) "
                "to one node, which is not in bytes_down; raise evaluate.every to send less"
            )
        return warnings

    def fetch_report(self, checkpointed_update: int) -> Report:
        """Return the commits that all shards have applied, and the number of snapshots that all have."""
        report = super().fetch_report(checkpointed_update)
        self._unmatched_rows.extend(report.commits)
        with ThreadPoolExecutor(len(self._followers), thread_name_prefix="reading") as readers:
            list(readers.map(FollowerLog.refresh, self._followers))
        commits = self._join_complete_rows()
        if report.stop:
            self._is_settled = all(follower.stop for follower in self._followers)
        else:
            self._is_settled = not self._unmatched_rows
        self._adopt_divergence(report.stop)
        snapshots = min([report.snapshots, *(follower.snapshots for follower in self._followers)])
        return report._replace(commits=commits, snapshots=snapshots)

    def _join_complete_rows(self) -> list[Row]:
        rows = []
        while self._unmatched_rows:
            commit = _identify_commit(self._unmatched_rows[0])
            if not all(commit in follower.rows for follower in self._followers):
                break
            follower_rows = [follower.rows.pop(commit) for follower in self._followers]
            rows.append(self._join_row(self._unmatched_rows.popleft(), follower_rows))
        return rows

    def _join_row(self, leader_row: Row, follower_rows: Sequence[Row]) -> Row:
        row = {name: value for name, value in leader_row.items() if name not in probes.COLUMNS}  # they see one shard
        row["distance"] = math.sqrt(sum(shard["distance"] ** 2 for shard in (leader_row, *follower_rows)))
        if not self.experiment.spec.execution.shards_share_order:
            for index, shard in enumerate(follower_rows, 1):
                row |= {f"update_{index}": shard["update"], f"staleness_{index}": shard["staleness"]}
        if self._coded_shards > 1:  # which a replay must know
            row["shards"] = self._coded_shards
        return row

    def _adopt_divergence(self, leaders_stop: Stop | None) -> None:
        """End training as the follower did that diverged first, since only it sees its shard of the center."""
        divergences = [
            (follower.position.commits, follower.stop)
            for follower in self._followers
            if follower.stop and _is_divergence(follower.stop)
        ]
        leader_was_first = _is_divergence(leaders_stop) and not self._unmatched_rows
        if not divergences or leader_was_first:
            return
        _, stop = min(divergences, key=lambda pair: (pair[0], pair[1].reason or ""))
        if stop != leaders_stop:
            LeaderApi(self.first_server.link).overrule_stop(stop)
            self._is_settled = False

    def lose_workers(self, workers: Sequence[int], incarnation: int, reason: str) -> bool:
        """Give up lost workers, and let the others' commits reach all shards, so that a last checkpoint finds a cut."""
        leave_work = super().lose_workers(workers, incarnation, reason)
        if self.experiment.budget.synchrony.barrier(self.experiment.workers):  # else they follow the leader's order
            for follower in self.servers[1:]:
                follower.lose_workers(workers, incarnation, reason)
        time.sleep(ARRIVAL_S)
        return leave_work

    def check_settled(self) -> bool:
        """Return whether all followers have applied what the leader did, and have ended if it has."""
        return self._is_settled

    def close(self) -> list[int]:
        """Take a last snapshot, and return the updates of those that all shards have: some may be ahead."""
        updates_by_shard = [server.close() for server in self.servers]
        agreements = [len(set(updates)) == 1 for updates in zip(*updates_by_shard, strict=False)]
        return updates_by_shard[0][: [*agreements, False].index(False)]

    def fetch_center(self, index: int) -> Params:
        """Return the whole center of a snapshot."""
        return join([server.fetch_center(index) for server in self.servers], shapes(self.experiment).params)


def _is_divergence(stop: Stop | None) -> bool:
    return stop is not None and stop.cause is Cause.DIVERGENCE


def _identify_commit(row: Row) -> tuple[int, int]:
    return row["worker"], row["sequence"]
