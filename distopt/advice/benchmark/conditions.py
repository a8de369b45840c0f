"""From the curves of an ideal cluster to the times under a benchmark's conditions: by re-timing, or by training."""

import shlex
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from typing import NamedTuple

from rich.console import Console

from distopt.advice.benchmark.definition import Benchmark
from distopt.advice.benchmark_analysis.searches import TRAINED, Result
from distopt.advice.curves import LearningCurve, read_curve
from distopt.advice.result import RETIMED
from distopt.advice.search import crossover, ladder
from distopt.advice.search.candidates import Candidate
from distopt.advice.search.ladder import Rung
from distopt.advice.search.plan import Plan
from distopt.advice.search.timing import ENDLESS, Network, Timing
from distopt.analysis.goal import Goal, Score
from distopt.analysis.repeat import repeat_median_run
from distopt.config import validate
from distopt.errors import ConfigError
from distopt.launchers.workload import cluster
from distopt.runner.progress import current_progress
from distopt.schema.overrides import Overrides
from distopt.search.tuning.scoring import Scorer
from distopt.search.tuning.search import Search, Task
from distopt.training.plan.experiment import Experiment
from distopt.training.plan.step_time import step_seconds

BYTES = 4  # of a parameter
GAIN = 1.1  # the estimated speed-up over a method's re-timed windows from which another window is trained


class Condition(NamedTuple):
    """A cluster by its name, and the time to send the model and receive it, in steps."""

    cluster: str
    ratio: float


class Pace(NamedTuple):
    """A setting under one condition, with its fastest way to exchange."""

    steps: float  # of time, for each update
    candidate: Candidate
    timing: Timing


def compute_network(experiment: Experiment, ratio: float) -> Network:
    """Return the links on which a worker sends the uncompressed model and receives it in the time of `ratio` steps."""
    bytes_per_s = 2 * BYTES * experiment.problem.parameters / (ratio * cluster(experiment).plain_step_s)
    return Network(float(f"{bytes_per_s:.6g}"), 0.0)


def compute_paces(benchmark: Benchmark, plan: Plan, setting: Overrides) -> dict[Condition, Pace]:
    """Return a setting's long-run pace under every condition that can run it. All methods get the same delays."""
    paces = {}
    for name, overrides in benchmark.clusters.items():
        with suppress(ConfigError):
            candidate = Candidate.of(plan.question.methods[0].add_overrides(overrides), setting, ENDLESS, plan.build)
            for ratio in benchmark.ratios:
                network = compute_network(candidate.exchanges.timings[0].experiment, ratio)
                timing = candidate.retimed([0], network, crossover.COMMITS).timing
                paces[Condition(name, ratio)] = Pace(float(f"{timing.compute_pace():.4g}"), candidate, timing)
    return paces


def read_curves(goal: Goal, runs: Sequence[Score], step_s: float | None = None) -> list[LearningCurve]:
    """Return the curves of runs as they are stored: rounded, and over updates or with `step_s` over time in steps."""
    curves = []
    for score in runs:
        curve = read_curve(goal, score, "time" if step_s else "updates")
        x, y = (values[curve.points.x > 0] for values in curve.points)
        positions = [float(f"{time_s / step_s:.4g}") for time_s in x] if step_s else [*map(int, x)]
        curves.append(curve._replace(x=positions, y=[_round_value(goal, value) for value in y]))
    return curves


def _round_value(goal: Goal, value: float) -> float:
    """Return a value with five digits, or with all if it would otherwise cross the target."""
    assert goal.target is not None
    rounded = float(f"{value:.5g}")
    crosses = (goal.sign * (rounded - goal.target) <= 0) != (goal.sign * (value - goal.target) <= 0)
    return float(value) if crosses else rounded


def _select_retimable(paces: Mapping[Condition, Pace]) -> dict[Condition, float]:
    return {condition: pace.steps for condition, pace in paces.items() if pace.candidate.accuracy != "unknown"}


def _tabulate_paces(benchmark: Benchmark, steps: Mapping[Condition, float]) -> dict[str, list[float | None]]:
    names = dict.fromkeys(condition.cluster for condition in steps)
    return {name: [steps.get(Condition(name, ratio)) for ratio in benchmark.ratios] for name in names}


