"""One run before training, and what follows from its settings: budgets, lengths of windows, sizes of programs."""

import math
from collections.abc import Callable, Hashable, Mapping, Sequence
from typing import Any, NamedTuple

import jax
import numpy as np
import optax

from distopt.compat.corrections import CLIENT_CLOCK
from distopt.datasets import Dataset
from distopt.datasets.dataset import leaves
from distopt.datasets.encoding import Encoding
from distopt.optimizers.schedules import CLOCKS, Clock, Schedule
from distopt.records import Checkpoint, Metric
from distopt.rules import DistributedOptimizer, modes
from distopt.rules.layout import NO_LAYOUT, Layout
from distopt.rules.peering import Peering
from distopt.rules.windows import Judged, WhenFree, count, length
from distopt.tasks import Task
from distopt.tasks.metric_names import find_column
from distopt.training.pipeline.averaging import metrics_of
from distopt.training.pipeline.factories import anew
from distopt.training.pipeline.stages import Source
from distopt.training.plan import per_client
from distopt.training.plan.budget import UNLIMITED
from distopt.training.plan.cadence import Cadence
from distopt.training.plan.cohorts import Cohorts

RESIDENT = 256 << 20  # bytes of samples in files up to which `dataset.resident=auto` keeps them on the device
UNLOOPED = 2**18  # parameters from which a single gradient repays a program of its own, without a loop and a sum
ROWS = 16  # batches that programs are given for short windows
SHARED_ROWS, SHARED_INDICES = (
    256,
    2**15,
)  # the same with `launcher.share_programs`, if they have no more samples than this


class Goal(NamedTuple):
    """A value of a metric that ends training."""

    metric: Metric
    target: float
    key: str  # the setting that asks for it


class Evaluations(NamedTuple):
    """How much a run evaluates, where that is less than `evaluate` asks for."""

    points: int
    train: int  # samples
    validation: int


