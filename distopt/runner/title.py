"""The line with which a run introduces itself."""

from collections.abc import Mapping, Sequence
from typing import Any

from distopt import plugins
from distopt.optimizers import read_own_title
from distopt.runs.code import short_name
from distopt.schema.choices import read_titles
from distopt.schema.titles import capitalize
from distopt.training.plan.budget import Budget
from distopt.training.plan.experiment import Experiment


def describe_runs(experiments: Sequence[Experiment]) -> str:
    """Return a line that describes runs which differ only in seed and hyperparameters."""
    first = experiments[0]
    config = first.config
    seeds = list(dict.fromkeys(str(experiment.seed) for experiment in experiments))
    parts = [f"{_name_method(config)} on {_name_choices(config, 'dataset', 'model')}"]
    if len(seeds) < len(experiments):
        parts.append(f"{len(experiments)} runs")
    parts.append(_describe_budget(first.budget, config["clients"]["epochs"]))
    parts.append(f"seeds {', '.join(seeds)}" if len(seeds) > 1 else f"seed {seeds[0]}")
    parts.append(f"launcher {config['launcher']['name']}")
    if first.sizes.devices > 1:
        parts.append(f"{first.sizes.devices} devices per worker, sharding {first.sizes.sharding}")
    return " · ".join(parts)


def _name_method(config: Mapping[str, Any]) -> str:
    """Return the title that tables and figures give the optimizer, and the compression."""
    name = config["optimizer"]["name"]
    title = read_own_title(name) or short_name(name)
    if packaged := read_titles("optimizer").get(name):
        title = capitalize(packaged)
    compression = _name_choices(config, "compression")
    return f"{title} with {compression}" if compression else title


def _name_choices(config: Mapping[str, Any], *groups: str) -> str:
    names = [plugins.name_choice(config[group]) for group in groups]
    return " with ".join(name for name in names if name != "none")


def _describe_budget(budget: Budget, local_epochs: float | None) -> str:
    workers = "1 worker" if budget.workers == 1 else f"{budget.workers} workers"
    if budget.workers < budget.clients:
        workers = f"{budget.workers} of {budget.clients} clients per round"
    window = f"window {budget.window}" if local_epochs is None else f"local epochs {local_epochs:g}"
    return f"{workers}, {window}, batch {budget.batch_size}"
