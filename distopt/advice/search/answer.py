"""What was measured for a question with a target, as a tuning's record and as the data of an answer."""

import shlex
from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from typing import Any

import numpy as np
import pandas as pd

from distopt.advice import result as advice
from distopt.advice.result import MEASURED, MISSED, RETIMED, UNTRIED, Advice
from distopt.advice.search import crossover, ladder, on_ray, regime, targets
from distopt.advice.search.baseline import Baseline
from distopt.advice.search.measure import Measured, final_seeds
from distopt.advice.search.plan import Plan
from distopt.advice.search.timing import describe_servers
from distopt.advice.search.window_starts import select_searched
from distopt.analysis.findings import Finding
from distopt.analysis.goal import Score
from distopt.analysis.names import ONE_WORKER_LABEL
from distopt.analysis.repeat import repeat_median_run, spell_command
from distopt.analysis.standings import Standings
from distopt.analysis.tuning.audit import audit_goal
from distopt.analysis.tuning.outcome import TIME
from distopt.analysis.tuning.record import Record, workload_of, write
from distopt.analysis.tuning.tuned import Tuned
from distopt.config import validate
from distopt.errors import listed
from distopt.launchers.step_time import assumptions, describe_spread
from distopt.records import AVERAGE
from distopt.runner.contents import hash_inputs
from distopt.schema.overrides import Overrides
from distopt.search.tuning.contenders import Contender
from distopt.search.tuning.journal import turn
from distopt.search.tuning.remarks import audit_final_runs
from distopt.search.tuning.workload import read_contender_setups
from distopt.system.files.rescue import retry_write

SCREENING = Finding("trials", None, "the search ran on an ideal cluster; distopt tune searches on yours")


def collect_advice(found: Measured) -> Advice:
    """Return the record with its findings, and the times to easier targets and on other networks."""
    plan, question, timing = found.plan, found.plan.question, next(iter(found.plan.timings.values()))
    record, contenders = rank_measured(found)
    rows = advice.select_methods(contenders)
    easier = targets.table(found)
    findings = [SCREENING] if record.standings.is_contested else []
    findings += _audit_search(found, record.standings, rows)
    findings += audit_final_runs(record, question.methods)
    findings += advice.compare_leaders(easier, rows["optimizer"][0])
    searched = [
        {"optimizer": label, "setting": str(question.spell_method(each.method, each.setting)), "updates": each.updates}
        for label, own in found.candidates.items()
        for each in own
    ]
    assumed = [*assumptions(plan.experiment), *describe_spread(plan.experiment, question.overrides)]
    has_other_on_ray = (rows["simulated_only"] != "") & (rows["ray_setting"] != "")
    return Advice(
        overrides=question.overrides,
        record=replace(record, findings=findings + audit_scoring(found)),
        contenders=contenders,
        easier=easier,
        networks=crossover.grid(question, timing, found.candidates, final_seeds(plan)),
        network=crossover.own_network(timing),
        searched=searched,
        workers=plan.experiment.workers,
        step_s=timing.model.plain_step_s,
        proxy_for=plan.experiment.config["cluster"]["proxy_for"],
        step_saving=regime.compute_step_saving(found),
        assumptions=assumed + describe_servers(plan.timings.values()),
        titles=question.titles,
        commands=list_commands(found, rows),
        ray_commands=_spell_unstored(plan, rows[has_other_on_ray], "ray_setting"),
    )


