"""Which steps a worker takes and on which samples: a function of (seed, worker, step) alone."""

import math
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

import jax
import jax.numpy as jnp
import numpy as np

from distopt.datasets.mapped import Draw
from distopt.datasets.sampler import RoundSampler, Sampler
from distopt.optimizers.schedules import Clock
from distopt.rules import Client
from distopt.training.plan.budget import UNLIMITED
from distopt.training.plan.experiment import Experiment
from distopt.training.schedule.progress import NO_PROGRESS, Progress
from distopt.training.worker.gathering import Gatherer, drawn


class Batches(NamedTuple):
    """The samples of a window, and the local step at which it starts."""

    worker: Any  # int32, shape ()
    first_step: Any  # int32, shape ()
    steps: Any  # int32, shape (), at most λ, and less at the tail of a budget; None: one for each row of `indices`
    indices: Any  # int32, shape (`ProgramSizes.rows`, batch size); rows beyond `steps` are not read
    samples: Any = None  # the samples of these rows, where the device does not keep all of them; leaves (λ, batch, …)
    clock: Any = None  # of the schedule of the local method, see `schedules.Clock`; None without one
    client: Any = None  # for whom it is taken, see `rules.Client`; None unless clients are sampled or weighted
    number: Any = None  # see `Window.number`; None unless messages are periodic
    weight: Any = None  # float32, shape (), of its client; None unless windows are weighted


