"""Whether a benchmark's protocol tells a real gain from none.

Each control gets one search on the first workload, and is compared with the baseline that it wraps. Only those
baselines are searched, so a flawed protocol is found before the others are paid for.
"""

import math
from pathlib import Path
from typing import Any, NamedTuple

from distopt.advice.benchmark import schedule
from distopt.advice.benchmark.request import Request
from distopt.advice.benchmark_analysis import verdict
from distopt.analysis.evidence import LUCK
from distopt.config.request import parse_request
from distopt.runner.display import Terminal
from distopt.schema.overrides import Overrides

RULES, COPY = Path(__file__).with_name("placebo_rules.py"), Path(__file__).with_name("local_sgd.py")
TOLERANCE = math.exp(LUCK)  # the factor by which a placebo may differ from its baseline; it cannot win with less


class Control(NamedTuple):
    """A method, and the scores that it may have over a baseline."""

    name: str
    method: str  # overrides
    baseline: str
    least: float = 1 / TOLERANCE
    most: float = TOLERANCE
    from_ratio: float = 0.0  # of the conditions that count


CONTROLS = (
    Control("averages its own weights", f"optimizer={RULES}:averages", "synchronous"),
    Control("decays its own rate", f"optimizer={RULES}:decays", "synchronous"),
    Control("a renamed copy", f"optimizer={COPY}", "averaging"),
    Control("takes a useless second gradient", f"optimizer={RULES}:twice", "averaging", least=0.0, most=1.0),
    Control(
        "int8 in both directions, on slow links",
        "optimizer=synchronous compression=both compression@compression.commits=int8",
        "synchronous",
        least=1.0,
        most=math.inf,
        from_ratio=30.0,
    ),
)


def measure_controls(request: Request) -> list[dict[str, Any]]:
    """Return the score of each control over its baseline, and whether it is what it should be."""
    wrapped = dict.fromkeys(Overrides({"optimizer": control.baseline}) for control in CONTROLS)
    request = request._replace(
        benchmark=request.benchmark._replace(optimizers=tuple(wrapped)),
        workloads=request.workloads[:1],
        searches=1,
        methods=[parse_request(control.method) for control in CONTROLS],
    )
    stored = schedule.read_baselines(request)
    baselines, entered = schedule.run_jobs(request, schedule.plan_jobs(request, stored), stored, Terminal())
    targets = {searched.workload: searched.problem.target for searched in baselines}
    grid, rows = verdict.Grid(targets, request.clusters, request.benchmark.ratios), []
    for control, searched in zip(CONTROLS, entered, strict=True):
        rivals = [baseline for baseline in baselines if baseline.optimizer == control.baseline]
        duels = [duel for duel in verdict.list_duels([searched], rivals, grid) if duel.ratio >= control.from_ratio]
        score = verdict.compute_score(duels).interval.value
        has_passed = control.least < score < control.most
        rows.append({"control": control.name, "baseline": control.baseline, "score": score, "passed": has_passed})
    return rows
