"""The warnings for a run that did not converge, each with its remedy."""

from distopt.runs.early_finishers import (
    describe_early_finishers,
    describe_unused_budget,
    measure_tail,
    suggest_common_end,
)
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
from distopt.schema.choices import packaged
from distopt.system.extras import optional

#: the warnings about who took part in a run, by their labels in its summary
PARTICIPATION = {
    "stall": describe_stall,
    "trace": describe_unmet_trace,
    "failures": describe_waiting,
    "departed": describe_departures,
    "dropped": describe_ignored_workers,
    "clipped": describe_clipping,
    "unused": describe_unused_budget,
    "end": describe_early_finishers,
}


def list_result_warnings(run: Run) -> list[str]:
    """Return what a finished run's curves and budget call for."""
    if not run.finished:
        return []
    warnings: list[str] = []
    with optional("the checks of the result are incomplete", warnings.append):
        checks = (describe_preempted_limit, *PARTICIPATION.values())
        warnings.extend(warning for check in checks if (warning := check(run)))
        diagnosis = diagnose_run(run)
        if diagnosis and (remedy := suggest_remedy(run, diagnosis)):
            warnings.append(f"{diagnosis.health}: {diagnosis.evidence}; {remedy}")
    return warnings


def describe_health(run: Run) -> str | None:
    """Return a run's health, with evidence and remedy unless it converged; None if it is unknown."""
    if (diagnosis := diagnose_run(run)) is None:
        return None
    if diagnosis.health is Health.CONVERGED:
        return str(diagnosis.health)
    remedy = suggest_remedy(run, diagnosis)
    return f"{diagnosis.health}: {diagnosis.evidence}" + (f"; {remedy}" if remedy else "")


def suggest_remedy(run: Run, diagnosis: Diagnosis) -> str | None:
    """Return what to change after a verdict; None if the run needs no change, or ended at its own target."""
    rate = "local.learning_rate" if "learning_rate" in run.config.get("local", {}) else "the optimizer's learning rate"
    health = diagnosis.health
    attack = run.config.get("attack", {}).get("name", "none")
    if attack != "none" and health in (Health.UNSTABLE, Health.LEARNT_NOTHING):
        return f"compare with attack=none to see whether attack={attack} causes that"
    if health in (Health.UNSTABLE, Health.PAST_BEST) and not diagnosis.overfits and _has_risen_only_in_tail(run):
        return suggest_common_end(run)
    if diagnosis.overfits:
        return "the model overfits, so lower the budget or regularize it"
    if health in (Health.UNSTABLE, Health.PAST_BEST):
        has_local_steps = run.config["optimizer"].get("window", 1) != 1
        return f"lower {rate} or optimizer.window" if has_local_steps else f"lower {rate}"
    if health is Health.LEARNT_NOTHING:
        return f"tune {rate} with `distopt tune`, and check the budget and the data"
    if health is Health.IMPROVING and (budget := find_exhausted_budget(run)) and not describe_preempted_limit(run):
        return f"train for longer than {budget}, or tune {rate} with `distopt tune`"
    return None


def _has_risen_only_in_tail(run: Run) -> bool:
    tail = measure_tail(run) if run.finished else None
    return tail is not None and tail.has_loss_risen and tail.was_near_best


def describe_preempted_limit(run: Run) -> str | None:
    """Return a warning if the default budget ended a run before a limit that the user set."""
    stop = run.config.get("stop", {}) if run.info.get("local_steps") and run.info.get("launcher") != "replay" else {}
    limits = [f"stop.{key}={stop[key]}" for key in ("updates", "seconds") if stop.get(key)]
    default, updates = f"epochs={packaged('config')['epochs']}", run.summary.get("updates")
    if not limits or find_exhausted_budget(run) != default or updates == stop["updates"]:
        return None
    return (
        f"the default {default} ended the run after {updates:,} updates, before {' or '.join(limits)}: add epochs=null"
    )


def find_exhausted_budget(run: Run) -> str | None:
    """Return the budget that ended a run, with its value; None if something else did."""
    if run.status == "done":
        key = next((key for key in SAMPLE_BUDGETS if run.config.get(key) is not None), None)
        return key and f"{key}={run.config[key]}"
    return run.stop.setting if run.stop and run.stop.is_by_budget else None
