"""The warnings for a run that did not converge, each with its remedy."""

import re
from collections.abc import Callable
from typing import NamedTuple

from distopt.runs.early_finishers import REMEDY, describe_early_finishers, measure_tail
from distopt.runs.health import Diagnosis, Health, diagnose_run
from distopt.runs.participation import (
    describe_clipping,
    describe_departures,
    describe_ignored_workers,
    describe_stall,
    describe_unmet_trace,
    describe_waiting,
)
from distopt.runs.results import Run
from distopt.schema import SAMPLE_BUDGETS
from distopt.system.extras import optional

HEALTH = "health"  # the label of the warning about a run's curves


class Check(NamedTuple):
    """A warning about a run's result. A comparison of that run has it as a caveat."""

    describe: Callable[[Run], str | None]
    summary: str  # stands for it in several runs
    voids_ranking: bool = False  # the run is not the experiment that was asked for


def list_result_warnings(run: Run) -> list[str]:
    """Return what a finished run's curves and budget call for."""
    return list(find_result_warnings(run).values())


def find_result_warnings(run: Run) -> dict[str, str]:
    """Return the same by their labels: those of `CHECKS`, `HEALTH`, or `warning` if a check fails."""
    warnings: dict[str, str] = {}
    if not run.finished:
        return warnings
    with optional("the checks of the result are incomplete", lambda failure: warnings.update(warning=failure)):
        for label, check in CHECKS.items():
            if warning := check.describe(run):
                warnings[label] = warning
        if warning := describe_health(run):
            warnings[HEALTH] = warning
    return warnings


def kind_of(warning: str) -> str:
    """Return what warnings have in common that differ only in numbers and remedy."""
    return re.sub(r"\S*\d\S*", "", warning.partition(": ")[0])


def describe_health(run: Run) -> str | None:
    """Return a run's health with evidence and remedy; None if it needs no change."""
    diagnosis = diagnose_run(run)
    if diagnosis and (remedy := suggest_remedy(run, diagnosis)):
        return f"{diagnosis.health}: {diagnosis.evidence}; {remedy}"
    return None


def suggest_remedy(run: Run, diagnosis: Diagnosis) -> str | None:
    """Return what to change after a verdict; None if the run needs no change, or ended at its own target."""
    rate = "local.learning_rate" if "learning_rate" in run.config.get("local", {}) else "the optimizer's learning rate"
    health = diagnosis.health
    attack = run.config.get("attack", {}).get("name", "none")
    if attack != "none" and health in (Health.UNSTABLE, Health.LEARNT_NOTHING):
        return f"compare with attack=none to see whether attack={attack} causes that"
    if health in (Health.UNSTABLE, Health.PAST_BEST) and not diagnosis.overfits and _has_risen_only_in_tail(run):
        return REMEDY
    if diagnosis.overfits:
        return "the model overfits, so lower the budget or regularize it"
    if health in (Health.UNSTABLE, Health.PAST_BEST):
        has_local_steps = run.config["optimizer"].get("window", 1) != 1
        return f"lower {rate} or optimizer.window" if has_local_steps else f"lower {rate}"
    if health is Health.LEARNT_NOTHING:
        return f"tune {rate} with `distopt tune`, and check the budget and the data"
    if is_undertrained(run):
        return f"train for longer than {find_exhausted_budget(run)}, or tune {rate} with `distopt tune`"
    return None


def is_undertrained(run: Run) -> bool:
    """Return whether its budget ended a run whose loss fell steeply. A budget in tokens is part of the question."""
    diagnosis = diagnose_run(run)
    if not diagnosis or run.config.get("tokens"):
        return False
    return diagnosis.falls_steeply and bool(find_exhausted_budget(run))


def _has_risen_only_in_tail(run: Run) -> bool:
    tail = measure_tail(run) if run.finished else None
    return tail is not None and tail.has_loss_risen and tail.was_near_best


def find_exhausted_budget(run: Run) -> str | None:
    """Return the budget that ended a run, with its value; None if something else did."""
    if run.status == "done":
        key = next((key for key in SAMPLE_BUDGETS if run.config.get(key) is not None), None)
        return key and f"{key}={run.config[key]}"
    return run.stop.setting if run.stop and run.stop.is_by_budget else None


#: by their kinds of caveat
CHECKS = {
    "stall": Check(describe_stall, "runs ended early, since absent workers never return", voids_ranking=True),
    "trace": Check(describe_unmet_trace, "runs never meet cluster.failures.trace", voids_ranking=True),
    "failures": Check(describe_waiting, "updates waited for failed workers"),
    "departed": Check(describe_departures, "the method does not forget a worker that leaves"),
    "dropped": Check(describe_ignored_workers, "the commits of some workers come too late to be accepted"),
    "clipped": Check(describe_clipping, "a limit of the optimizer clipped commits"),
    "end": Check(describe_early_finishers, "with budget=per_worker some workers finished early", voids_ranking=True),
}
