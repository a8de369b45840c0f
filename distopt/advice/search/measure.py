"""Advice with a target: search every method once, re-time it for the user's cluster, and run the finalists there."""

import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from itertools import product
from typing import NamedTuple

import numpy as np
from rich.console import Console

from distopt.advice.search import ladder
from distopt.advice.search.baseline import LABEL, Baseline, measure_baseline
from distopt.advice.search.candidates import Candidate, Retimed, shortlist, with_special_case
from distopt.advice.search.ladder import Bounds, Ladder, Rung
from distopt.advice.search.plan import FINALISTS, HEATS, Plan
from distopt.analysis.goal import Score
from distopt.analysis.tuning.tuned import Tuned
from distopt.config.spaces import Inclusion
from distopt.errors import ConfigError
from distopt.runner.executor.interface import Executor
from distopt.runner.progress import TRIALS_LOG, ProgressLine, current_progress
from distopt.schema.overrides import Overrides
from distopt.search.tuning.contenders import Contender
from distopt.search.tuning.lasting import repeat_if_exploded
from distopt.search.tuning.search import Search, Task
from distopt.search.tuning.special import is_included, simplifications
from distopt.system.files.rescue import open_output

SEARCHING = 0.7  # of a time budget; the rest is for the finalists
HEAT_SEEDS = 2  # with which a finalist's shortlist is run
CHECKED_SEEDS = 3  # of the fastest finalist's final runs, which are repeated for the whole budget
FRESH = 100  # offset of the seeds on the user's cluster from those of the search
Ladders = Mapping[str, Sequence[Rung]]


class Measured(NamedTuple):
    """What was found, by the labels of the methods."""

    plan: Plan
    ladders: Ladders
    candidates: Mapping[str, Sequence[Candidate]]  # that reach the target
    finals: Mapping[str, Tuned]  # on the user's cluster
    whole: bool  # False: the time budget left work undone
    baseline: Baseline | None = None  # None: the time budget or the question's settings left none
    other_samples: int = 0  # of the runs that checked the fastest setting, and of a search that they have refuted

    @property
    def samples(self) -> int:
        """The samples of all runs."""
        searched = sum(rung.samples for own in self.ladders.values() for rung in own)
        searched += self.other_samples + (self.baseline.samples if self.baseline else 0)
        return searched + sum(each.samples + sum(run.samples for run in each.final) for each in self.finals.values())


def final_seeds(plan: Plan) -> range:
    """Return the seeds of the final runs, which also draw the delays of re-timing."""
    first = plan.experiment.seed + FRESH + HEAT_SEEDS
    return range(first, first + plan.question.settings.final_seeds)


def measure(plan: Plan, console: Console) -> Measured:
    """Search and confirm; finished runs are found in the folder. Raises Interrupted on a stop signal.

    Runs stop once the target has held. If the fastest setting explodes later, all is repeated for a `lasting` goal.
    """
    open_output(plan.folder)
    until = time.time() + 60 * (plan.question.minutes or np.inf)
    with executor_of(plan, console) as executor, ProgressLine(console, "trials", log=plan.folder / TRIALS_LOG):
        found = _measure_methods(plan, executor, until)
        if not found.finals or time.time() >= until:
            return found
        lasting_plan = plan._replace(goal=plan.goal._replace(lasting=True))
        fastest = min(found.finals.values(), key=lambda tuned: plan.goal.value(tuned.final))
        (checked,) = executor.map(_run_whole_budget, [(lasting_plan, fastest)])
        checked_samples = sum(run.samples for run in checked)
        repeated = repeat_if_exploded(
            fastest.label, checked, plan.goal, lambda goal: _measure_methods(plan._replace(goal=goal), executor, until)
        )
        if repeated:
            return repeated._replace(other_samples=found.samples + checked_samples)
        return found._replace(other_samples=checked_samples)


def _measure_methods(plan: Plan, executor: Executor, until: float) -> Measured:
    now = time.time()
    searches = sum(map(len, plan.windows.values())) + 1  # with that of one worker
    heats = min(FINALISTS, len(plan.ideal)) * HEATS // HEAT_SEEDS
    current_progress().add_work(searches * plan.question.settings.trials + heats)
    ladders, whole = search(plan, executor, now + SEARCHING * (until - now))
    baseline = None
    if time.time() < until:
        (baseline,) = executor.map(_measure_one_worker, [(plan, ladders, until)])
    found = confirm(plan, ladders, executor, until)
    return found._replace(whole=whole and found.whole, baseline=baseline)


