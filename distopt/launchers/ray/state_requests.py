"""The driver's request that workers keep their states, so that a checkpoint can follow; see `local_state`."""

from collections.abc import Sequence
from contextlib import suppress

from distopt.launchers.ray.protocol import WorkerApi
from distopt.launchers.ray.remote import Pending, wait_for_all
from distopt.launchers.ray.transport.link import POLL_S
from distopt.system.files.scratch import NoRoom


class StateRequest:
    """Asks some worker actors at once. A silent one holds up the checkpoint, but not the driver."""

    def __init__(self, actors: Sequence[WorkerApi]) -> None:
        self._actors = actors
        self._calls: list[Pending[str | None]] = [actor.keep_states.submit() for actor in actors]

    def poll(self) -> bool:
        """Wait a moment, and return whether all have answered; raises NoRoom if one cannot keep its states."""
        from ray.exceptions import RayError

        if not wait_for_all(self._calls, POLL_S) or not all(call.poll() for call in self._calls):
            return False
        for call in self._calls:
            with suppress(RayError):  # the monitor reports a loss
                if problem := call.get():
                    raise NoRoom(problem)
        return True

    def withdraw(self) -> None:
        """Let the workers go on without copies of their states."""
        for actor in self._actors:
            actor.stop_keeping_states.submit()
