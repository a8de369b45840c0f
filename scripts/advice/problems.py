"""Advice against a full tuning of the same methods, on problems that `distopt advise` was not developed on.

Both have the same budget of simulated seconds and their own defaults. Their best settings then run on the same fresh
seeds. The tuning comes second, so that it may find compiled programs in the cache, and the advice none of the tuning's.
"""

import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from distopt.advice.report.page import write_advice
from distopt.advice.search import answer
from distopt.advice.search.measure import measure
from distopt.advice.search.plan import plan
from distopt.advice.search.question import ask
from distopt.report.labels import Names
from distopt.runner.display import Terminal
from distopt.search.tune import tune
from scripts.advice.runs import rerun

COMMON = "launcher=sim epochs=null steps=null budget=per_worker clients.weighting=equal"
PROBLEMS = {
    "matrix": "dataset=matrix model=factorisation workers=4 cluster=stragglers stop.seconds=5 metric=rmse target=0.03",
    "mnist": "dataset=mnist model=logistic evaluate.samples=100 workers=4 cluster=wan stop.seconds=8 target=0.91",
    "quadratics": "experiment=study/functions workers=8 cluster=ethernet_1g cluster.proxy_for=1e5 stop.seconds=5 "
    "metric=suboptimality target=0.01",
}
SEEDS = range(1000, 1015)


def rows(folder: Path) -> Iterator[dict[str, Any]]:
    """Yield the times and costs on each problem."""
    for name, problem in PROBLEMS.items():
        words, began = f"{COMMON} {problem}".split(), time.process_time()
        found = measure(plan(ask([*words, f"output={folder / name}"])), Terminal())
        collected = answer.collect_advice(found)
        table = collected.rows
        answer.write_record(collected.record)
        write_advice(collected, found.plan.folder, Names())
        advised, between, runs = table.iloc[0], time.process_time(), _runs(folder / name)
        tuned = tune([*words, f"optimizer={','.join(found.ladders)}", f"output={folder / name}-tuned"])
        ended, best = time.process_time(), tuned.table.iloc[0]
        settings = advised["setting"], f"optimizer={best['optimizer']} {best['setting']}"
        after = min(advised["time_to_target_s"], best["time_to_target_s"]) / 4
        times = [found.plan.goal.value(rerun(found.plan, each.split(), SEEDS, after)) for each in settings]
        samples = sum(each.samples + sum(run.samples for run in each.final) for each in tuned.records[0].searches)
        yield {
            "problem": name,
            "advised_s": advised["time_to_target_s"],
            "pasted_s": times[0],
            "tuned_s": times[1],
            "cpu_ratio": (between - began) / (ended - between),
            "samples_ratio": found.samples / samples,
            "runs_ratio": runs / _runs(tuned.folder),
            "advised": settings[0],
            "tuned": settings[1],
        }


def _runs(folder: Path) -> int:
    return len([*folder.glob("*/run.json")])
