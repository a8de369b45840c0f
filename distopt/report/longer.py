"""The command that continues or repeats an undertrained run with a larger budget."""

import math
import shlex
from collections import Counter
from collections.abc import Sequence
from contextlib import suppress
from itertools import count
from pathlib import Path

from distopt.errors import ConfigError
from distopt.metrics.convergence import curve
from distopt.runs.commands import read_commands
from distopt.runs.health import FEWEST, is_improving
from distopt.runs.results import Run
from distopt.runs.unconverged import describe_preempted_limit, find_exhausted_budget
from distopt.schema import BUDGETS, SAMPLE_BUDGETS
from distopt.schema.choices import packaged
from distopt.schema.overrides import Overrides
from distopt.settings import flat

UPDATES = 1_500  # that small models need at usual learning rates, however few samples an epoch has
USUAL, LEAST = 10, 3  # factors of the budget: for a cheap run, and for an expensive one
FITTED = 0.1  # share of its first training loss below which a run is too near overfitting for the usual factor
CHEAP = 1e12  # floating-point operations of a run: about a minute on one core


def longer_command(run: Run, arguments: Sequence[str], has_checkpoint: bool = False) -> str | None:
    """Return a command that trains a run with a larger budget, given its arguments; None if the run needs none.

    A run with a checkpoint and a constant rate is continued. Any other is repeated, unless it was resumed or replayed,
    since then its arguments do not set its budget.
    """
    if not run.finished or run.info.get("launcher") == "replay" or not (changes := _larger_budget(run)):
        return None
    if run.config["name"] is not None:  # a run's folder is never overwritten
        endings = ("-longer" if n == 1 else f"-longer-{n}" for n in count(1))
        free = next(each for each in endings if not run.folder.with_name(run.folder.name + each).exists())
        changes["name"] = f"{run.config['name']}{free}"
    if has_checkpoint and run.config["schedule"]["name"] == "constant":
        folder = run.folder.relative_to(Path.cwd()) if run.folder.is_relative_to(Path.cwd()) else run.folder
        return shlex.join(["distopt", "run", *Overrides({"resume": str(folder), **changes}).to_args()])
    if any(_sets(argument, "resume") for argument in arguments):
        return None
    return _amend_command(arguments, changes)


def suggest_longer_sweep(undertrained: Sequence[Run]) -> str:
    """Return the sweep that made most of some runs, with a larger budget and a new folder; else only that budget."""
    typical = sorted(undertrained, key=lambda run: run.summary["updates"])[len(undertrained) // 2]
    changes = _larger_budget(typical)
    calls = Counter(tuple(each.arguments) for run in undertrained for each in read_commands(run.folder)[:1])
    for (name, *arguments), runs in calls.most_common(1):
        if name == "run" and {"-m", "--multirun"} & set(arguments) and 2 * runs >= len(undertrained):
            outputs = [Overrides.parse([each])["output"] for each in arguments if _sets(each, "output")]
            output = Path(outputs[-1] if outputs else packaged("config")["output"])
            return _amend_command(arguments, changes | {"output": str(_name_longer_folder(output))})
    return f"repeat their commands with {Overrides(changes)}"


def _name_longer_folder(output: Path) -> Path:
    """Return a folder beside a sweep's output, so that a comparison of either folder has one budget."""
    if output.name in ("", "..", "~"):
        return output / "longer"
    return output.with_name(f"{output.name}-longer")


def _amend_command(arguments: Sequence[str], changes: dict[str, str]) -> str:
    kept = [argument for argument in arguments if not _sets(argument, *changes)]
    return shlex.join(["distopt", "run", *kept, *Overrides(changes).to_args()])


def _larger_budget(run: Run) -> dict[str, str]:
    """Return the overrides that let a run train for longer; none if it has trained enough."""
    improving = is_improving(run) and find_exhausted_budget(run)
    if describe_preempted_limit(run):
        return {"epochs": "null"}
    settings = flat(run.config)
    budget = [key for key in SAMPLE_BUDGETS if settings[key] is not None][:1]
    default = budget == ["epochs"] and settings["epochs"] == packaged("config")["epochs"]
    too_short_to_judge = default and run.status == "done" and 0 < run.summary["updates"] < FEWEST
    if not improving and not too_short_to_judge:
        return {}
    factor = _factor(run)
    limits = [key for key in BUDGETS if key not in SAMPLE_BUDGETS]  # these would cut a larger budget short
    keys = *budget, *limits, "schedule.length"
    return {key: f"{settings[key] * factor:.15g}" for key in keys if settings.get(key)}


def _factor(run: Run) -> int:
    """Return how many times as long the next run should be, rounded to one significant digit."""
    flops = (run.info.get("step_flops") or 1) * max(1, int(run.commits["steps"].sum()))
    needed = UPDATES / run.summary["updates"]
    _, loss = curve(run.columns, "loss", "train", "updates")
    usual = USUAL
    if loss.size and 0 < loss[-1] < loss[0]:  # a method that gains much in few updates would overfit in so many
        needed = min(needed, USUAL / math.log(loss[0] / loss[-1]))
        if loss[-1] < FITTED * loss[0]:
            usual = LEAST
    factor = max(LEAST, min(max(usual, needed), CHEAP / flops))
    return int(round(factor, -math.floor(math.log10(factor))))


def _sets(argument: str, *keys: str) -> bool:
    """Return whether an argument, which may also be an option or its value, is an override of one of some keys."""
    with suppress(ConfigError):
        return any(key in keys for key in Overrides.parse([argument]))
    return False
