"""The sections of the published table, and what measures their rows."""

from collections.abc import Callable, Iterable
from functools import partial
from pathlib import Path
from typing import NamedTuple

from scripts.bench import (
    augmented,
    cnn_run,
    converted,
    exchange,
    layers,
    main_command,
    memory,
    own_model_run,
    readers,
    realistic_tuning,
    scan,
    sim,
    team,
    tuning,
    waiting,
)
from scripts.bench.networks.rounds import measure_rounds
from scripts.bench.peers import compare, work
from scripts.bench.tools import Measure

Rows = dict[str, Callable[[Path], Iterable[Measure]]]  # each gets a file of images, in a folder that it may use


class Part(NamedTuple):
    """A section."""

    title: str
    rows: Rows


def each(measure: Callable[[str, Path], Iterable[Measure]], names: Iterable[str]) -> Rows:
    """Return a row for each name."""
    return {name: partial(measure, name) for name in names}


PARTS = {
    "peers": Part("Beside other libraries", each(compare.beside, work.ROWS)),
    "commands": Part(
        "Whole commands",
        {"main": main_command.measure_command}
        | each(waiting.command, waiting.COMMANDS)
        | {"folders": waiting.many_folders, "first_sweep": waiting.measure_first_sweep, "nodes": waiting.two_nodes}
        | {"round_sizes": waiting.measure_round_sizes, "own_loss": waiting.measure_own_loss}
        | {"cnn": cnn_run.measure_run, "own_model": own_model_run.measure_run, "tuning": tuning.measure_tuning}
        | {"mnist_tuning": realistic_tuning.measure_tuning},
    ),
    "sim": Part(
        "Simulation",
        each(sim.throughput, sim.MODELS)
        | {"workers": sim.many_workers, "clients": sim.sampled, "absences": sim.measure_absences},
    ),
    "scan": Part("The slowest methods, in processor time", each(scan.find_worst, scan.GROUPS)),
    "exchange": Part(
        "Communication on Ray",
        {
            "local": exchange.on_one_node,
            "staleness": exchange.measure_staleness,
            "allreduce": exchange.all_reduce,
            "team": team.measure_two_actors,
            "network": exchange.between_nodes,
        },
    ),
    "networks": Part(
        "Real rounds beside predicted ones",
        {"tuned_tcp": partial(measure_rounds, tunes_tcp=True), "default_tcp": partial(measure_rounds, tunes_tcp=False)},
    ),
    "pytorch": Part("PyTorch models", each(converted.step, converted.MODELS) | {"augmented": augmented.augmented}),
    "layers": Part("Converted layers, forward and backward", {"all": layers.measure_layers}),
    "estimates": Part("Peak memory", each(memory.estimate, memory.RUNS)),
    "readers": Part("Reading data", {"files": readers.readers}),
}
