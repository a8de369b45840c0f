"""What searches will cost, from the stored searches of the baselines."""

from collections.abc import Sequence

import numpy as np

from distopt.advice.benchmark.protocol import Entry
from distopt.advice.benchmark.request import Request
from distopt.advice.benchmark_analysis.searches import Attempt, Searched
from distopt.advice.search.baseline import LABEL
from distopt.advice.search.plan import OVERHEAD_S
from distopt.advice.search.window_search import count_window_runs
from distopt.runner.sweep import duration
from distopt.training.plan.flops import step_flops
from distopt.training.plan.step_time import timed_step


def order_workloads(entries: Sequence[Entry], baselines: Sequence[Searched]) -> list[str]:
    """Return the workloads of some entries, the cheapest first: by the operations of a typical search, or of a step."""
    experiments = {entry.workload: entry.plan.experiment for entry in entries}
    operations = {workload: float(step_flops(experiment)) for workload, experiment in experiments.items()}
    if set(experiments) <= {searched.workload for searched in baselines}:
        for workload, experiment in experiments.items():
            samples = [searched.samples for searched in baselines if searched.workload == workload]
            operations[workload] *= float(np.median(samples)) / experiment.budget.batch_size
    return sorted(operations, key=operations.__getitem__)


def describe_cost(request: Request, entries: Sequence[Entry], baselines: Sequence[Searched]) -> str:
    """Return in words what the searches take, for methods like the baselines and for one without any speed-up."""
    runs = sum(_count_typical_runs(entry) for entry in entries)
    least_s, most_s, slow_s = np.sum([_estimate_range(entry, baselines) for entry in entries], axis=0)
    searches = "1 search" if len(entries) == 1 else f"{len(entries)} searches"
    text = f"cost: {searches}, with about {runs:,} runs on the ideal cluster"
    if np.isfinite(most_s + slow_s):
        text += f"; {duration(least_s)} to {duration(most_s)} in one process for methods like the baselines"
        text += f", and about {duration(slow_s)} for one that is no faster than one worker"
    text += f". Runs in {request.output} are reused."
    workloads = order_workloads(entries, baselines)
    if request.methods and len(workloads) > 1:
        text += f" {workloads[0]} comes first, and gives a provisional verdict."
    if request.searches > 1:
        text += " searches=1 gives a first look."
    return text


def _count_typical_runs(entry: Entry) -> int:
    settings = entry.plan.question.settings
    return len(entry.windows) * (count_window_runs(settings) + settings.final_seeds)


def _count_runs(entry: Entry, attempts: Sequence[Attempt]) -> int:
    settings = entry.plan.question.settings
    return sum(attempt.trials * settings.seeds + settings.final_seeds for attempt in attempts)


def _select_attempts(entry: Entry, searched: Searched) -> Sequence[Attempt]:
    """Return the windows of a stored search that stand for those of an entry: all, or the nearest to each given one."""
    if set(entry.windows) == set(entry.benchmark.windows):
        return searched.attempts
    stored = np.array([attempt.window for attempt in searched.attempts])
    return [searched.attempts[int(np.abs(np.log(stored / window)).argmin())] for window in entry.windows]


def _estimate_samples(entry: Entry, searched: Searched, attempts: Sequence[Attempt]) -> float:
    """Return the part of a stored search's samples that some windows took, by their runs and the length of these."""
    run_steps = {
        result.window: result.window * max(result.curves[0].x, default=1) / result.updates_per_round
        for result in searched.results
        if result.updates_per_round
    }
    windows = sorted(run_steps)

    def estimate_steps(attempt: Attempt) -> float:
        length = np.interp(attempt.window, windows, [run_steps[window] for window in windows]) if windows else 1
        return _count_runs(entry, [attempt]) * max(1.0, float(length))

    return searched.samples * sum(map(estimate_steps, attempts)) / sum(map(estimate_steps, searched.attempts))


def _estimate_range(entry: Entry, baselines: Sequence[Searched]) -> tuple[float, float, float]:
    """Return the seconds of a search like the cheapest baseline's, like the dearest one's, and without a speed-up.

    In the last case every run is made, and each of its workers takes as many steps as one worker alone does.
    A time for which no search is stored is NaN.
    """
    distributed_s, slow_s = [], []
    for searched in map(Searched.drop_challengers, baselines):
        if searched.workload != entry.workload:
            continue
        if searched.optimizer == LABEL:
            runs = _count_typical_runs(entry)
            samples_per_run = searched.problem.workers * searched.samples / _count_runs(entry, searched.attempts)
            slow_s.append(_estimate_seconds(entry, runs * samples_per_run, runs))
        else:
            attempts = _select_attempts(entry, searched)
            samples = _estimate_samples(entry, searched, attempts)
            distributed_s.append(_estimate_seconds(entry, samples, _count_runs(entry, attempts)))
    return min(distributed_s, default=np.nan), max(distributed_s, default=np.nan), min(slow_s, default=np.nan)


def _estimate_seconds(entry: Entry, samples: float, runs: int) -> float:
    """Return how long this machine would take for some runs, which train on so many samples in all."""
    experiment = entry.plan.experiment
    return samples / experiment.budget.batch_size * timed_step(experiment) + OVERHEAD_S * runs
