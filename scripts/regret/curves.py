"""Learning curves on a grid of settings. Plain JAX trains them as far as they are read; the simulator times them."""

import json
import math
from collections.abc import Iterator, Mapping
from copy import copy
from functools import cache, partial
from itertools import count, tee
from pathlib import Path
from typing import Any, NamedTuple

import jax
import numpy as np

from distopt.analysis.goal import GROWTH, HOLD, SPAN, Score
from distopt.cluster import schedule
from distopt.config import compose, validate
from distopt.datasets.dataset import take, whole
from distopt.launchers.workload import cluster, workload
from distopt.optimizers.parts.averaged import POWER
from distopt.system.files.atomic import write_atomically
from distopt.training import building
from scripts.tools import plain_training
from scripts.tools.plain_training import Hyperparameters, Method, Samples, State

CLUSTERS = ("ethernet_10g", "wan")
CLASSES = 10
IDEAL = "homogeneous"  # the cluster on which windows are searched one by one
RATE_UNIT = 0.001  # a learning rate on the grid
MOMENTUM_STEP = 0.1125
STEPS_PER_SECOND = 200  # for which batches are drawn; workers take about 100


class Problem(NamedTuple):
    """An MLP with one hidden layer, which is to reach an accuracy."""

    overrides: str
    target: float
    seconds: float
    lowest_rate: float  # of the dense search
    pooling: int = 1  # pixels along each side that become one feature
    validation: int = 500  # samples at most


def snap_number(value: float | str, unit: float = 1.0) -> float:
    """Return the nearest product of a unit and a power of √2, with three digits."""
    power = round(2 * math.log2(float(value) / unit))
    return float(f"{unit * 2 ** (power / 2):.3g}")


def _snap_momentum(value: float | str) -> float:
    return min(0.96, round(MOMENTUM_STEP * round(float(value) / MOMENTUM_STEP), 4))


def snap_to_grid(setting: Mapping[str, Any]) -> Hyperparameters:
    """Return the nearest setting of the grid, on which windows and rates are a factor of √2 apart."""
    rates = (
        snap_number(setting["local.learning_rate"], RATE_UNIT),
        snap_number(setting.get("optimizer.learning_rate", 1)),
    )
    momenta = _snap_momentum(setting.get("optimizer.momentum", 0)), _snap_momentum(setting.get("local.b1", 0.9))
    return Hyperparameters(round(snap_number(setting["optimizer.window"])), *rates, *momenta)


@partial(jax.jit, static_argnums=0)
def _train_and_evaluate(
    method: Method, setting: Hyperparameters, state: State, average: Any, data: tuple[Samples, Any, Samples]
) -> tuple[State, Any, jax.Array]:
    """Return the state after a round, the polynomial average of the center if one is kept, and their accuracy."""
    train, batches, validation = data
    state = plain_training.train_round(method, setting, state, train, batches)
    if average is not None:
        share = (POWER + 1) / (state.steps / setting.window + POWER)
        average = jax.tree.map(lambda old, new: old + share * (new - old), average, state.center)
    return state, average, plain_training.evaluate(average or state.center, validation)[1]


