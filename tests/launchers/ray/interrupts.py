"""Stops a run in threads at a checkpoint."""

from distopt.launchers.ray.control.backend import Backend
from distopt.launchers.ray.control.checkpointer import Checkpointer
from distopt.runs.stops import SIGNALLED


def interrupt_at(patch, *updates):
    """Have a checkpoint taken soon after each of some updates, and training end there."""
    checkpointers = {}
    create = Checkpointer.__init__
    publish = Backend.publish

    def note(checkpointer, backend, *parts):
        create(checkpointer, backend, *parts)
        checkpointers[backend] = checkpointer

    def interrupt(backend, applied, began):
        publish(backend, applied, began)
        if applied.deliveries and applied.version in updates:
            checkpointers[backend].request(then=SIGNALLED)

    patch.setattr(Checkpointer, "__init__", note)
    patch.setattr(Backend, "publish", interrupt)
