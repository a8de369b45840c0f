"""The calls that the driver makes of an actor on a Ray cluster. None is idempotent, so none is ever repeated."""

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from distopt.launchers.ray.remote import ActorApi, remote_call
from distopt.launchers.ray.transport.link import Reference
from distopt.runner.attempts import Made
from distopt.system.files import transfer
from distopt.system.files.bundle import Bundle


class NodeApi(ActorApi):
    """See `Node` for what each call does."""

    @remote_call
    def where(self) -> tuple[str, str]:
        """Return Ray's name of the node, and its address."""

    @remote_call
    def adopt(self, code: Mapping[str, Bundle], working: str) -> None:
        """Use the user's code."""

    @remote_call
    def find(self, path: str, mark: str) -> str | None:
        """Return the folder with the node's copy of a path's files."""

    @remote_call
    def receive(self, message: transfer.Message) -> None:
        """Write a part of some files."""

    @remote_call
    def keep(self, mark: str) -> str:
        """Make the received files the node's copy."""

    @remote_call
    def make(self, configs: Sequence[Mapping[str, Any]], data: Sequence[Reference]) -> Made:
        """Make runs together."""

    @remote_call
    def stop(self) -> None:
        """Let the runs save what there is and end."""

    @remote_call
    def snapshot(self, index: int) -> Path | None:
        """Return a copy of the folder of one of the runs if it has a new checkpoint, or has just finished."""

    @remote_call
    def send(self, folder: Path | None = None) -> transfer.Message | None:
        """Return the first part of a folder, or the next part."""

    @remote_call
    def close(self) -> None:
        """Remove the actor's files."""