def rank_measured(found: Measured) -> tuple[Record, pd.DataFrame]:
    """Return the record without findings, and its table. Of equal times, one worker's leads, then the best value."""
    plan, baseline = found.plan, found.baseline
    searches, details = [], {}
    if baseline:
        searches.append(baseline.tuned)
        details[ONE_WORKER_LABEL] = _describe_one_worker(baseline)
    special = {}
    for method in sorted(plan.question.methods, key=lambda method: _find_lowest_cost(found, method)):
        tuned = _conclude_search(found, method)
        details[method.label] = _describe_method(found, method, tuned)
        if tuned:
            searches.append(tuned.stored)
            special[method.label] = dict.fromkeys(
                method.reduces_to(tuned.chosen) if tuned.chosen is not None else (), 1
            )
    configs = [validate(method.config()) for method in plan.question.methods]
    asked = f"advice {plan.question.settings.tuned_for()}"
    record = Record(plan.folder, workload_of(configs), plan.goal, searches, special=special, asked=asked)
    setups = read_contender_setups(plan.question.methods, plan.experiment.problem.dataset)
    record = replace(record, contents=hash_inputs(configs[0]), setups=setups)
    return record, advice.tabulate_contenders(record, details, baseline.budget_s if baseline else np.nan)


def _conclude_search(found: Measured, method: Contender) -> Tuned | None:
    """Return a method's final runs on the user's cluster, or its best re-timed setting; None if it was not tried."""
    label = method.label
    if label in found.finals:
        return found.finals[label]
    if own := [each for each in found.candidates.get(label, ()) if each.accuracy != "unknown"]:
        best = min((each.retimed(final_seeds(found.plan)) for each in own), key=lambda each: each.seconds)
        return Tuned(
            label, 0, chosen=best.setting, final=(Score(best.seconds, "re-timed", updates=best.candidate.updates),)
        )
    has_missed = found.ladders[label] and (found.whole or label not in found.candidates)
    return Tuned(label, 0) if has_missed else None


def _find_lowest_cost(found: Measured, method: Contender) -> float:
    """Return the best value of the metric in any trial of a method, as a cost."""
    scores = [score for rung in found.ladders[method.label] for trial in rung.trials for score in trial.scores]
    return min((found.plan.goal.sign * score.best for score in scores if np.isfinite(score.best)), default=np.inf)


def _describe_method(found: Measured, method: Contender, tuned: Tuned | None) -> dict[str, Any]:
    """Return the columns of a method that its standing does not give."""
    goal, cost = found.plan.goal, _find_lowest_cost(found, method)
    setting, finals = (tuned.chosen, tuned.final) if tuned else (None, ())
    columns = {
        "basis": MISSED if tuned else UNTRIED,
        "success_rate": np.nan,
        "updates": np.nan,
        "best_value": goal.sign * cost if np.isfinite(cost) else np.nan,
        "special_case": "",
        "setting": "",
        "slowdown": np.nan,
        "rounds": np.nan,
    }
    if setting is not None:
        is_measured = method.label in found.finals
        updates = float(np.median(np.nan_to_num([score.updates for score in finals], nan=np.inf)))
        columns |= {
            "basis": MEASURED if is_measured else RETIMED,
            "success_rate": np.mean([score.ending == "scored" for score in finals]) if is_measured else np.nan,
            "updates": updates,
            "special_case": " and ".join(method.reduces_to(setting)),
            "setting": str(found.plan.question.spell_method(method, setting)),
            "rounds": regime.count_rounds(found, method, setting, updates),
        }
    return columns | on_ray.find_real_setting(found, method, setting, goal.value(finals) if tuned else np.nan)


def _describe_one_worker(baseline: Baseline) -> dict[str, Any]:
    has_reached = np.isfinite(baseline.seconds)
    return {
        "basis": MEASURED if has_reached else MISSED,
        "success_rate": np.isfinite(baseline.times).mean(),
        "setting": str(baseline.setting) if has_reached else "",
    }