def time_one_worker(benchmark: Benchmark, plan: Plan, rung: Rung) -> Result:
    """Return the result of one worker, which exchanges nothing, and straggles like any other."""
    steps: dict[Condition, float] = {}
    for name, overrides in benchmark.clusters.items():
        model = cluster(plan.build(validate(plan.question.methods[0].config(overrides))))
        pace = float(f"{rung.window * model.mean_step_s / model.plain_step_s:.4g}")
        steps |= {Condition(name, ratio): pace for ratio in benchmark.ratios}
    curves = read_curves(plan.goal, rung.final or rung.runs)
    return Result(rung.window, str(rung.setting), RETIMED, _tabulate_paces(benchmark, steps), curves)


def time_method(
    benchmark: Benchmark,
    plan: Plan,
    rungs: Sequence[Rung],
    wanted: Collection[Condition],
    first_seed: int,
    console: Console,
) -> tuple[list[Result], int]:
    """Return the results of a method's windows, and the samples of the runs that this takes.

    A window that cannot be re-timed is trained under those `wanted` conditions where it promises to be the best.
    """
    paces = {rung.window: compute_paces(benchmark, plan, rung.setting) for rung in rungs}
    timed, samples = [], 0
    for rung in rungs:
        if steps := _select_retimable(paces[rung.window]):
            curves = read_curves(plan.goal, rung.final or rung.runs)
            experiment = next(iter(paces[rung.window].values())).timing.experiment
            table, per_round = _tabulate_paces(benchmark, steps), experiment.workers // experiment.budget.quorum
            command = shlex.join(repeat_median_run(rung.final or rung.runs, plan.goal))
            timed.append(Result(rung.window, str(rung.setting), RETIMED, table, curves, per_round, command))
    due = [(condition, rung) for condition, rung in _list_promising(rungs, paces) if condition in wanted]
    progress, seeds = current_progress(), plan.question.settings.final_seeds
    progress.add_work(seeds * len(due))
    for condition, rung in due:
        pace = paces[rung.window][condition]
        setting = spell_condition(benchmark, condition, pace)
        with progress.part(f"window {rung.window} on {condition.cluster} at ratio {condition.ratio:g}", seeds):
            runs = train_setting(plan, setting, rung.updates * pace.steps, first_seed, console)
        curves = read_curves(plan.goal, runs, pace.timing.model.plain_step_s)
        table, command = _tabulate_paces(benchmark, {condition: 1}), shlex.join(repeat_median_run(runs, plan.goal))
        timed.append(Result(rung.window, str(setting), TRAINED, table, curves, command=command))
        samples += sum(run.samples for run in runs)
    return timed, samples


def _list_promising(
    rungs: Sequence[Rung], paces: Mapping[int, Mapping[Condition, Pace]]
) -> Iterator[tuple[Condition, Rung]]:
    """Yield each condition under which the window with the least estimated time cannot be re-timed, with it."""
    for condition in dict.fromkeys(condition for by_condition in paces.values() for condition in by_condition):
        estimates = []
        for rung in rungs:
            if rung.scores and (pace := paces[rung.window].get(condition)):
                is_unknown = pace.candidate.accuracy == "unknown"
                estimates.append((rung.updates * pace.steps * (GAIN if is_unknown else 1), is_unknown, rung))
        if estimates:
            _, is_unknown, rung = min(estimates, key=lambda estimate: estimate[0])
            if is_unknown:
                yield condition, rung


def spell_condition(benchmark: Benchmark, condition: Condition, pace: Pace) -> Overrides:
    """Return the overrides that run a setting under a condition, with the exchange that its pace has."""
    network = compute_network(pace.timing.experiment, condition.ratio)._asdict()
    links = {f"cluster.network.{way}.{key}": value for way in ("up", "down") for key, value in network.items()}
    exchange = pace.candidate.exchanges.spell_exchange(pace.timing)
    return pace.candidate.setting.merge(benchmark.clusters[condition.cluster], links, exchange)


def train_setting(plan: Plan, setting: Overrides, steps: float, first_seed: int, console: Console) -> tuple[Score, ...]:
    """Return the final runs of a setting that names its cluster, and is expected to take the time of `steps`."""
    method = plan.question.methods[0].add_overrides({"seed": first_seed}, plan.engine, setting)._replace(variants=())
    settings = plan.question.settings
    step_s = method.config().cluster.step.seconds or step_seconds(plan.experiment)
    start = ladder.evaluations(steps * step_s / ladder.EARLY)
    task = Task(method, settings, plan.goal)
    scorer = Scorer(task, console)
    (final,) = Search(task, console, scorer=scorer).measure([start], settings.seeds, settings.final_seeds, "validation")
    scorer.count_trials(settings.final_seeds)  # a trial has one run, so each of these takes about as long
    return final.scores
