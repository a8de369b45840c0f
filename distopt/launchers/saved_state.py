"""Typed records of what the training loops keep in a checkpoint. Only they know the stored keys."""

from collections.abc import Mapping, Sequence
from enum import Enum, auto
from typing import Any, NamedTuple

from distopt.records import Checkpoint
from distopt.training.schedule.progress import Progress


class LoopState(NamedTuple):
    """What both training loops keep, in one process and on Ray."""

    evaluated: int  # the last update with an evaluation
    held_since: float | None  # see `StopPolicy`
    seconds: Mapping[str, float]  # spent in each phase, see `Watch`

    @classmethod
    def read(cls, checkpoint: Checkpoint) -> "LoopState":
        """Return the state in a checkpoint."""
        numbers = checkpoint.numbers
        return cls(numbers["evaluated"], numbers["since"], numbers["seconds"])

    def add_to(self, checkpoint: Checkpoint) -> Checkpoint:
        """Return a checkpoint with this state."""
        numbers = {"evaluated": self.evaluated, "since": self.held_since, "seconds": self.seconds}
        return checkpoint._replace(numbers={**checkpoint.numbers, **numbers})


class EngineKind(Enum):
    """How a simulation computes its windows. Each kind rounds differently, and has its own checkpoints."""

    SINGLE = auto()  # one window at a time, with the programs of a real worker
    BATCHED = auto()  # many windows in one batch
    CHAINED = auto()  # many updates in one compiled call

    @property
    def is_vectorized(self) -> bool:
        """Whether all workers are rows of the same arrays."""
        return self is not EngineKind.SINGLE


class EngineState(NamedTuple):
    """What only the loop in one process keeps."""

    taken: int  # entries of the commit order so far
    counters: Mapping[str, Any]  # what `Engine.save` returned beside the arrays

    @classmethod
    def read(cls, checkpoint: Checkpoint) -> "EngineState":
        """Return the state in the checkpoint of a simulation or a replay."""
        return cls(checkpoint.numbers["taken"], checkpoint.numbers["engine"])

    def add_to(self, checkpoint: Checkpoint) -> Checkpoint:
        """Return a checkpoint with this state."""
        return checkpoint._replace(numbers={**checkpoint.numbers, "taken": self.taken, "engine": self.counters})

    @property
    def kind(self) -> EngineKind:
        """The engine that wrote it. The format has no name for it, so its counters tell."""
        if "chained" in self.counters:
            return EngineKind.CHAINED
        return EngineKind.BATCHED if "idle" in self.counters else EngineKind.SINGLE

    @property
    def commits(self) -> Sequence[int]:
        """The number of each worker's commits so far."""
        return list(self.counters["sequence"])

    @property
    def steps(self) -> Sequence[int]:
        """The local steps of each worker's commits so far, without those of a window that was computed ahead."""
        steps = []
        for place, commits in zip(self.counters["itineraries"], self.commits, strict=True):
            is_ahead = place["windows"] > commits
            steps.append(place["step"] - place["last"] if is_ahead else place["step"])
        return steps

    @property
    def progress(self) -> Progress:
        """The progress of a run with one server."""
        return Progress(**self.counters.get("server", self.counters)["progress"])

    @property
    def admission(self) -> Mapping[str, Any] | None:
        """What `Admission.save` returned in a run with one server; None if its engine needs no admission."""
        saved: Mapping[str, Any] | None = self.counters.get("server", self.counters)["admission"]
        return saved
