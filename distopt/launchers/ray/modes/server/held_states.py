"""Workers without a slot for their states, as on other nodes, hold these, and the server fetches them for a checkpoint.

A worker holds the states of its last two commits. While the server's gate is closed, it gets at most one commit beyond
the cut, so it still has the state that belongs to the cut.
"""

import asyncio
from collections.abc import Callable, Sequence

from distopt.launchers.ray.control import local_state
from distopt.launchers.ray.control.backend import ServerParts
from distopt.launchers.ray.modes.server.protocol import StateHolderApi
from distopt.launchers.ray.transport.link import Actor, Link
from distopt.system.files.untrusted import in_words
from distopt.training.plan.experiment import Experiment
from distopt.training.plan.shapes import shapes
from distopt.training.server.messages import Delivery
from distopt.training.spec.execution import FaultPolicy
from distopt.trees import tree_bytes


def always_sends_state(faults: FaultPolicy) -> bool:
    """Return whether a replacement continues from a worker's last commit, and not from a checkpoint."""
    return faults.replaces_workers and not faults.restarts_all


def may_inherit_after(faults: FaultPolicy, commit: Delivery) -> bool:
    """Return whether a worker may be recalled after a commit to do a lost one's work, for which it needs its state."""
    return commit.last and faults.continues_without_workers


def list_state_traffic(experiment: Experiment) -> list[str]:
    """Return a warning if recovery from a lost worker makes workers upload their states."""
    policy = experiment.spec.execution.faults.on_worker_loss
    state_bytes = tree_bytes(local_state.layout(experiment))
    if not state_bytes:
        return []
    cost = f"launcher.on_worker_loss={policy}: a worker on another node than its server uploads {in_words(state_bytes)}"
    if always_sends_state(experiment.spec.execution.faults):
        commit = in_words(tree_bytes(shapes(experiment).message))
        return [
            f"{cost} of state with every commit of {commit}, which takes time and is not in bytes_up; "
            "to time the method alone, set launcher.on_worker_loss=fail"
        ]
    if policy == "continue" and not experiment.budget.is_shared:  # else nobody takes over a window
        return [f"{cost} of state with its last commit and with each window that it takes over, beside bytes_up"]
    return []


class StateHolders:
    """The workers that hold their own states, as their server knows them."""

    def __init__(self, parts: ServerParts) -> None:
        self._faults = parts.setup.spec.execution.faults
        self._server = parts.server
        self._ending = parts.ending
        self._local_states = parts.local_states
        self._holders: dict[int, StateHolderApi] = {}  # by worker

    def add(self, workers: Sequence[int], actor: Actor) -> None:
        """Note the actor that holds the states of some workers."""
        self._holders |= dict.fromkeys(workers, StateHolderApi(Link(actor)))

    def remove(self, workers: Sequence[int]) -> None:
        """Forget the actor of some lost workers."""
        for worker in workers:
            self._holders.pop(worker, None)

    def holds(self, commit: Delivery) -> bool:
        """Return whether the state at a commit has stayed with its worker."""
        return commit.worker in self._holders and not may_inherit_after(self._faults, commit)

    async def fetch_states(self, is_needed: Callable[[int], bool]) -> None:
        """Fetch the states that a checkpoint lacks. The gate must be closed."""
        if missing := [worker for worker in self._holders if is_needed(worker) and self._is_missing(worker)]:
            await asyncio.gather(*map(self._fetch_state, missing))

    def _is_missing(self, worker: int) -> bool:
        return self._local_states.get(worker, self._server.applied[worker]) is None

    async def _fetch_state(self, worker: int) -> None:
        from ray.exceptions import RayActorError

        sequence = self._server.applied[worker]
        try:
            state = await self._holders[worker].read_state.call_async(worker, sequence)
        except RayActorError, TimeoutError:
            if self._ending.has_ended:
                return
            await asyncio.Event().wait()  # until the driver notices the loss, which cancels the checkpoint
            raise
        if state is not None:  # else it has not committed since it started afresh
            self._local_states.put(worker, sequence, state)