def _audit_search(found: Measured, standings: Standings, rows: pd.DataFrame) -> list[Finding]:
    """Return the audit of the goal, and what limits the advice."""
    plan, searches = found.plan, []
    for label, rungs in found.ladders.items():
        chosen = next((rung.setting for rung in rungs if rung.scores), None)
        searches.append(Tuned(label, 0, tuple(trial for rung in rungs for trial in rung.trials), chosen=chosen))
    told = audit_goal(searches, plan.goal)
    told += _list_unsearched(found)
    told += advice.judge_gain(standings, is_short_proxy=regime.is_short_proxy(found, rows))
    if not found.whole:
        words = f"minutes={plan.question.minutes:g} ended the search early; repeat the command to resume it"
        told.append(Finding("unfinished", None, words))
    label = rows["optimizer"][0]
    if (tuned := found.finals.get(label)) and np.isfinite(rows[TIME][0]):
        used, rungs = found.candidates[label][-1], found.ladders[label]
        bounded = not rungs[-1].pruned and (not rungs[-1].scores or len(rungs) == len(plan.windows[label]))
        longest = max(rung.window for rung in rungs if rung.scores)
        waits = used.retimed(final_seeds(plan)).timing.steady(used.window)["utilisation"] < 0.5
        if waits and used.window == longest and not ladder.given_windows(used.method, plan.experiment) and bounded:
            words = f"workers mostly wait, and no window beyond {longest} reached the target within the budget"
            told.append(Finding("edge", label, words))
        if used.exchanges.timings[0].load.peering:
            words = "the mean of its replicas reaches the target; the one all-reduce that forms it is not counted"
            told.append(Finding("scope", label, words))
        if misses := sum(each.ending != "scored" and not each.unstable for each in tuned.final):
            words = f"{misses} of {len(tuned.final)} final runs miss the target"
            told.append(Finding("failed", label, words))
    return told


def _list_unsearched(found: Measured) -> Iterator[Finding]:
    """Yield the hyperparameters of each method that its trials have not sufficed to move."""
    for label, rungs in found.ladders.items():
        method, settings = found.plan.ideal[label], [trial.setting for rung in rungs for trial in rung.trials]
        values = {key: {each.get(key) for each in settings} - {None} for key in select_searched(method, method.space)}
        if keys := [key for key in values if len(values[key]) == 1]:
            yield Finding("scope", label, f"{listed(keys)} stayed at the default; more trials would search that")


def audit_scoring(found: Measured) -> list[Finding]:
    """Return the limit of speed-ups that neither decay nor weight averaging has been applied to, if these are such."""
    name = found.plan.goal.metric.name
    if name.startswith(AVERAGE) or found.plan.experiment.config["schedule"]["name"] != "constant":
        return []
    has_average = any(metric.name == name for metric in found.plan.experiment.problem.model.metrics)
    remedy = f"; evaluate.average=polynomial metric={AVERAGE}{name} scores averaged weights" if has_average else ""
    return [Finding("scope", None, f"speed-ups hold for a constant learning rate without weight averaging{remedy}")]


def list_commands(found: Measured, rows: pd.DataFrame) -> dict[str, str]:
    """Return the command of each best setting, by label. It repeats the median final run, where there are any."""
    plan = found.plan
    commands = _spell_unstored(plan, rows[np.isfinite(rows[TIME]) & (rows["basis"] == RETIMED)], "setting")
    finals = {label: tuned.final for label, tuned in found.finals.items()}
    if found.baseline:
        finals[ONE_WORKER_LABEL] = found.baseline.scores
    for label, scores in finals.items():
        if np.isfinite(plan.goal.value(scores)):
            step_s = found.baseline.step_s if found.baseline and label == ONE_WORKER_LABEL else None
            commands[label] = shlex.join(repeat_median_run(scores, plan.goal, step_s))
    return commands


def _spell_unstored(plan: Plan, rows: pd.DataFrame, column: str) -> dict[str, str]:
    """Return the commands that simulate the settings in a column, which were re-timed and not trained."""
    commands = {}
    for label, setting in zip(rows["optimizer"], rows[column], strict=True):
        method = next(each for each in plan.question.methods if each.label == label)
        config = method.config(Overrides.parse(setting).subtract(plan.question.spell_method(method)), plan.goal.stop)
        commands[label] = shlex.join(spell_command(validate(config)))
    return commands


def write_record(record: Record) -> None:
    """Write the record beside the runs, where `compare` and `report` read it."""
    with turn(record.folder):
        retry_write(partial(write, record))