def _run_whole_budget(plan: Plan, finalist: Tuned, console: Console) -> tuple[Score, ...]:
    """Return a finalist's runs with the first of its final seeds for a `lasting` goal; none if it missed the target."""
    seconds = plan.goal.value(finalist.final)
    if finalist.chosen is None or not 0 < seconds < np.inf:
        return ()
    method = next(method for method in plan.question.methods if method.label == finalist.label)
    search = Search(_task(plan, method, seconds / ladder.EARLY), console)
    seeds = min(CHECKED_SEEDS, len(finalist.final))
    return search.measure([finalist.chosen], HEAT_SEEDS, seeds, "validation")[0].scores


def _measure_one_worker(plan: Plan, ladders: Ladders, until: float, console: Console) -> Baseline | None:
    try:
        with current_progress().part(LABEL, plan.question.settings.trials):
            return measure_baseline(plan, ladders, final_seeds(plan), until, console)
    except ConfigError as error:
        console.print(f"left out: {LABEL}: {error.problems[0]}", markup=False, highlight=False, soft_wrap=True)
        return None


def executor_of(plan: Plan, console: Console) -> Executor:
    """Return what makes the runs."""
    return Executor(plan.question.settings.resources, console, [each.config() for each in plan.question.methods])


def search(plan: Plan, executor: Executor, until: float = np.inf) -> tuple[Ladders, bool]:
    """Return the rungs of every method, and whether time sufficed. All methods take a window before any the next."""
    progress, trials = current_progress(), plan.question.settings.trials
    ladders = {}
    for label, method in plan.ideal.items():
        task = Task(method, plan.question.settings, plan.goal)
        ladders[label] = Ladder(task, plan.windows[label], plan.timings[label], Bounds(until))
    simpler = {label: _simpler(plan, label) for label in ladders}
    first = min(ladders, key=lambda label: bool(simpler[label]))

    def late() -> bool:
        return time.time() >= until and any(own.rungs for own in ladders.values())

    def list_special_cases(label: str) -> list[tuple[Inclusion, Overrides]]:
        window = ladders[label].next_window
        theirs = [(relation, rung) for relation, other in simpler[label] for rung in ladders[other].rungs]
        return [(relation, rung.setting) for relation, rung in theirs if rung.window == window and rung.scores]

    def climb(label: str, special_cases: Sequence[tuple[Inclusion, Overrides]], console: Console) -> None:
        if late():
            return
        own, windows_left = ladders[label], ladders[label].windows_left
        title = f"{label}, window {own.next_window}"
        with progress.part(title, trials):
            rung = own.climb_next(next(iter(ladders[first].rungs), None), special_cases, console)
        progress.add_work((own.windows_left + 1 - windows_left) * trials)  # windows that are no longer of use
        progress.continue_log(f"{title}: {describe_rung(rung)}")

    def advance(labels: Sequence[str]) -> None:
        for stage in _stages(plan, labels):
            executor.map(climb, [(label, list_special_cases(label)) for label in stage])

    advance([first])
    advance([label for label in ladders if label != first])
    while (due := [label for label in ladders if ladders[label].next_window]) and not late():
        advance(due)
    rungs = {label: ladder.by_window(own.rungs) for label, own in ladders.items()}
    return rungs, not due and all(rung.whole for own in rungs.values() for rung in own)


def _simpler(plan: Plan, label: str) -> list[tuple[Inclusion, str]]:
    """Return the labels of the candidates that are special cases of one, each after its relation."""
    pairs = product(simplifications(plan.ideal[label]), plan.ideal)
    return [
        (relation, other) for relation, other in pairs if is_included(plan.ideal[label], relation, plan.ideal[other])
    ]


def _stages(plan: Plan, labels: Sequence[str]) -> tuple[list[str], list[str]]:
    """Return methods in two groups, so that each waits for the candidates that are its special cases."""
    general = [label for label in labels if _simpler(plan, label)]
    return [label for label in labels if label not in general], general


def describe_rung(rung: Rung) -> str:
    """Return the updates that a window takes to the target, or why no setting has reached it."""
    if rung.scores:
        return f"{rung.updates:,.0f} updates"
    if all(score.ending == "failed" for trial in rung.trials for score in trial.scores):
        return "every run failed or diverged"
    return "no gain over another window" if rung.pruned else "misses the target"


