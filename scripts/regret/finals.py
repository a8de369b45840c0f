"""How often a tuning for final values errs: `python -m scripts.regret.finals`.

Copies of one method, whose learning rates have different units, are searched as `distopt tune` would. Two of them then
go through the final stage, with a known gap added to the values of one. MNIST must be in the cache or `$DISTOPT_DATA`.
"""

import argparse
import math
from collections.abc import Callable, Iterator, Sequence
from functools import cache
from pathlib import Path
from typing import Any, NamedTuple

import jax
import numpy as np
import pandas as pd

from distopt.analysis.goal import Goal, Score
from distopt.analysis.tuning.tuned import Trial, Tuned
from distopt.analysis.verdicts import Verdict
from distopt.config import compose, validate
from distopt.datasets.dataset import whole
from distopt.metrics.looks import LOOKS
from distopt.records import ACCURACY, LOSS
from distopt.schema.overrides import Overrides
from distopt.search.tuning.contenders import build_contenders
from distopt.search.tuning.proposals import Proposer
from distopt.search.tuning.scoring import Scorer, Task
from distopt.search.tuning.search import Search
from distopt.search.tuning.settings import COORDINATE, Settings
from distopt.search.tuning.starts import build_domain
from distopt.system import process
from distopt.training import building
from scripts.regret.searches import QUIET, decide_pair
from scripts.tools import plain_training
from scripts.tools.plain_training import Hyperparameters, Method

STEPS, BATCH_SIZE, HIDDEN = 150, 16, 32  # of the MLP
ADAM = Method(is_synchronous=True, has_adam=True)
TRIALS = (12, Settings().trials)
#: the true gap as a share of the final value, and the share of the worse method's runs that end untrained
CASES = ((0.0, 0.0), (0.02, 0.0), (0.05, 0.0), (0.2, 0.0), (0.05, 0.1))
FINAL_SEEDS = range(10**8, 10**8 + LOOKS[-1])  # which all copies share

Train = Callable[[float, float, int, str], dict[str, float]]  # from rate, momentum, seed and half to final values


class Problem(NamedTuple):
    """What is tuned."""

    method: str  # as overrides
    goal: Goal
    train: Train


def train_quadratic(rate: float, momentum: float, seed: int, half: str) -> dict[str, float]:
    """Return the loss after 20 steps of SGD on an ill-conditioned quadratic, whose best rate is nearly unstable."""
    del momentum, half
    random = np.random.default_rng(seed)
    curvatures = np.geomspace(1, 10, 10)
    position = random.normal(size=10)
    for _ in range(20):
        position -= rate * (curvatures * position + 0.03 * random.normal(size=10))
    return {"loss": float(curvatures @ position**2 / 2)}


def build_trainer(dataset: str, pooling: int) -> Train:
    """Return what trains an MLP with Adam on images, of which `pooling` pixels along each side become one feature."""
    halves = {}
    for half in ("validation", "test"):
        data = building.build(validate(compose([f"dataset={dataset}", f"held_out={half}"]))).problem.dataset
        assert data is not None
        halves[half] = _pool_pixels(whole(data.validation), pooling, 1000)
        samples = _pool_pixels(whole(data.train), pooling, 5000)

    @jax.jit
    def compute_finals(setting: Hyperparameters, weights: Any, batches: Any, held_out: Any) -> Any:
        def take_step(_: int, state: plain_training.State) -> plain_training.State:
            return plain_training.train_round(ADAM, setting, state, samples, batches)

        state = jax.lax.fori_loop(0, STEPS, take_step, plain_training.start_run(ADAM, weights, 1))
        return plain_training.evaluate(state.center, held_out)

    def train(rate: float, momentum: float, seed: int, half: str) -> dict[str, float]:
        weights = plain_training.draw_weights(seed, (samples[0].shape[1], HIDDEN, 10))
        batches = plain_training.draw_batches(seed, [np.arange(len(samples[1]))], STEPS, BATCH_SIZE)
        loss, accuracy = compute_finals(Hyperparameters(1, rate, b1=momentum), weights, batches, halves[half])
        return {"loss": float(loss), "accuracy": float(accuracy)}

    return cache(train)


def _pool_pixels(samples: Any, pooling: int, most: int) -> tuple[jax.Array, jax.Array]:
    kept = np.random.default_rng(0).permutation(len(samples[1]))[:most]
    images, labels = (np.asarray(array)[kept] for array in samples)
    side = math.isqrt(images[0].size) // pooling
    features = images.reshape(-1, side, pooling, side, pooling).mean((2, 4), dtype=np.float32)
    return jax.device_put(features.reshape(len(labels), -1)), jax.device_put(labels)


def list_problems() -> Iterator[tuple[str, Problem]]:
    """Yield the problems by name. MNIST is held out: do not develop the rule on it."""
    sgd, adam = "optimizer=averaging optimizer.window=1 local=sgd", "optimizer=synchronous optimizer.window=1"
    yield "quadratic loss", Problem(sgd, Goal(LOSS, "train"), train_quadratic)
    for dataset, pooling in (("digits", 1), ("mnist", 4)):
        train = build_trainer(dataset, pooling)
        for metric in (ACCURACY, LOSS):
            yield f"{dataset} {metric.name}", Problem(adam, Goal(metric, "validation"), train)


