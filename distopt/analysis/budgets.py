"""The larger budget with which undertrained runs are worth repeating."""

import math
import shlex
from collections.abc import Sequence
from pathlib import Path

from distopt.errors import ResultsError
from distopt.metrics.convergence import curve
from distopt.runs.health import FEWEST
from distopt.runs.results import Run
from distopt.runs.unconverged import is_undertrained
from distopt.schema import BUDGETS, SAMPLE_BUDGETS
from distopt.schema.overrides import Overrides
from distopt.schema.request import REQUEST
from distopt.schema.spelling import spell_override
from distopt.settings import flat

UPDATES = 1_500  # that small models need at usual learning rates, however few samples an epoch has
USUAL, LEAST = 10, 3  # factors of the budget: for a cheap run, and for an expensive one
FITTED = 0.1  # share of its first training loss below which a run is too near overfitting for the usual factor
CHEAP = 1e12  # floating-point operations of a run: about a minute on one core


def suggest_longer_sweep(runs: Sequence[Run]) -> str | None:
    """Return the overrides that give every run the same larger budget, in a new folder; None if budgets differ."""
    if len({tuple(map(flat(run.config).get, BUDGETS)) for run in runs}) > 1:
        return None
    undertrained = list(filter(is_undertrained, runs))
    typical = sorted(undertrained, key=lambda run: run.summary["updates"])[len(undertrained) // 2]
    try:
        changes = enlarge_budget(typical)
    except ResultsError:  # a damaged table of commits, which a comparison does not need otherwise
        return None
    output = _name_longer_folder(Path(typical.config["output"]))
    return shlex.join([*Overrides(changes).to_args(), spell_override("output", output)])


def _name_longer_folder(output: Path) -> Path:
    """Return a folder beside a sweep's output, so that a comparison of either folder has one budget."""
    if output.name in ("", "..", "~"):
        return output / "longer"
    return output.with_name(f"{output.name}-longer")


def enlarge_budget(run: Run) -> dict[str, str]:
    """Return the overrides that let a run train for longer; none if it has trained enough."""
    settings = flat(run.config)
    budget = [key for key in SAMPLE_BUDGETS if settings[key] is not None][:1]
    has_default_budget = set(BUDGETS).isdisjoint(run.config[REQUEST])
    too_short_to_judge = has_default_budget and run.status == "done" and 0 < run.summary["updates"] < FEWEST
    if not is_undertrained(run) and not too_short_to_judge:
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
