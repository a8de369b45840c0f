"""The stored form of a server's state, and of a run's checkpoint as the states of all its servers."""

from collections.abc import Sequence

from distopt.launchers.ray.control.backend import Backend
from distopt.records import Checkpoint
from distopt.runs.checkpoints import pack, unpack
from distopt.system.files import scratch


def copy_state(backend: Backend) -> Checkpoint:
    """Return a copy of one server's state."""
    backend.record_last_update()
    journal = backend.journal
    arrays, numbers = backend.save()
    local_states = backend.local_states.save(backend.server.applied)
    numbers |= {
        "members": backend.members.save(),
        "samples": journal.samples,
        "epoch": backend.setup.epoch,
        "exchanges": journal.exchanges,
        "checkpoint_s": journal.checkpoint_s,
        "kept": list(local_states),
    }
    copies = scratch.copies(pack(arrays | {"kept": local_states}))
    return Checkpoint(backend.version, journal.update_time_s, copies, numbers)


def restore_state(backend: Backend, state: Checkpoint) -> None:
    """Restore what `copy_state` returned."""
    numbers = dict(state.numbers)
    backend.load(unpack(backend.describe_arrays(numbers), state.arrays), numbers)
    local_states = unpack({"kept": backend.local_states.like(numbers["kept"])}, state.arrays, on_host=True)
    backend.local_states.load(local_states["kept"], backend.server.applied)
    backend.members.load(numbers["members"])
    journal = backend.journal
    journal.update_time_s = state.time_s
    journal.samples = numbers["samples"]
    journal.exchanges = numbers["exchanges"]
    journal.checkpoint_s = numbers["checkpoint_s"]
    journal.cadence.resume(state.update, state.time_s, state.update)


def join_states(first: Checkpoint, others: Sequence[Checkpoint]) -> Checkpoint:
    """Return the checkpoint of a run, given the states of its servers."""
    if not others:
        return first
    arrays = dict(first.arrays)
    for index, state in enumerate(others, 1):
        arrays |= {f"server{index}/{name}": array for name, array in state.arrays.items()}
    numbers = {**first.numbers, "others": [[state.update, state.time_s, state.numbers] for state in others]}
    return first._replace(arrays=arrays, numbers=numbers)


def split_states(checkpoint: Checkpoint) -> list[Checkpoint]:
    """Return the states of which `join_states` made a checkpoint."""
    remaining = dict(checkpoint.arrays)
    others = []
    for index, (update, time_s, numbers) in enumerate(checkpoint.numbers.get("others", ()), 1):
        prefix = f"server{index}/"
        names = [name for name in remaining if name.startswith(prefix)]
        arrays = {name.removeprefix(prefix): remaining.pop(name) for name in names}
        others.append(Checkpoint(update, time_s, arrays, numbers))
    return [checkpoint._replace(arrays=remaining), *others]
