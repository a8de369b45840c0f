"""The arrays of a run on real workers, from shapes alone: a lower bound on its memory.

`docs/reference/simulation.md` explains the parts.
"""

from math import ceil
from typing import NamedTuple

from distopt.launchers.memory import count_server_parts, count_worker_parts
from distopt.launchers.ray.control import local_state
from distopt.launchers.ray.hosts.layout import count_team
from distopt.launchers.ray.modes.gossip.peers import MessageBuffers
from distopt.launchers.ray.transport.shared_memory import Wire, room, spills
from distopt.training.checks.properties import gathers
from distopt.training.plan.experiment import Experiment
from distopt.training.plan.shapes import Shapes, replies, shapes
from distopt.trees import tree_bytes


class Memory(NamedTuple):
    """Bytes of the parts of one `server` and of one `worker`, and of the fullest node in all."""

    parts: dict[str, dict[str, int]]
    node: int

    @property
    def totals(self) -> dict[str, int]:
        """Return the bytes of one `server`, one `worker` and the fullest `node`."""
        return {who: sum(parts.values()) for who, parts in self.parts.items()} | {"node": self.node}


def memory(experiment: Experiment, servers: int = 1, nodes: int = 1) -> Memory:
    """Return the memory of a run whose workers and servers are dealt evenly to nodes."""
    layout, workers = shapes(experiment), experiment.workers
    frozen = tree_bytes(experiment.problem.model.backend.frozen)  # shared on a node
    if experiment.mode == "allreduce":
        worker = count_worker_parts(experiment) | {"slots": 0}
        combined = tree_bytes(layout.message) * (workers if gathers(experiment) else 1)
        worker["sum"] = max(0, combined - worker["gradients"])  # which are freed by then
        return Memory({"worker": worker}, ceil(workers / nodes) * sum(worker.values()) + frozen)
    slots = _slots(experiment, layout)
    of_servers = count_server_parts(experiment) | {"slots": _count_server_slots(experiment, layout, slots)}
    server = {part: ceil(size / servers) for part, size in of_servers.items()}
    worker = count_worker_parts(experiment) | {"slots": slots if nodes > 1 else 0}
    here = ceil(servers / nodes)
    common = worker["slots"] * here // servers  # lies in the slots of the servers on this node
    team_size = count_team(experiment.spec.execution)
    on_devices = sum(worker.values()) - worker["slots"]
    actors = ceil(workers * team_size / nodes)
    leaders = ceil(actors / team_size)
    if team_size > 1:  # the leader joins the shards of what it sends
        worker["gathered"] = tree_bytes(layout.message) + tree_bytes(local_state.layout(experiment))
    hosted = actors * on_devices // team_size + leaders * (sum(worker.values()) - on_devices - common)
    return Memory({"server": server, "worker": worker}, here * sum(server.values()) + hosted + frozen)


def _count_server_slots(experiment: Experiment, layout: Shapes, slots: int) -> int:
    """Return the bytes of all workers' slots. Behind a barrier they share those of the reply."""
    rules, workers = experiment.method.optimizer, experiment.workers
    has_own_replies = experiment.method.peering or replies(experiment) or rules.worker.pull
    if has_own_replies or not rules.synchrony.barrier(workers):
        return workers * slots
    return workers * slots - (workers - 1) * 2 * Wire(layout.reply).buffer_bytes


def _slots(experiment: Experiment, layout: Shapes) -> int:
    """Return the bytes of shared memory for what one worker exchanges."""
    kept = local_state.layout(experiment) if experiment.spec.execution.launcher != "replay" else ()
    kept = () if spills(experiment.workers, tree_bytes(kept)) else kept
    if experiment.method.peering and not experiment.method.peering.meetings:
        return room(*MessageBuffers(experiment.method.peering, layout).list_slot_sizes(Wire(kept)))
    return room(*[Wire(tree).buffer_bytes for tree in (layout.message, layout.reply, layout.center, kept)])
