"""The search that every method gets: window by window on an ideal cluster, from the learning rate of one worker."""

import hashlib
from collections.abc import Collection, Sequence
from contextlib import suppress
from typing import NamedTuple

import numpy as np
from rich.console import Console

from distopt.advice.benchmark import conditions
from distopt.advice.benchmark.definition import METHOD, Benchmark
from distopt.advice.benchmark_analysis.searches import ONE_WORKER, SYNCHRONOUS, Attempt, Problem, Result, Searched
from distopt.advice.search import baseline, ladder
from distopt.advice.search.ladder import Bounds, Ladder, Rung
from distopt.advice.search.measure import describe_rung
from distopt.advice.search.plan import Plan, plan
from distopt.advice.search.question import ask
from distopt.advice.search.timing import SMALLER
from distopt.analysis.goal import DEADLINE, Score
from distopt.analysis.labels import Label, find_label
from distopt.analysis.tuning.tuned import SEARCHES
from distopt.config import located, validate
from distopt.config.request import apply_request
from distopt.config.spaces import Inclusion, declared
from distopt.errors import ConfigError
from distopt.runner.contents import hash_built
from distopt.runner.progress import current_progress
from distopt.runs.identity import SHOWN, hash_files, list_paths, remove_code_folders
from distopt.schema import IMPLIED, Affects, affects
from distopt.schema.overrides import Overrides
from distopt.schema.request import REQUEST
from distopt.search.tuning.contenders import Contender
from distopt.search.tuning.economy import count_steps
from distopt.search.tuning.refine import RATE
from distopt.search.tuning.search import Search, Task
from distopt.search.tuning.special import simplifications
from distopt.search.tuning.starts import WINDOW
from distopt.settings import flat, shown

PLAIN = SYNCHRONOUS  # which shows a workload as it is defined
ON_PULL = "local.on_pull"  # which belongs to the distributed method
PATIENCE = 2  # times one worker's time, after which a trial ends as long as no window has reached the target
NEAR = 2  # ratio of windows within which a challenger lends its inner settings
RESOLUTION = 1000  # windows of one worker in a distributed worker's budget, after which it is evaluated and averaged


class Entry(NamedTuple):
    """A method on a workload, checked and ready to be searched."""

    benchmark: Benchmark
    workload: str
    method: Overrides  # as it was asked for
    plan: Plan
    contender: Contender  # on the ideal cluster, with all that is searched
    windows: Sequence[int]  # in the order of the search
    notes: Sequence[str] = ()  # what has been guessed, or limits the comparison
    comparable_inners: Collection[str] = ()  # those that the baselines were offered; none if it changes the workload's
    lent: Sequence[Overrides] = ()  # the settings of the challengers, whose inner settings it tries too

    @property
    def problem(self) -> Problem:
        """What it is trained on, and for."""
        goal, experiment = self.plan.goal, self.plan.experiment
        assert goal.target is not None
        data = experiment.problem.dataset.content if experiment.problem.dataset else None
        workers = int(experiment.config["workers"])
        return Problem(goal.metric.name, goal.metric.better, goal.target, workers, experiment.problem.parameters, data)

    @property
    def inputs(self) -> dict[str, str]:
        """A hash of each input, and of each setting of the workload, which may be a secret or come from a file."""
        config = located(self.plan.experiment.config)
        hashes = {
            key: hashlib.sha256(shown(IMPLIED.get(key) if value is None else value).encode()).hexdigest()[:SHOWN]
            for key, value in remove_code_folders(flat(config)).items()
            if affects(key, Affects.TABLE)
        }
        return hashes | hash_built(config, self.plan.experiment.problem.dataset) | self._hash_traces()

    def _hash_traces(self) -> dict[str, str]:
        """Return the contents of the files that the benchmark's clusters name, by setting and path."""
        hashes: dict[str, str] = {}
        for overrides in self.benchmark.clusters.values():
            with suppress(ConfigError):  # the method cannot run on this cluster
                cluster = {"cluster": validate(self.plan.question.methods[0].config(overrides))["cluster"]}
                paths = list_paths(cluster)
                hashes |= {f"{key}:{paths[key]}": content for key, content in hash_files(cluster).items()}
        return hashes


