"""Whether re-timing can be trusted: the fastest baselines are trained under some of the conditions."""

from collections.abc import Iterator, Sequence
from typing import Any

import numpy as np
from rich.console import Console

from distopt.advice.benchmark import conditions, protocol, schedule
from distopt.advice.benchmark.conditions import Condition
from distopt.advice.benchmark.protocol import Entry
from distopt.advice.benchmark.request import Request
from distopt.advice.benchmark.stored import read_search
from distopt.advice.benchmark_analysis import speedups
from distopt.advice.benchmark_analysis.searches import Searched
from distopt.advice.result import RETIMED
from distopt.advice.search.baseline import LABEL
from distopt.advice.search.measure import FRESH
from distopt.analysis.tuning.tuned import SEARCHES
from distopt.runner.display import Terminal
from distopt.runner.executor.interface import Executor
from distopt.schema.overrides import Overrides

CONDITIONS = (Condition("stragglers", 0.1), Condition("homogeneous", 30.0))
FINALISTS = 2  # the fastest re-timed rows under each condition, beside `APPROXIMATE`
APPROXIMATE = "agn"  # stands for the asynchronous methods, whose re-timing is not exact


def choose_finalists(baselines: Sequence[Searched], ratios: Sequence[float], condition: Condition) -> dict[str, float]:
    """Return the re-timed steps of a workload's finalists under a condition, by method."""
    rows = speedups.tabulate_speedups(baselines, [condition.cluster], ratios, baselines[0].problem.target)
    rows = rows[(rows["ratio"] == condition.ratio) & (rows["optimizer"] != LABEL) & (rows["basis"] == RETIMED)]
    steps = rows.set_index("optimizer")["steps"].sort_values()
    return {label: float(steps[label]) for label in steps.index if label in (*steps.index[:FINALISTS], APPROXIMATE)}


def train_finalists(request: Request, workload: str) -> Iterator[dict[str, Any]]:
    """Yield the re-timed and the trained time of each finalist. Every search's setting gets seeds that none has had."""
    benchmark, request = request.benchmark, request._replace(workloads=[workload])
    baselines = schedule.read_baselines(request)
    for condition in CONDITIONS:
        finalists = choose_finalists(baselines, benchmark.ratios, condition)
        for method in benchmark.optimizers:
            searches = [read_search(benchmark, workload, method, search) for search in range(request.searches)]
            stored = [searched for searched in searches if searched]
            if (label := stored[0].optimizer) not in finalists:
                continue
            shared = request.data.merge({"output": str(request.output / workload)})
            entry = protocol.enter_method(benchmark, workload, method, shared)
            with Executor(request.resources, Terminal(), [entry.contender.config()]) as executor:
                times = executor.map(_train_search, [(entry, searched, condition) for searched in stored])
            trained = float(np.median(np.concatenate(times)))
            yield {"optimizer": label, **condition._asdict(), "retimed": finalists[label], "trained": trained}


def _train_search(entry: Entry, searched: Searched, condition: Condition, console: Console) -> list[float]:
    """Return the times in steps of a search's best setting under a condition."""
    benchmark, plan = entry.benchmark, entry.plan
    index = benchmark.ratios.index(condition.ratio)
    choice = speedups.choose_setting(
        speedups.find_crossings(searched, searched.problem.target), condition.cluster, index
    )
    if choice.crossings is None or np.isinf(choice.steps):
        return [np.inf] * plan.question.settings.final_seeds
    setting = Overrides.parse(choice.crossings.result.setting).without("cluster")
    pace = conditions.compute_paces(benchmark, plan, setting)[condition]
    seed = plan.experiment.seed + SEARCHES * searched.search + FRESH
    runs = conditions.train_setting(
        plan, conditions.spell_condition(benchmark, condition, pace), choice.steps, seed, Terminal()
    )
    return [run.value / pace.timing.model.plain_step_s for run in runs]