class Experiment(NamedTuple):
    """One run before training: all that a launcher needs."""

    config: Mapping[str, Any]
    dataset: Dataset | None
    model: Task
    local: optax.GradientTransformation  # what workers run
    optimizer: DistributedOptimizer
    workers: int  # n, workers that really train
    window: int  # λ
    batch_size: int
    seed: int
    shards: list[np.ndarray]  # per client, int32 indices into the training set; empty without data
    budget: np.ndarray  # local steps of each worker, int64, shape (n,)
    schedule: Schedule | None = None  # of the rate of the local method where workers run it; its clock is set
    speeds: tuple[float, ...] = ()  # of each worker relative to the fastest, in (0, 1]; (): not known, taken as 1
    start: Checkpoint | None = None  # the checkpoint that a run resumes from
    peering: Peering | None = None  # how workers exchange with neighbours; None: they exchange with a server
    built: tuple[Any, ...] = ()  # local method, rules and schedule as they follow from the configuration
    weights: Mapping[str, np.ndarray] | None = None  # that `init_from` names, or that a converted model starts from
    evaluations: Evaluations | None = None  # as `evaluate.share` bounds them; None: all that is asked for
    cohorts: Cohorts | None = None  # the client of each worker in each round, with sampling or local epochs
    shares: np.ndarray | None = None  # pₖ of each client, where they are sampled or weighted
    layout: Layout = NO_LAYOUT  # of the model's parameters, if anything reads it

    @property
    def clients(self) -> int:
        """Return the number of clients, each with a shard; without sampling every worker is one."""
        return self.cohorts.clients if self.cohorts else self.workers

    @property
    def counts_rounds(self) -> bool:
        """Return whether budgets are rounds: the local epochs of clients that the commit order has are not known."""
        return bool(self.cohorts and self.cohorts.drawn and self.cohorts.windows is not None)

    def with_clients(self, drawn: Callable[[int, int], int | None]) -> "Experiment":
        """Return the experiment whose sampled clients are those of a commit order; see `Cohorts.drawn`."""
        return self._replace(cohorts=self.cohorts and self.cohorts._replace(drawn=drawn))

    @property
    def limited(self) -> bool:
        """Return whether the budget of samples ends the run."""
        return bool(self.budget.max() < UNLIMITED)

    @property
    def evaluated(self) -> tuple[Metric, ...]:
        """Return what evaluations record: the metrics of the task, those of an average of the center, of clients."""
        of_clients = per_client.metrics_of(self.config, self.optimizer, self.model.metrics)
        return *self.model.evaluated, *metrics_of(self.config, self.model.metrics), *of_clients

    @property
    def goals(self) -> list[Goal]:
        """Return the values of metrics that end training; `stop.accuracy` and `stop.loss` are short forms."""
        stop, known = self.config["stop"], {metric.name: metric for metric in self.evaluated}
        wanted = [(name, stop[name], f"stop.{name}") for name in ("accuracy", "loss")]
        wanted.append((stop["metric"], stop["target"], "stop.target"))
        return [
            Goal(known[find_column(name, known)], target, key) for name, target, key in wanted if target is not None
        ]

    @property
    def guarded(self) -> bool:
        """Return whether commits that are not finite are refused while training continues."""
        return bool(self.config["on_bad_commit"] != "stop")

    @property
    def program(self) -> Hashable:
        """Return the key of compiled programs that have the run's numbers in them: runs with equal keys share them."""
        reset = self.config["local"]["on_pull"]
        return self.model, self.local, self.optimizer, self.schedule, reset, *self.sizes

    @property
    def sizes(self) -> tuple[Hashable, ...]:
        """Return the sizes on which compiled programs depend."""
        data = jax.tree.leaves((self.dataset.train, self.dataset.validation)) if self.dataset else ()
        shapes = tuple((array.shape, array.dtype) for array in data)
        computing = map(self.config.get, ("matmul_precision", "micro_batch_size", "legacy_kernels"))
        return self.workers, self.batch_size, self.devices, self.sharding, shapes, self.shares_programs, *computing

    @property
    def rows(self) -> int:
        """Return the number of batches that programs are given for a window; those beyond its steps are not read.

        It is one of a few sizes, so that runs with other windows share most programs. Where a window brings its
        samples, or is a portion of the data, it is λ.
        """
        longest = min(self.window, int(self.budget.max()))
        if self.portions or not self.resident:
            return longest if self.dataset and self.dataset.on_demand else self.window
        single = longest == 1 and self.optimizer.worker.steps.takes == "gradients"
        if single and self.batch_size > 1 and self.parameters >= UNLOOPED:  # one sample's is smaller in a loop
            return 1
        return max(self._least_rows, 4 ** (((longest - 1).bit_length() + 1) // 2))

    @property
    def _least_rows(self) -> int:
        """Return the batches that programs are given for a short window."""
        if not self.shares_programs:
            return ROWS
        return max(ROWS, min(SHARED_ROWS, SHARED_INDICES // max(1, self.batch_size)))

    @property
    def shares_programs(self) -> bool:
        """Return whether few programs matter more than fast ones. A GPU would compute the unread batches too."""
        return bool(self.config["launcher"].get("share_programs")) and jax.default_backend() == "cpu"

    @property
    def window_bytes(self) -> int:
        """Return the size of the samples that are made on demand for one window."""
        if self.dataset is None or self.resident or not self.dataset.on_demand:
            return 0
        return self.rows * self.batch_size * sum(leaf.nbytes // len(leaf) for leaf in leaves(self.dataset.train))

    @property
    def source(self) -> Source | None:
        """Return what the rules follow from; None where a caller has put others in their place."""
        mine = self.local, self.optimizer, self.schedule
        if len(self.built) != len(mine) or any(a is not b for a, b in zip(self.built, mine, strict=True)):
            return None
        carried = self.optimizer.carried
        reach = self.reach if self.config["schedule"]["name"] != "constant" else {}
        return Source(self.config, reach, carried.statistics if carried else (), self.layout)

    def taking(self, names: Sequence[str], values: jax.Array) -> "Experiment":
        """Return the experiment with other values, which may be traced, in place of settings of its rules."""
        source = self.source
        if not names or source is None:
            return self
        given = source.given(names, values)
        method, rules, schedule = given.rules(anew)
        return self._replace(config=given.config, local=method, optimizer=rules, schedule=schedule)

    @property
    def bare(self) -> "Experiment":
        """Return the experiment without its samples, for what outlives the run."""
        data = self.dataset and self.dataset._replace(
            train=(), validation=(), keys=None, validation_keys=None, key_names=None, teacher=None, encoding=Encoding()
        )
        return self._replace(dataset=data, shards=[], start=None, weights=None)

    @property
    def devices(self) -> int:
        """Return the number of devices over which each worker's replica lies."""
        return int(self.config["launcher"].get("devices_per_worker", 1))

    @property
    def together(self) -> bool:
        """Return whether workers on real processes add up their commits among themselves, without a server."""
        return self.mode == "allreduce" and self.config["launcher"]["name"] == "ray"

    @property
    def mode(self) -> modes.ModeName:
        """Return how workers exchange."""
        return modes.select(self.config, peers=bool(self.optimizer.peers), regions=bool(self.optimizer.above))

    @property
    def sharding(self) -> str:
        """Return how parameters lie on these devices; see `training.worker.devices`."""
        return str(self.config["model"].get("sharding", "none"))

    @property
    def stages(self) -> int:
        """Return the number of stages of a worker's pipeline; 1 without one."""
        return self.devices if self.sharding == "pipeline" else 1

    @property
    def precision(self) -> str:
        """Return what the model computes in: `float32` or `bf16`; see `distopt.tasks.precision`."""
        return str(self.config["model"].get("precision", "float32"))

    @property
    def resident(self) -> bool:
        """Return whether the device keeps all training samples; else each window brings its own."""
        if self.dataset is None or self.portions:
            return True
        wanted, data = self.config["dataset"].get("resident", "auto"), leaves(self.dataset.train)
        if self.dataset.augmented:
            return False
        if wanted != "auto":
            return bool(wanted)
        small = not self.dataset.on_demand and sum(leaf.nbytes for leaf in data) <= RESIDENT
        return small or all(isinstance(leaf, np.ndarray) for leaf in data)

    @property
    def portions(self) -> int | None:
        """Return P where all workers train on P fixed portions of the data, None where each has its own shard."""
        passes = self.optimizer.worker.steps.passes
        return passes.portions if passes else None

    @property
    def train_samples(self) -> int | None:
        """Return the size of the training set."""
        return self.dataset.size if self.dataset else None

    @property
    def parameters(self) -> int:
        """Return d, the number of parameters."""
        params, _ = self.model.initial
        return sum(leaf.size for leaf in jax.tree.leaves(params))

    @property
    def windows(self) -> list[int]:
        """Return the number of windows in each worker's budget, the fewest possible where windows may end early."""
        if self.cohorts and self.cohorts.windows is not None:
            return [self.cohorts.rounds] * self.workers
        until = self.optimizer.worker.steps.until if self.limited else None  # else there is no end to count up to
        budgets = self.budget.tolist()
        return [count(until, self.window, self.speed(k), budget) for k, budget in enumerate(budgets)]

    def steps(self, worker: int, sequence: int, remaining: int) -> int:
        """Return the local steps of a worker's window number `sequence`, at most `remaining`."""
        if self.cohorts and self.cohorts.windows is not None:
            return min(int(self.cohorts.windows[self.cohorts.client(worker, sequence - 1)]), remaining)
        return length(self.optimizer.worker.steps.until, self.window, sequence, self.speed(worker), remaining)

    def speed(self, worker: int) -> float:
        """Return a worker's local steps per second relative to the fastest worker's, in (0, 1]."""
        return self.speeds[worker] if self.speeds else 1.0

    def clock(self, worker: int, step: int, number: int = 0) -> Clock | None:
        """Return the clock of the local method's schedule at a worker's window `number`, which begins at a step.

        None without a schedule. With local epochs the default clock follows the rounds, so that small and large clients
        pass through the same learning rates in each.
        """
        if self.schedule is None:
            return None
        now, pace, length = float(step), 1.0, self.schedule.length or self.reach[str(self.schedule.clock)]
        if self.schedule.clock == "share":
            now, pace, length = step / self.budget[worker], 1 / self.budget[worker], self.schedule.length or 1
        if self.schedule.clock == "samples":
            now, pace = 0, self.workers * self.batch_size
        elif self.cohorts and self.cohorts.windows is not None and self._follows_rounds:
            total = 1 if self.schedule.clock == "share" else self.budget.max()
            of_round = total / self.cohorts.rounds if self.limited else self.window
            now, pace = number * of_round, of_round / self.steps(worker, number + 1, UNLIMITED)
        return Clock(np.float32(now), np.float32(pace), np.float32(length))

    @property
    def _follows_rounds(self) -> bool:
        """Return whether the clock of local epochs follows the rounds. A sampled client has no steps of its own."""
        if self.config["schedule"]["clock"] is None:
            return not self.config["clients"]["legacy"]
        return self.clients > self.workers and CLIENT_CLOCK.is_in(self.config["release"])

    @property
    def reach(self) -> dict[str, float]:
        """Return how far each clock of a schedule gets in the budgets; infinite if they are unlimited."""
        found = dict.fromkeys(CLOCKS, math.inf) | {"updates": self.config["stop"]["updates"] or math.inf}
        if self.limited:
            found["updates"] = self._updates()
            samples = int(self.budget.sum()) * self.batch_size
            found |= {"share": 1, "steps": int(self.budget.max()), "samples": samples}
        return found

    @property
    def quorum(self) -> int:
        """Return the commits per update while every worker is active."""
        return self.optimizer.synchrony.quorums(self.workers)[-1]

    @property
    def expected_updates(self) -> int | None:
        """Return the number of updates the budgets allow; None if only the run will show it."""
        if not self.limited or isinstance(self.optimizer.worker.steps.until, Judged | WhenFree):
            return self.config["stop"]["updates"]
        return min(updates := self._updates(), self.config["stop"]["updates"] or updates)

    def _updates(self) -> int:
        """Return the number of updates that the budgets are enough for."""
        synchrony, windows = self.optimizer.synchrony, self.windows
        if synchrony.whole:
            return sorted(windows)[-self.quorum]
        groups: dict[int, list[int]] = {}
        for worker, own in enumerate(windows):
            groups.setdefault(synchrony.group_of(worker, self.workers), []).append(own)
        quorum = synchrony.quorum
        return sum(max(each) if quorum >= len(each) else sum(each) // quorum for each in groups.values())

    @property
    def points(self) -> int:
        """Return the number of evaluations after the first, unless `evaluate.every` or `evaluate.start` spaces them."""
        return self.evaluations.points if self.evaluations else int(self.config["evaluate"]["points"])

    @property
    def evaluate_every(self) -> int:
        """Return the number of updates between two evaluations of the center, unless the time decides: `cadence`."""
        settings = self.config["evaluate"]
        updates = min(self.expected_updates or 1000, int(self.budget.sum()))  # each takes a local step or more
        return settings["every"] or max(1, -(-updates // self.points) if self.evaluations else updates // self.points)

    def cadence(self) -> Cadence:
        """Return a new record of which updates are evaluated."""
        settings, seconds = self.config["evaluate"], self.config["stop"]["seconds"]
        if settings["start"] and not settings["every"]:
            return Cadence(None, settings["start"], settings["growth"])
        if settings["every"] or seconds is None:
            return Cadence(self.evaluate_every)
        counted = self.limited or self.expected_updates
        return Cadence(self.evaluate_every if counted else None, seconds / self.points)
