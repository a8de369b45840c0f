"""The remote calls that servers and workers answer in every exchange mode, and the records that these calls carry.

Each mode declares its own calls in `modes/MODE/protocol.py`. Once training has started, every call must be idempotent,
since links repeat a call whose outcome is unknown.
"""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

import numpy as np

from distopt.datasets import Dataset
from distopt.launchers.ray.remote import ActorApi, Stored, message_call, remote_call, state_call
from distopt.launchers.ray.team.members import Membership
from distopt.launchers.ray.transport.channel import Endpoint
from distopt.launchers.ray.transport.link import Actor
from distopt.records import Checkpoint, Row
from distopt.rules import Params
from distopt.runs.stops import Stop
from distopt.tasks.backend import PortableModel
from distopt.training.evaluation.stopping import StopPolicy
from distopt.training.pipeline.assembly import Source
from distopt.training.plan.cadence import Cadence
from distopt.training.plan.shapes import Shapes
from distopt.training.plan.weights import Weights
from distopt.training.schedule.progress import NO_PROGRESS, Progress
from distopt.training.server.messages import Delivery
from distopt.training.spec.resolve import RunSpec
from distopt.training.worker.state import LocalState, WorkerState

#: the shapes of the state that a server keeps of each worker; () if it keeps none
StateShapes = LocalState | WorkerState | tuple[()]
NO_COMMIT = -1  # the sequence number with which a new process asks for its first assignment


class SenderId(NamedTuple):
    """Identifies the process behind a worker's call, so that late calls of lost processes can be refused."""

    incarnation: int = 0  # how many processes of this worker were given up before
    epoch: int = 0  # how many sets of servers the run has had before

    @classmethod
    def read(cls, commit: Delivery) -> "SenderId":
        """Return the sender of a commit."""
        return cls(commit.incarnation, commit.epoch)

    @property
    def is_restarted(self) -> bool:
        """Whether the process replaces a lost one, or its servers were restored from a checkpoint."""
        return self.incarnation > 0 or self.epoch > 0


class ServerSetup(NamedTuple):
    """All that a server-side actor is made from."""

    spec: RunSpec
    source: Source  # of the rules
    shapes: Shapes  # of what this server receives and sends
    state_shapes: StateShapes
    step_limits: Sequence[int]  # the most local steps of each worker
    stop_policy: StopPolicy  # with the limits that this server checks
    last_round_sizes: Sequence[int] = ()  # of the smaller rounds that it compiles before training
    epoch: int = 0
    rank: int = 0  # among the run's servers
    own_workers: Sequence[int] | None = None  # that commit to this server; None: all
    shards: int = 1  # into which the parameters are divided
    slot_shapes: StateShapes = ()  # of the state that its slots have room for

    @property
    def workers(self) -> int:
        """The number of the run's workers."""
        return len(self.step_limits)


class WorkerSetup(NamedTuple):
    """All that a worker actor or an evaluator is made from."""

    spec: RunSpec
    dataset: Stored[Dataset | None]
    weights: Stored[Weights | None]
    converted: Stored[PortableModel | None]
    all_workers: int  # the number of the run's workers
    workers: Sequence[int] = ()  # that it hosts
    servers: Sequence[Actor] = ()
    sender: SenderId = SenderId()
    team: Membership = Membership()


class StepRange(NamedTuple):
    """Steps `first_step` to `end` of the budget of worker `owner`. Checkpoints store the fields in this order."""

    owner: int
    first_step: int
    end: int
    is_inherited: bool = False  # whether it is one window of a lost worker, perhaps of this one before its restart

    @property
    def steps(self) -> int:
        """The local steps that are left."""
        return self.end - self.first_step


class Assignment(NamedTuple):
    """The steps that a worker takes next, and the state that it starts them from."""

    sequence: int  # of its last commit that was applied
    step_range: StepRange
    center: Params | None = None  # None: it continues from its own parameters
    local_state: np.ndarray | None = None  # at that commit, as a flat buffer; None: its own, or a fresh one
    progress: Progress = NO_PROGRESS  # of all workers, for its schedule


class JournalPosition(NamedTuple):
    """How many rows of a server's journal precede some point."""

    commits: int = 0
    events: int = 0


class Report(NamedTuple):
    """What a server has recorded after a `JournalPosition`."""

    commits: list[Row]
    events: list[Row]
    position: JournalPosition  # after these rows
    snapshots: int  # in all
    stop: Stop | None  # once training has ended
    checkpoint: Checkpoint | None = None  # of the state after exactly these rows, without its arrays
    skipped_update: int = 0  # of the last checkpoint that failed
    warnings: Sequence[str] = ()  # of the server's process so far
    used_steps: int = 0  # of a region's workers so far, which the global server adds up


class Snapshot(NamedTuple):
    """A center that waits for its evaluation, or one shard of it."""

    head: Row  # its `update`, `time_s` and `samples`
    center: Params


class DeviceReport(NamedTuple):
    """What a worker actor computes on."""

    kind: str  # such as `NVIDIA H100 80GB HBM3`
    warnings: list[str]