class Itinerary:
    """The windows of one worker, one after the other, until its budget of local steps is used up."""

    def __init__(self, experiment: Experiment, worker: int, first_step: int = 0, windows: int = 0) -> None:
        self.worker = worker
        limits = experiment.budget.own_limits
        self.budget = int(limits.steps[worker])
        self.progress = NO_PROGRESS  # of all workers at this one's last commit or return; its launcher sets it
        self.step = first_step  # local steps taken so far
        self._windows = windows  # windows begun so far
        self.last = 0  # steps of the last window
        self._experiment = experiment
        self._weights = experiment.budget.window_weights
        data = experiment.problem.dataset
        batch = experiment.budget.batch_size
        self._rows = experiment.sizes.rows
        self._numbered = experiment.method.optimizer.worker.sends == "periodic"
        self._cohorts = limits.cohorts
        shard = experiment.problem.shards[worker]
        self._sampler = Sampler(shard, batch, experiment.seed, worker) if data and not self._cohorts else None
        self._rounds = RoundSampler(batch, experiment.seed) if data and self._cohorts else None
        streamed = data if data and not experiment.sizes.resident else None
        self._on_demand = streamed.train if streamed and streamed.on_demand else None
        self._gatherer = (
            Gatherer(streamed.train, experiment.budget.window * batch) if streamed and not self._on_demand else None
        )

    @property
    def remaining(self) -> int:
        """Return the local steps left; an upper bound if the budget counts rounds."""
        if self._cohorts and self._experiment.budget.counts_rounds:
            return (self._cohorts.rounds - self._windows) * self._experiment.budget.window
        return self.budget - self.step

    def save(self) -> dict[str, Any]:
        """Return the place in the budget for `load`."""
        return {"step": self.step, "windows": self._windows, "last": self.last, "progress": self.progress._asdict()}

    def load(self, saved: Mapping[str, Any]) -> None:
        """Restore what `save` returned."""
        self.step, self._windows, self.last = saved["step"], saved["windows"], saved["last"]
        self.progress = Progress(**saved["progress"])

    @property
    def ahead(self) -> int:
        """Return the number of steps of the next window. A simulation has the last word on a cut window."""
        budget, progress = self._experiment.budget, self.progress
        if (attendance := budget.attendance) is None or budget.has_local_epochs:
            return budget.count_window_steps(self.worker, self._windows + 1, self.remaining)
        speed = budget.read_speed(self.worker)
        steps = attendance.plan_window(budget.until, budget.window, speed, progress, self._experiment.clock)
        return min(attendance.cut_window(steps, progress, budget.shared_steps), self.remaining)

    def next(self, steps: int = 0) -> Batches:
        """Return the next window's batches and advance; `steps`, if not 0, overrides its length."""
        steps = steps or self.ahead
        first = self.step
        number = self._windows
        clock = self.read_clock(first, number, self.progress) if self._experiment.method.schedule else None
        samples = None
        window = first, steps, number, self._whose(number)
        if self._gatherer:
            indices, samples = self._gatherer.take(window, lambda: self._indices(*window))
        else:
            indices = self._indices(*window)
        if self._on_demand:
            samples = drawn(self._on_demand, indices, steps, Draw(self._experiment.seed, self.worker, first))
        self.step += steps
        self._windows += 1
        self.last = steps
        if self._gatherer and self.remaining > 0:
            following = self.step, self.ahead, number + 1, self._whose(number + 1)
            self._gatherer.foresee(following, lambda: self._indices(*following))
        client = self._client(number)
        numbered = np.int32(number + 1) if self._numbered else None
        weight = None if self._weights is None else self._weights[self._whose(number)]
        return Batches(
            np.int32(self.worker), np.int32(first), np.int32(steps), indices, samples, clock, client, numbered, weight
        )

    def several(self, steps: np.ndarray, progress: Sequence[Progress]) -> Batches:
        """Return what `next` would for some windows, stacked, but their indices end to end; the data are resident.

        Args:
            steps: of each window.
            progress: of all workers at the commit of each.
        """
        before = np.cumsum(steps) - steps
        total = int(steps.sum())
        firsts = (self.step + before).astype(np.int32)
        indices = np.zeros((total, self._experiment.budget.batch_size), np.int32)
        if self._sampler:
            indices[:] = self._sampler.batches(self.step, total)
        numbers = range(self._windows, self._windows + len(steps))
        for i, number in enumerate(numbers if self._rounds else ()):
            indices[before[i] : before[i] + steps[i]] = self._of_round(int(steps[i]), number, self._whose(number))
        clock = client = None
        if (shares := self._experiment.budget.shares) is not None:
            whose = np.array([self._whose(number) for number in (*numbers, numbers.stop)], np.int32)
            client = Client(whose[:-1], shares[whose[:-1]], whose[1:])
        if self._experiment.method.schedule:
            beginnings = zip(firsts.tolist(), numbers, [self.progress, *progress[:-1]], strict=True)
            clocks = [self.read_clock(*beginning) for beginning in beginnings]
            clock = jax.tree.map(lambda *leaves: np.array(leaves), *clocks)
        self.progress = progress[-1]
        self.step += total
        self._windows += len(steps)
        self.last = int(steps[-1])
        numbered = np.array(numbers, np.int32) + 1 if self._numbered else None
        workers = np.full(len(steps), self.worker, np.int32)
        weights = None if self._weights is None else self._weights[[self._whose(number) for number in numbers]]
        return Batches(workers, firsts, steps, indices, None, clock, client, numbered, weights)

    def read_clock(self, step: int, number: int, progress: Progress) -> Clock:
        """Return the schedule's clock for the window that follows so many local steps and windows of this worker."""
        clock = self._experiment.clock
        position, pace = clock.read(progress, self.worker, step, number)
        if clock.paces_windows:
            pace /= self._experiment.budget.count_window_steps(self.worker, number + 1, UNLIMITED)
        return Clock(np.float32(position), np.float32(pace), np.float32(clock.length))

    def _indices(self, first: int, steps: int, number: int, client: int) -> np.ndarray:
        """Return the rows of the samples of a window, int32 of shape (`ProgramSizes.rows`, batch size)."""
        indices = np.zeros((self._rows, self._experiment.budget.batch_size), np.int32)
        if self._sampler:
            indices[:steps] = self._sampler.batches(first, steps)
        elif self._rounds:
            indices[:steps] = self._of_round(steps, number, client)
        return indices

    def _of_round(self, steps: int, number: int, client: int) -> np.ndarray:
        """Return the batches of the worker's client in a round."""
        assert self._rounds is not None
        return self._rounds.batches(self._experiment.problem.shards[client], client, number, steps)

    def _whose(self, number: int) -> int:
        """Return the client of the worker's window number 0, 1, …"""
        return self._cohorts.client(self.worker, number) if self._cohorts else self.worker

    def _client(self, number: int) -> Client | None:
        """Return what rules are told of that client."""
        if (shares := self._experiment.budget.shares) is None:
            return None
        client = self._whose(number)
        return Client(np.int32(client), shares[client], np.int32(self._whose(number + 1)))

    def stop(self, steps: int) -> None:
        """Note that the last window ended after fewer steps than planned."""
        self.step += steps - self.last
        self.last = steps

    def back(self) -> None:
        """Go back to the start of the last window, whose work was lost."""
        self.step -= self.last
        self._windows -= self.last > 0
        self.last = 0


def portion_indices(portion: jax.Array, samples: int, shape: tuple[int, ...]) -> jax.Array:
    """Return the sample indices of a portion of the data, `shape` = (λ, batch size); the last portion wraps around."""
    size = math.prod(shape)
    return ((portion * size + jnp.arange(size)) % samples).reshape(shape)
