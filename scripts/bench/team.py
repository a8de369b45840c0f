"""One worker over two actors, beside one actor with two devices."""

from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any

from scripts.bench.tools import LIMITED, Measure, in_turns, run

GPT = (
    "dataset=pydoc dataset.context=128 dataset.validation_fraction=0.002 model=gpt model.width=256 model.layers=4 "
    "batch_size=16 local=adam optimizer=diloco optimizer.window=5 steps=25 workers=1 "
    "model.sharding=fsdp launcher.devices_per_worker=2"
)
COPIES = 3  # of the parameters in a worker with Adam: they and their two moments


def measure_two_actors(data: Path) -> Iterator[Measure]:
    """Yield the time of a step, with its share of the exchange, and what a device holds. Both sides have two cores."""
    train = partial(run, *GPT.split(), *LIMITED, data=data)
    teams, singles = in_turns(
        partial(train, "launcher.actors_per_worker=2", "launcher.cpus_per_actor=1"),
        partial(train, "launcher.cpus_per_actor=2"),
    )
    step_ms = [[*map(_time_step_ms, runs)] for runs in (teams, singles)]
    yield Measure("GPT with FSDP over two actors", "ms per step", step_ms[0], "one actor with two devices", step_ms[1])
    actors = [team.info["actors"] for team in teams]
    held = [max(actor["worker_bytes_per_device"] for actor in each) / 1e6 for each in actors]
    whole = [COPIES * each[0]["replica_bytes"] / 1e6 for each in actors]
    yield Measure("its parameters and optimizer state on a device", "MB", held, "on all devices", whole)


def _time_step_ms(trained: Any) -> float:
    """Return the median over the windows, each from one update to the next."""
    commits = trained.commits
    return 1000 * float((commits["time_s"].diff() / commits["steps"]).median())