def enter_method(
    benchmark: Benchmark,
    workload: str,
    method: Overrides,
    shared: Overrides,
    folder: str | None = None,
    challengers: Sequence[Attempt] = (),
) -> Entry:
    """Return a method's entry; raises DistoptError.

    Args:
        benchmark: that defines the workload.
        workload: by name.
        method: its overrides, or `ONE_WORKER`.
        shared: where data and runs are.
        folder: with the user's own configuration files.
        challengers: of the baselines on the workload, if it is the user's method.
    """
    distributed = PLAIN if method == ONE_WORKER else method
    overrides = benchmark.workloads[workload].merge(shared, {"trials": benchmark.trials})
    question, reference = (ask(overrides.merge(each).to_args(), folder) for each in (distributed, PLAIN))
    _require_same_workload(question.methods[0], reference.methods[0])
    usual = reference.methods[0]
    planned = plan(question)
    momenta = {"at_server": benchmark.server_momentum, "at_workers": benchmark.worker_momentum}
    (contender,) = (each.limit_momenta(**momenta) for each in planned.ideal.values())
    if method == ONE_WORKER:
        steps = count_steps(planned.experiment) or 0
        window = max(1, steps // planned.experiment.workers // RESOLUTION)
        alone = baseline.build_contender(contender, None, steps).limit_momenta(**momenta)
        return Entry(benchmark, workload, method, planned, alone, [window])
    windows = ladder.windows(contender, planned.build(validate(contender.config())), benchmark.windows)
    if len(windows) > len(benchmark.windows):
        raise ConfigError(
            f"{WINDOW}={method[WINDOW]}: the baselines were searched at {len(benchmark.windows)} windows; give no more"
        )
    notes = [contender.guessed] if contender.guessed else []
    of_baselines = [name for each in benchmark.optimizers for name in _list_inners(each["optimizer"], folder)]
    lent = list(dict.fromkeys(Overrides.parse(attempt.setting) for attempt in challengers))
    if change := _find_inner_change(contender, usual, {RATE, ON_PULL}.union(*lent)):
        notes.append(
            f"warning: {contender.label} has {change}; part of its speed-up over the baselines may be that of its "
            "inner optimizer, so it gets no verdict"
        )
    label = find_label(contender.label).add_settings(
        Label.from_overrides(method.filter(lambda key: key != "optimizer"))
    )
    comparable = () if change else {usual.config().local.name, *of_baselines}
    contender = contender._replace(label=label)
    return Entry(benchmark, workload, method, planned, contender, windows, notes, comparable, () if change else lent)


def _list_inners(optimizer: str, folder: str | None) -> list[str]:
    """Return the two inner optimizers that a search of an optimizer tries; none if it only has the configured one."""
    choice = Overrides({"optimizer": optimizer})
    second = declared(choice, folder).local
    return [apply_request(choice, folder).local.name, second] if second else []


def _find_inner_change(method: Contender, usual: Contender, free: set[str]) -> str | None:
    """Return an override by which a method's inner optimizer is not the workload's, apart from the `free` keys."""
    chosen, defined = (flat({"local": validate(contender.config())["local"]}) for contender in (method, usual))
    if chosen["local.name"] != defined["local.name"]:
        return f"local={chosen['local.name']}"
    changed = {key for key in chosen if chosen[key] != defined.get(key)} | (method.given - usual.given)
    key = min((key for key in changed - free if key.startswith("local.")), default=None)
    return key and f"{key}={'a search space' if key in method.given else shown(chosen[key])}"


def _require_same_workload(method: Contender, reference: Contender) -> None:
    """Raise ConfigError if a method's files change a setting of the workload."""
    chosen, defined = (flat(validate(contender.config())) for contender in (method, reference))
    for key in sorted({*chosen, *defined} - {REQUEST}):
        if key.partition(".")[0] not in METHOD and chosen.get(key) != defined.get(key):
            raise ConfigError(
                f"optimizer={method.overrides['optimizer']}: sets {key}={shown(chosen.get(key))}, and the benchmark "
                f"has {shown(defined.get(key))}, so that its baselines would no longer compare; remove that setting"
            )


def search_method(
    entry: Entry, search: int, baselines: Sequence[Searched], clusters: Sequence[str], console: Console
) -> Searched:
    """Make one search, or find its runs in the folder; raises Interrupted on a stop signal.

    Args:
        entry: the method and workload.
        search: its number, which decides the seeds.
        baselines: the searches of that number and workload so far. One worker and special cases give starts.
        clusters: the names of those on which a setting that cannot be re-timed is trained.
        console: shows warnings.
    """
    baselines = [searched.drop_challengers() for searched in baselines]  # which the baselines' own searches lacked
    one_worker = next((searched for searched in baselines if searched.optimizer == baseline.LABEL), None)
    lead = _make_lead(entry, one_worker) if one_worker else None
    contender = entry.contender
    if lead:
        seconds = PATIENCE * lead.scores[0].value * entry.problem.workers
        contender = contender.add_overrides({DEADLINE: f"{seconds:.3g}"})
    task = Task(contender, entry.plan.question.settings, entry.plan.goal, search)
    bounds = Bounds(ratio=max(entry.benchmark.ratios))
    progress = current_progress()
    (timing,) = entry.plan.timings.values()
    windows = Ladder(task, entry.windows, timing, bounds)
    while window := windows.next_window:
        progress.title = title = f"{entry.workload}, {contender.label}, search {search + 1}, window {window}"
        lent = [each.select("local") for each in entry.lent if 1 / NEAR <= int(each[WINDOW]) / window <= NEAR]
        rung = windows.climb_next(lead, _list_special_cases(entry, baselines, window), console, lent)
        outcome = describe_rung(rung)
        if rung.pruned and not any(other.scores for other in windows.rungs):
            outcome = f"misses the target within {PATIENCE} times the time of one worker"
        progress.continue_log(f"{title}: {outcome}")
    rungs = [_add_final_runs(task, rung, console) for rung in ladder.by_window(windows.rungs)]
    results, samples = _collect_results(entry, task, rungs, clusters, console)
    attempts = [
        Attempt(rung.window, len(rung.trials), _name_ending(rung), str(rung.setting), rung.inner) for rung in rungs
    ]
    samples += sum(rung.samples for rung in rungs)
    searched = Searched(entry.workload, contender.label, search, entry.problem, samples, attempts, results)
    inners = {contender.config().local.name, *(rung.inner for rung in rungs if rung.scores)}
    return searched._replace(
        inputs=entry.inputs,
        has_small_commits=timing.load.bytes_up < SMALLER * conditions.BYTES * entry.problem.parameters,
        method=entry.method,
        title=next(iter(entry.plan.question.titles.values()), None),
        has_other_inner=not inners.issubset(entry.comparable_inners),
        given_windows=ladder.given_windows(entry.contender, entry.plan.experiment),
    )


def _make_lead(entry: Entry, one_worker: Searched) -> Rung | None:
    """Return the setting of one worker as a start, with the time that a perfect speed-up would give."""
    attempt, result = one_worker.attempts[0], one_worker.results[0]
    problem = one_worker.problem
    updates = float(np.median([curve.find_crossing(problem.target, problem.better) for curve in result.curves]))
    if attempt.ending != "scored" or np.isinf(updates):
        return None
    seconds = updates * result.window * entry.contender.config().cluster.step.seconds / problem.workers
    return Rung(
        result.window, (), Overrides.parse(attempt.setting), (Score(seconds, "scored"),), 0, inner=attempt.inner
    )


def _list_special_cases(entry: Entry, baselines: Sequence[Searched], window: int) -> list[tuple[Inclusion, Overrides]]:
    """Return the best settings at a window of the baselines that a method includes, each after its relation."""
    if entry.method.select("local"):  # which their settings would override
        return []
    return [
        (relation, Overrides.parse(attempt.setting))
        for relation in simplifications(entry.contender)
        for searched in baselines
        for attempt in searched.attempts
        if searched.optimizer == relation.other and attempt.window == window and attempt.ending == "scored"
    ]


def _add_final_runs(task: Task, rung: Rung, console: Console) -> Rung:
    """Return a rung whose scores are those of `final_seeds` runs on seeds that have not chosen its setting."""
    if not rung.scores:
        return rung
    settings, confirming = task.settings, rung.scores[-1]
    start = ladder.evaluations(max(task.contender.config().cluster.step.seconds, confirming.value / ladder.EARLY))
    setting = rung.setting.merge({DEADLINE: None}, start)
    (more,) = Search(task, console).measure([setting], settings.seeds + 1, settings.final_seeds - 1, "validation")
    return rung._replace(
        final=(confirming, *more.scores), samples=rung.samples + sum(run.samples for run in more.scores)
    )


def _collect_results(
    entry: Entry, task: Task, rungs: Sequence[Rung], clusters: Sequence[str], console: Console
) -> tuple[list[Result], int]:
    """Return the curves of the windows that reached the target, or else of all; and the samples of further runs."""
    if entry.method == ONE_WORKER:
        return [conditions.time_one_worker(entry.benchmark, entry.plan, rungs[0])], 0
    kept = [rung for rung in rungs if rung.scores] or rungs
    first_seed = entry.plan.experiment.seed + SEARCHES * task.search
    wanted = [conditions.Condition(name, ratio) for name in clusters for ratio in entry.benchmark.ratios]
    return conditions.time_method(entry.benchmark, entry.plan, kept, wanted, first_seed, console)


def _name_ending(rung: Rung) -> str:
    if rung.scores:
        return "scored"
    endings = {score.ending for trial in rung.trials for score in trial.scores}
    return "pruned" if rung.pruned else "failed" if endings == {"failed"} else "missed"