def candidates_of(plan: Plan, ladders: Ladders) -> dict[str, list[Candidate]]:
    """Return the settings of each method that reach the target and can run on the user's cluster."""
    found: dict[str, list[Candidate]] = {}
    for method in plan.question.methods:
        for rung in (each for each in ladders[method.label] if each.scores):
            with suppress(ConfigError):
                candidate = Candidate.of(method, rung.setting, rung.updates, plan.build)
                found.setdefault(method.label, []).append(candidate)
    return found


def confirm(plan: Plan, ladders: Ladders, executor: Executor, until: float = np.inf) -> Measured:
    """Run the finalists on the user's cluster.

    They are the most promising methods, any that promises to beat the best so far, and those that cannot be re-timed.
    """
    seeds, candidates = final_seeds(plan), candidates_of(plan, ladders)
    lists = {label: shortlist(plan.question, own, seeds, plan.build) for label, own in candidates.items()}
    order = sorted(lists, key=lambda label: lists[label][0].seconds)
    fastest = {label: min(own, key=lambda each: each.retimed(seeds).seconds) for label, own in candidates.items()}
    trained = [label for label in order if fastest[label].accuracy == "unknown"]
    due, finals = [*dict.fromkeys([*order[:FINALISTS], *trained])], dict[str, Tuned]()
    chosen = {label: listed[0].candidate for label, listed in lists.items()}

    def heat(label: str) -> list[Retimed]:
        listed = lists[label]
        for relation, other in _simpler(plan, label):
            if other in chosen:
                listed = with_special_case(listed, relation, chosen[other], seeds, plan.build)
        return listed

    def run(label: str, listed: Sequence[Retimed], console: Console) -> None:
        if time.time() >= until and finals:
            return
        task = _task(plan, listed[0].candidate.method, listed[0].seconds / ladder.FACTOR)
        with current_progress().part(f"{label} on your cluster", HEATS // HEAT_SEEDS):
            finals[label] = tuned = _final(task, listed, until, console)
        chosen[label] = next(each.candidate for each in listed if each.setting == tuned.chosen)
        candidates[label] = _updated(candidates[label], chosen[label], tuned)

    while due and not (finals and time.time() >= until):
        for stage in _stages(plan, due):
            executor.map(run, [(label, heat(label)) for label in stage])
        best = min(plan.goal.value(each.final) for each in finals.values())
        due = [label for label in order if label not in finals and lists[label][0].seconds < best][:1]
    return Measured(plan, ladders, candidates, dict(sorted(finals.items())), time.time() < until)


def _task(plan: Plan, method: Contender, evaluated_from_s: float) -> Task:
    evaluations = ladder.evaluations(evaluated_from_s)
    method = method.add_overrides({"seed": plan.experiment.seed + FRESH}, plan.engine, evaluations)
    settings = plan.question.settings._replace(seeds=HEAT_SEEDS)
    return Task(method._replace(variants=()), settings, plan.goal)


def _final(task: Task, listed: Sequence[Retimed], until: float, console: Console) -> Tuned:
    """Choose among a method's shortlist, and run the choice on other seeds."""
    search = Search(task, console)
    for retimed in listed:
        if not search.trials or time.time() < until:
            search.attempt([retimed.setting], "finalist")
    chosen = search.leader
    early = ladder.evaluations(listed[0].seconds / ladder.EARLY)
    (final,) = search.measure([chosen.merge(early)], HEAT_SEEDS, task.settings.final_seeds, "validation")
    return search.tuned._replace(chosen=chosen, final=final.scores)


def count_updates(scores: Sequence[Score]) -> float:
    """Return the median updates of some runs to the target; a run that misses it needs infinitely many."""
    return float(np.median([max(1, each.updates) if each.ending == "scored" else np.inf for each in scores]))


def _updated(own: Sequence[Candidate], chosen: Candidate, tuned: Tuned) -> list[Candidate]:
    """Return a method's candidates with the updates of its final runs, which have more seeds than the search."""
    updates = count_updates(tuned.final)
    others = [each for each in own if each.setting != chosen.setting]
    return [*others, chosen._replace(updates=updates)] if updates < np.inf else others