class ServerApi(ActorApi):
    """The calls of every server-side actor. The driver makes them, except for those that are marked."""

    @remote_call
    def compile(self) -> None:
        """Compile every program, so that no update has to."""

    @remote_call
    def open_endpoint(self) -> Endpoint:
        """Return where workers reach the server's slots."""

    @message_call
    def transfer_bytes(self, payload: np.ndarray | None, reply_bytes: int) -> np.ndarray:
        """For probes of a link: discard a payload, and return so many bytes."""

    @remote_call
    def connect(self, servers: Sequence[Actor]) -> None:
        """Connect to the run's other servers."""

    @state_call
    def upload_checkpoint(self, state: Checkpoint) -> None:
        """Take this server's part of the checkpoint that `initialize` restores."""

    @remote_call
    def initialize(self, worker: Actor, cadence: Cadence) -> None:
        """Fetch the initial center from a worker, restore a checkpoint if there is one, and keep the first snapshot."""

    @remote_call
    def start_clock(self, delay_s: float = 0.0) -> None:
        """Start the clock after a delay, once all servers are initialized."""

    @state_call
    def next_assignment(self, sender: SenderId, worker: int, sequence: int) -> Assignment | None:
        """For workers: return the assignment after a commit; None: it stops."""

    @remote_call
    def fetch_report(self, position: JournalPosition, checkpointed_update: int) -> Report:
        """Confirm the rows before a position, and return those after it. A newer checkpoint ends the report."""

    @remote_call
    def lose_workers(self, workers: Sequence[int], incarnation: int, reason: str) -> bool:
        """Give up an incarnation of some workers; return whether they leave work undone."""

    @remote_call
    def request_checkpoint(self, then: Stop | None = None) -> None:
        """Begin a checkpoint unless one is under way; a report brings it. With `then`, training ends there."""

    @remote_call
    def take_last_checkpoint(self) -> None:
        """Take a checkpoint of what is left, once a worker's failure has ended training; a report brings it."""

    @state_call
    def fetch_checkpoint_arrays(self) -> Mapping[str, np.ndarray]:
        """Return the arrays of the reported checkpoint."""

    @remote_call
    def request_stop(self, stop: Stop) -> None:
        """End training as soon as the mode can."""

    @remote_call
    def close(self) -> list[int]:
        """Take a last snapshot, and return the updates of all snapshots."""

    @state_call
    def fetch_snapshot(self, index: int, evaluated: int = 0) -> Snapshot:
        """For evaluators: return a snapshot, and forget the first `evaluated` ones."""

    @state_call
    def fetch_center(self, index: int) -> Params:
        """Return the center of a snapshot; earlier snapshots can still be evaluated."""

    @remote_call
    def describe(self) -> Row:
        """Return what `run.json` says about the server."""


class EvaluatorApi(ActorApi):
    """The calls of every actor that has the model and the data."""

    @remote_call
    def evaluate(self, servers: Sequence[Actor], index: int, evaluated: int, is_last: bool) -> list[Row]:
        """Return the rows of a snapshot that is whole at one server, or in shards at several; see `fetch_snapshot`."""

    @remote_call
    def estimate_download_s(self, server: Actor, size: int) -> float:
        """Return how long so many bytes would take from a server."""


class WorkerApi(EvaluatorApi):
    """The calls that the driver makes of a worker actor."""

    @remote_call
    def compile(self) -> DeviceReport:
        """Wait until every program is compiled, so that no window has to."""

    @state_call
    def fetch_initial_center(self, rank: int, shards: int) -> Params:
        """For servers: return the initial parameters, or one of several shards of them."""

    @remote_call
    def time_steps(self) -> dict[int, float]:
        """Return each hosted worker's seconds per local step, measured while all of them compute."""

    @remote_call
    def connect(self, endpoints: Sequence[Endpoint], speeds: tuple[float, ...]) -> None:
        """Open the servers' slots, and set the workers' relative speeds."""

    @remote_call
    def probe_links(self) -> None:
        """Measure the links to servers on other nodes."""

    @remote_call
    def train(self, delay_s: float = 0.0) -> None:
        """After a delay, run all hosted workers to the end of training; raises what the first failing one raised."""

    @remote_call
    def train_as_replacement(self, endpoints: Sequence[Endpoint], speeds: tuple[float, ...]) -> None:
        """Compile, connect and train in place of a lost actor."""

    @remote_call
    def keep_states(self) -> str | None:
        """Keep each worker's state with every commit from now on; return the problem if there is no room for that."""

    @remote_call
    def stop_keeping_states(self) -> None:
        """Take back `keep_states`."""

    @remote_call
    def measure_parameter_age(self) -> float | None:
        """Return the seconds since a hosted worker last completed an exchange; None if none has."""

    @state_call
    def fetch_latest_parameters(self) -> Params:
        """Return that worker's parameters after that exchange."""

    @remote_call
    def upload_snapshots(self) -> None:
        """Give the server the snapshots that only this actor has, although its workers are stuck."""

    @remote_call
    def describe(self) -> Row:
        """Return what `run.json` says about the actor."""
