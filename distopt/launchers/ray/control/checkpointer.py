"""Consistent checkpoints in every mode: new commits wait until the backend is at a cut and its state is copied."""

import asyncio
from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

from distopt.launchers.ray.transport.pieces import Assembly, Messages, Piece
from distopt.records import Checkpoint
from distopt.runs.checkpoints import pack, unpack
from distopt.runs.stops import Cause, Stop
from distopt.system.files import scratch

POLL_S = 0.002  # between two looks at whether a cut is reached


class Cut(NamedTuple):
    """A checkpoint, and how many rows and snapshots precede it."""

    checkpoint: Checkpoint  # without its arrays
    arrays: Messages
    rows: int
    events: int
    snapshots: int


class Checkpointer:
    """Takes and restores the checkpoints of a `Controller`."""

    def __init__(self, control: Any) -> None:
        self._control = control
        self._running = asyncio.Event()
        self._running.set()
        self._task: asyncio.Future[None] | None = None
        self._cut: Cut | None = None  # until the driver has it
        self._then: Stop | None = None
        self._last = 0  # the update of the last checkpoint
        self._received = Assembly()  # of the checkpoint to restore

    @property
    def paused(self) -> bool:
        """Whether new commits wait."""
        return not self._running.is_set()

    def pause(self) -> None:
        """Let new commits wait, unless training has ended."""
        if self._control.ended is None:
            self._running.clear()

    def resume(self) -> None:
        """Let commits pass again."""
        self._running.set()

    async def resumed(self) -> None:
        """Wait until commits pass."""
        await self._running.wait()

    async def until(self, reached: Callable[[], bool]) -> None:
        """Wait for a condition that other calls bring about."""
        while not reached():
            await asyncio.sleep(POLL_S)

    def request(self, then: Stop | None = None) -> None:
        """Begin a checkpoint unless one is under way; `Controller.news` brings it. With `then` training ends there."""
        self._then = self._then or then
        if self._task is None and self._control.ended is None:
            self._task = asyncio.ensure_future(self._take())
            self._task.add_done_callback(self._continue)

    def cancel(self) -> None:
        """Give up the checkpoint under way."""
        if self._task:
            self._task.cancel()

    def after(self, update: int) -> Cut | None:
        """Return the checkpoint if it is later than one that the driver has; else forget it."""
        if self._cut and self._cut.checkpoint.update <= update:
            self._cut = None
        return self._cut

    def message(self, index: int) -> list[Piece]:
        """Return a part of the checkpoint's arrays."""
        assert self._cut is not None, "it is kept until the driver has it"
        return self._cut.arrays[index]

    def receive(self, message: Sequence[Piece]) -> None:
        """Take a part of the arrays for `restore`."""
        self._received.add(message)

    async def _take(self) -> None:
        control = self._control
        others = await control.backend.quiesce()
        own = self.state()
        if own.update > self._last and control.sound:
            counts = control.recorded, len(control.members.events), len(control.snapshots)
            whole = joined(own, others)
            self._cut, self._last = Cut(whole._replace(arrays={}), Messages(whole.arrays), *counts), own.update

    def _continue(self, task: asyncio.Future[None]) -> None:
        self._task = None
        if not task.cancelled() and (error := task.exception()):
            self._control.halt(Stop(Cause.FAILURE, f"a checkpoint failed: {type(error).__name__}: {error}"))
        if self._then:
            self._control.end(self._then)
        self.resume()
        self._control.backend.resume()

    def state(self) -> Checkpoint:
        """Return a copy of this actor's state."""
        control = self._control
        control.read()
        arrays, numbers = control.backend.save()
        kept = control.local_states.save(control.backend.kept_with())
        copied = scratch.copies(pack(arrays | {"kept": kept}))
        numbers |= {"members": control.members.save(), "samples": control.samples, "epoch": control.epoch}
        numbers |= {"exchanges": control.exchanges, "kept": list(kept)}
        return Checkpoint(control.backend.version, control.time_s, copied, numbers)

    def restore(self, saved: Checkpoint) -> None:
        """Restore what `state` returned, with the arrays that were received."""
        control, numbers = self._control, saved.numbers
        arrays, self._received = self._received.arrays, Assembly()
        control.backend.load(unpack(control.backend.like(numbers), arrays), numbers)
        kept = unpack({"kept": control.local_states.like(numbers["kept"])}, arrays, on_host=True)
        control.local_states.load(kept["kept"], control.backend.kept_with())
        control.members.load(numbers["members"])
        control.time_s, control.samples, control.exchanges = saved.time_s, numbers["samples"], numbers["exchanges"]
        control.cadence.resume(saved.update, saved.time_s, saved.update)
        self._last = saved.update


def joined(first: Checkpoint, others: Sequence[Checkpoint]) -> Checkpoint:
    """Return the checkpoint of a run, given the states of its server-side actors."""
    if not others:
        return first
    arrays = {f"server{i}/{name}": array for i, each in enumerate(others, 1) for name, array in each.arrays.items()}
    numbers = {**first.numbers, "others": [[each.update, each.time_s, each.numbers] for each in others]}
    return first._replace(arrays={**first.arrays, **arrays}, numbers=numbers)


def split(whole: Checkpoint) -> list[Checkpoint]:
    """Return the states of which `joined` made a checkpoint."""
    arrays, found = dict(whole.arrays), []
    for i, (update, time_s, numbers) in enumerate(whole.numbers.get("others", ()), 1):
        names = [name for name in arrays if name.startswith(f"server{i}/")]
        found.append(Checkpoint(update, time_s, {name.partition("/")[2]: arrays.pop(name) for name in names}, numbers))
    return [whole._replace(arrays=arrays), *found]