class Curves:
    """The validation accuracy after each round of a method, by setting and seed."""

    def __init__(self, problem: Problem, file: Path, method: Method | None = None) -> None:
        """Load the data, and the curves that `save` has left. By default, DiLoCo has the problem's inner optimizer."""
        self.problem, self._file = problem, file
        overrides = f"launcher=sim optimizer=diloco held_out=validation epochs=null stop.seconds=1 {problem.overrides}"
        configs = {name: validate(compose([*overrides.split(), f"cluster={name}"])) for name in (*CLUSTERS, IDEAL)}
        config = configs[CLUSTERS[0]]
        experiment = building.build(config)
        data = experiment.problem.dataset
        assert data is not None
        self._train = self._pool(whole(data.train))
        evaluated = np.random.default_rng(0).permutation(len(data.validation[1]))[: problem.validation]
        self._validation = self._pool(whole(take(data.validation, np.sort(evaluated))))
        self._shards, self._batch_size = experiment.problem.shards, experiment.budget.batch_size
        self._sizes = self._train[0].shape[1], *config["model"]["hidden"], CLASSES
        self._method = method or Method(is_synchronous=False, has_adam=config["local"]["name"] == "adam")
        self._averages = config["evaluate"]["average"] == "polynomial"
        self._clusters = {name: cluster(building.build(each, data)) for name, each in configs.items()}
        size = sum(leaf.nbytes for leaf in jax.tree.leaves(plain_training.draw_weights(0, self._sizes)))
        self._load = workload(experiment)._replace(bytes_up=size, bytes_down=size)
        self._curves: dict[str, list[float]] = json.loads(file.read_bytes()) if file.exists() else {}
        self._start, self._clock = cache(self._draw_start), cache(self._start_clock)

    @property
    def workers(self) -> int:
        """How many take part."""
        return len(self._shards)

    def save(self) -> None:
        """Write the curves so far."""
        self._file.parent.mkdir(parents=True, exist_ok=True)
        write_atomically(self._file, json.dumps(self._curves).encode())

    def score(
        self, setting: Hyperparameters, seed: int, network: str, deadline: float = math.inf, first_s: float = 0.0
    ) -> Score:
        """Return the time to hold the target, with the evaluations and the pruning of a trial."""
        budget_s = self.problem.seconds
        due_s = first_s or budget_s / SPAN
        since, updates = math.inf, math.nan
        times = copy(self._clock(network, setting.window, seed))
        steps = 0  # of each worker; they stand for the samples
        for time_s, accuracy in zip(times, self._read_curve(setting, seed), strict=False):
            steps += setting.window
            if time_s < min(due_s, budget_s):
                continue
            while due_s <= time_s:
                due_s *= GROWTH
            if accuracy < self.problem.target:
                since = math.inf
            elif since == math.inf:
                since, updates = time_s, steps / setting.window
            if time_s >= min(budget_s, HOLD * since if since < math.inf else deadline):
                break
        if since <= budget_s:
            return Score(since, "scored", accuracy, samples=steps, time_s=time_s, updates=updates)
        return Score(math.inf, "pruned" if time_s < budget_s else "missed", accuracy, samples=steps, time_s=time_s)

    def _read_curve(self, setting: Hyperparameters, seed: int) -> Iterator[float]:
        curve = self._curves.setdefault(str([*setting, seed]), [])
        yield from curve
        state, batches = self._start(seed)
        on_device = jax.device_put(setting)
        average = state.center if self._averages else None
        data = self._train, batches, self._validation
        for done in count():
            state, average, accuracy = _train_and_evaluate(self._method, on_device, state, average, data)
            if done == len(curve):
                curve.append(round(float(accuracy), 4))
                yield curve[-1]

    def _draw_start(self, seed: int) -> tuple[State, jax.Array]:
        state = plain_training.start_run(
            self._method, plain_training.draw_weights(seed, self._sizes), len(self._shards)
        )
        steps = int(STEPS_PER_SECOND * self.problem.seconds)
        return state, jax.device_put(plain_training.draw_batches(seed, self._shards, steps, self._batch_size))

    def _start_clock(self, network: str, window: int, seed: int) -> Iterator[float]:
        """Return the times of the rounds. Each copy of it reads them from the first, and they are computed once."""
        updates = schedule(self._clusters[network], self._load._replace(window=window, seed=seed))
        return tee(update.time_s for update in updates)[0]

    def _pool(self, samples: Any) -> Samples:
        images, labels = map(np.asarray, samples)
        pooling = self.problem.pooling
        side = math.isqrt(images[0].size) // pooling
        features = images.reshape(-1, side, pooling, side, pooling).mean((2, 4), dtype=np.float32)
        return jax.device_put(features.reshape(len(labels), -1)), jax.device_put(labels)