class CopyScorer(Scorer):
    """Trains without run folders, with a learning rate in units of its own."""

    def __init__(self, task: Task, problem: Problem) -> None:
        super().__init__(task, QUIET)
        self._problem = problem
        self._unit = 2 ** np.random.default_rng(task.search).uniform(-1, 1)

    def scores(self, asked: Sequence[Overrides], seeds: range, goal: Goal, part: str) -> list[tuple[Score, ...]]:
        """Train some settings with every seed."""
        return [tuple(self._score(setting, seed, goal, part) for seed in seeds) for setting in asked]

    def note(self, trial: Trial, origin: str) -> None:
        """Keep no journal."""

    def _score(self, setting: Overrides, seed: int, goal: Goal, half: str) -> Score:
        rate = self._unit * float(setting["local.learning_rate"])
        value = self._problem.train(rate, float(setting.get("local.b1", 0)), seed, half)[goal.metric.name]
        return Score(value, "scored", value, samples=1) if math.isfinite(value) else Score(goal.worst, samples=1)


def search_copies(problem: Problem, trials: int, count: int) -> Iterator[Tuned]:
    """Yield the search of each copy, with the runs of its setting on all `FINAL_SEEDS` as its final runs."""
    (contender,) = build_contenders(Overrides.parse(problem.method))
    contender = contender.limit_momenta(at_server=True, at_workers=False)  # the plain loop has no second start
    is_valid = cache(lambda pair: contender.accepts(dict([pair])))  # these methods check each value by itself
    domain = build_domain(contender)._replace(accepts=lambda setting: all(map(is_valid, setting.items())))
    settings = Settings(trials=trials, sampler=COORDINATE)
    for number in range(count):
        task = Task(contender, settings, problem.goal, number)
        scorer = CopyScorer(task, problem)
        search = Search(task, QUIET, scorer=scorer)
        search.follow(Proposer(domain, problem.goal, search).propose(settings.restarts, number))
        chosen = search.select(domain)
        assert chosen is not None
        (final,) = scorer.scores([chosen], FINAL_SEEDS, problem.goal, "test")
        yield search.tuned._replace(search=0, chosen=chosen, final=final)


def draw_verdict(copies: Sequence[Tuned], goal: Goal, case: tuple[float, float], random: np.random.Generator) -> str:
    """Return the verdict of a tuning of two copies, of which the second is made worse; `reversed` if it is ahead."""
    gap, collapsed_share = case
    seeds = random.permutation(len(FINAL_SEEDS))
    better, worse = (copies[i] for i in random.choice(len(copies), 2, replace=False).tolist())
    untrained = 0.1 if goal.metric == ACCURACY else math.log(10)
    runs = {"better": [better.final[seed] for seed in seeds], "worse": []}
    for seed in seeds:
        value = untrained if random.random() < collapsed_share else (1 + goal.sign * gap) * worse.final[seed].value
        runs["worse"].append(worse.final[seed]._replace(value=value))

    pair = {"better": better, "worse": worse}
    last = decide_pair({label: tuned._replace(final=tuple(runs[label])) for label, tuned in pair.items()}, goal)
    is_reversed = gap and last.name == "better" and last.gap.verdict is Verdict.BEHIND
    return "reversed" if is_reversed else str(last.gap.verdict)


def measure_errors(copies: Sequence[Tuned], goal: Goal, draws: int) -> Iterator[dict[str, float]]:
    """Yield the share of each verdict in each of the `CASES`."""
    random = np.random.default_rng(0)
    for gap, collapsed in CASES:
        verdicts = [draw_verdict(copies, goal, (gap, collapsed), random) for _ in range(draws)]
        shares = {name: verdicts.count(name) / draws for name in ("behind", "level", "open", "reversed")}
        yield {"gap": gap, "collapsed": collapsed, **shares}


def main() -> None:
    """Measure all problems, keep the shares of the verdicts, and print them."""
    parser = argparse.ArgumentParser(prog="python -m scripts.regret.finals", description=__doc__)
    parser.add_argument("--copies", type=int, default=16, help="searches on each problem, for each number of trials")
    parser.add_argument("--draws", type=int, default=200, help="tunings of two copies, for each case")
    parser.add_argument("--results", type=Path, default=Path(__file__).parents[2] / "results" / "published" / "regret")
    args = parser.parse_args()
    if args.copies < 2 or args.draws < 1:
        parser.error("give at least --copies=2 and --draws=1")
    process.set_up()
    rows = []
    for name, problem in list_problems():
        for trials in TRIALS:
            copies = list(search_copies(problem, trials, args.copies))
            rows += [
                {"problem": name, "trials": trials, **row} for row in measure_errors(copies, problem.goal, args.draws)
            ]
    table = pd.DataFrame(rows)
    table.to_csv(args.results / "finals.csv", index=False, float_format="%.3g")
    print(table.to_string(index=False))


if __name__ == "__main__":
    main()
