"""With which statistics of batch normalisation a center is to be evaluated: the figure in docs/data.md.

Four workers train a small residual network on the digits, and the mean of their parameters is taken after every ten
steps. That center is measured in the ways of `model.statistics`, and with the statistics it was initialized with.

    python -m scripts.images --only batch_statistics
"""

from collections.abc import Iterator, Mapping
from pathlib import Path

import jax
import jax.numpy as jnp
import numpy as np
from matplotlib.figure import Figure

from distopt import config
from distopt.report.figures.style import PAGE
from distopt.rules import Evaluated, Params
from distopt.tasks import ModelState
from distopt.training import building
from distopt.training.evaluation.evaluator import Evaluator
from distopt.training.plan.experiment import Experiment
from distopt.training.worker.batches import Itinerary
from distopt.training.worker.state import WorkerState
from distopt.training.worker.worker_programs import Replica
from distopt.trees import paths, pick

WORKERS, WINDOW, ROUNDS, SEEDS, BETWEEN = 4, 10, 30, 1, 3
RUN = ["model=resnet", "model.norm=batch", "optimizer=averaging", "local.learning_rate=0.01"]
RUN += ["epochs=null", f"stop.updates={ROUNDS}", f"workers={WORKERS}", f"optimizer.window={WINDOW}"]
PARTITIONS = {"iid": "random shards", "label": "shards sorted by label"}
WHICH = {"recompute": "recompute", "average": "average", "local": "local", "initial": "(never updated)"}


def build(partition: str, seed: int = 0, *more: str) -> Experiment:
    """Return the experiment with shards dealt in a way of `dataset.partition`."""
    chosen = [*RUN, f"dataset.partition={partition}", f"seed={seed}", *more]
    return building.build(config.validate(config.compose(chosen)))


def rounds(experiment: Experiment, count: int) -> Iterator[tuple[Params, list[ModelState], ModelState]]:
    """Train with the mean of parameters after every window; yield center, the workers' states, and the initial one."""
    replica = Replica(experiment)
    itineraries = [Itinerary(experiment, worker) for worker in range(experiment.workers)]
    positions = [replica.start() for _ in itineraries]
    for _ in range(count):
        pairs = zip(positions, itineraries, strict=True)
        flights = [replica.compute_window(position, itinerary.next()) for position, itinerary in pairs]
        center = mean([flight.window.end for flight in flights])
        positions = [WorkerState(center, flight.local, flight.model, flight.rule) for flight in flights]
        yield center, [jax.tree.map(jnp.array, position.model) for position in positions], replica.model_state


def measure(experiment: Experiment, count: int = ROUNDS, every: int = BETWEEN) -> dict[str, list[float]]:
    """Return the validation accuracy of the center with each of `WHICH` statistics, after every few rounds."""
    chosen = {which: _evaluated_with(experiment, which) for which in ("recompute", "average", "local")}
    found: dict[str, list[float]] = {which: [] for which in WHICH}
    for i, (center, states, initial) in enumerate(rounds(experiment, count), start=1):
        if i % every:
            continue
        given = {
            "recompute": center,
            "average": Evaluated(center, by_name(mean(states))),
            "local": Evaluated(center, by_name(jax.tree.map(lambda *leaves: jnp.stack(leaves), *states))),
            "initial": Evaluated(center, by_name(initial)),
        }
        for which, model in given.items():
            evaluate = Evaluator(chosen.get(which, chosen["average"]), initial)
            found[which].append(evaluate(model, update=i, time_s=0.0, samples=0)[-1]["accuracy"])
    return found


def _evaluated_with(experiment: Experiment, which: str) -> Experiment:
    """Return an experiment with another setting of `model.statistics`; what it trains is the same."""
    settings = {**experiment.config, "model": {**experiment.config["model"], "statistics": which}}
    return building.build(settings, experiment.problem.dataset)


def by_name(state: ModelState) -> Mapping[str, jax.Array]:
    """Return the leaves of a model state, all of which are running statistics here."""
    return pick(state, paths(state))


def mean(trees: list) -> Params:
    """Return the mean of pytrees."""
    return jax.tree.map(lambda *leaves: jnp.mean(jnp.stack(leaves), axis=0), *trees)


def draw(path: Path) -> None:
    """Measure means over seeds and draw them."""
    figure = Figure(figsize=(PAGE, 2.4), layout="constrained")
    panels = figure.subplots(1, len(PARTITIONS), sharey=True)
    steps = WINDOW * np.arange(BETWEEN, ROUNDS + 1, BETWEEN)
    for panel, (partition, title) in zip(panels, PARTITIONS.items(), strict=True):
        seeds = [measure(build(partition, seed)) for seed in range(SEEDS)]
        for (which, label), style in zip(WHICH.items(), ("-", "--", "-.", ":"), strict=True):
            curve = np.mean([found[which] for found in seeds], axis=0)
            panel.plot(steps, curve, style, label=label)
            print(f"{title:<24} {which:<22} {curve[-1]:.3f}", flush=True)
        panel.set(title=title, xlabel="local steps of each worker", ylim=(0, 1.02))
    panels[0].set_ylabel("validation accuracy")
    panels[1].legend(title="model.statistics=", loc="center left", bbox_to_anchor=(1, 0.5))
    figure.savefig(path, dpi=170)
