"""Advice for four test hosts on slow links, and real runs of its three best settings there."""

import shlex
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import numpy as np

from distopt.advice.result import select_methods
from distopt.advice.search import answer, ladder
from distopt.advice.search.measure import count_updates, final_seeds, measure
from distopt.advice.search.plan import plan
from distopt.advice.search.question import ask
from distopt.runner.display import Terminal
from distopt.runs import results
from scripts.bench.networks.hosts import HOSTS, Links, start_hosts
from scripts.tools.network import Network
from scripts.tools.processes import Launched

PROBLEM = f"workers={HOSTS} model.hidden=[256,256] batch_size=8 steps=800 optimizer.window=16".split()
QUESTION = ["optimizer=synchronous,diloco,agn,sgp", "target=0.97", "final_seeds=3"]
BEST = 3
LINKS = Links(1.25e6, 0.5)  # so slow that the processors, which all hosts share, do not matter


def rows(folder: Path) -> Iterator[dict[str, Any]]:
    """Yield the advised and the real time to the target of each setting, on the same seeds."""
    with start_hosts(tunes_tcp=True) as network:
        (pilot,) = _run_on_hosts(network, folder / "pilot", "optimizer=averaging")
        step_s = (pilot.commits["compute_s"] / pilot.commits["steps"]).median()
        cluster = [f"cluster.step.seconds={step_s:.2g}", *LINKS.list_overrides()]
        planned = plan(ask([*PROBLEM, *QUESTION, *cluster, f"output={folder / 'advice'}"], str(folder)))
        advice = select_methods(answer.rank_measured(measure(planned, Terminal()))[1])
        seeds = f"seed={','.join(map(str, final_seeds(planned)))}"
        network.set_links(*LINKS)
        for row in advice.nsmallest(BEST, "ray_time_s").to_dict("records"):
            scoring = planned.goal.stop.merge(ladder.evaluations(row["ray_time_s"] / ladder.EARLY))
            overrides = [*shlex.split(row["ray_setting"]), *scoring.to_args(), seeds]
            scores = [planned.goal.score(run) for run in _run_on_hosts(network, folder / row["optimizer"], *overrides)]
            times = [score.value for score in scores]
            yield {
                "setting": row["ray_setting"],
                "step_s": step_s,
                "predicted_s": row["ray_time_s"],
                "real_s": np.median(times),
                "real_low": min(times),
                "real_high": max(times),
                "predicted_updates": row["updates"],
                "real_updates": count_updates(scores),
            }


def _run_on_hosts(network: Network, output: Path, *overrides: str) -> list[results.Run]:
    placement = f"launcher.address={network.address}", "launcher.placement=STRICT_SPREAD"
    arguments = "run", "-m", *placement, *PROBLEM, *overrides, f"output={output}"
    with Launched(*arguments, cwd=output.parent, before=network.on(1), **network.environment) as launched:
        if launched.end():
            raise SystemExit(launched.output)
    return results.load_all([output])[0]
