"""Real runs on Ray on both sides of a predicted crossover, between network namespaces with throttled links.

The cluster model is calibrated on one real run. Advice on it gives the crossover of synchronous and local SGD, whose
settings then run at the two bandwidths of the chart at which either is ahead by `CLEAR`, as near to it as possible.
"""

import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import numpy as np

from distopt.advice.search import crossover
from distopt.advice.search.measure import final_seeds, measure
from distopt.advice.search.plan import plan
from distopt.advice.search.question import ask
from distopt.runner.display import Terminal
from distopt.runs import results
from scripts.tools.network import Network
from scripts.tools.processes import EXECUTABLE, Launched

# Local SGD needs fewer exchanges here, but more steps. Large batches make a step outweigh Ray's overhead.
PROBLEM = "workers=2 model.hidden=[128,128] batch_size=4096 steps=192 evaluate.samples=100 local=adam"
METHODS = {"synchronous": 1, "averaging": 48}  # with their windows
PLAIN = "compression=none fragments.overlap=0 cluster.network.collective=server cluster.server.colocated=false"
PLAIN += " metric=loss target=0.25 final_seeds=3"
CLEAR = 1.5


def rows(folder: Path) -> Iterator[dict[str, Any]]:
    """Yield the predicted and the real times of both methods at both bandwidths."""
    with Network(0, 1, 1, rate=1e9 / 8) as network:

        def real(name: str, *words: str) -> list[results.Run]:
            where = f"launcher.address={network.address}", "launcher.placement=SPREAD", f"output={folder / name}"
            command = "run", "-m", *where, *PROBLEM.split(), *words
            with Launched(*command, cwd=folder, before=network.on(1), **network.environment) as launched:
                assert launched.end() == 0, launched.output
            return results.load_all([folder / name])[0]

        (pilot,) = real("pilot", "optimizer=agn", "optimizer.window=1", "evaluate.points=1")
        subprocess.run([EXECUTABLE, "calibrate", pilot.folder, "--output", folder / "cluster/hosts.yaml"], check=True)
        lines = {}
        for name, window in METHODS.items():
            words = f"{PROBLEM} {PLAIN} cluster=hosts optimizer={name} optimizer.window={window} output={folder / name}"
            found = measure(planned := plan(ask(words.split(), str(folder))), Terminal())
            timing, seeds = planned.timings[name], final_seeds(planned)
            grid = crossover.grid(planned.question, timing, found.candidates, seeds)
            lines[name] = grid[grid["latency_s"] == crossover.own_network(timing).latency_s].set_index("bytes_per_s")
        ratio = lines["synchronous"]["time_to_target_s"] / lines["averaging"]["time_to_target_s"]
        sides = ratio.index[ratio >= CLEAR].max(), ratio.index[ratio <= 1 / CLEAR].min()
        if not np.isfinite(sides).all():
            raise SystemExit(f"no clear crossover is predicted:\n{ratio}")
        for rate in sides:
            network.rate(rate)
            for name, line in lines.items():
                point: Any = line.loc[rate]
                stop = *planned.goal.stop_early(None).to_args(), "evaluate.every=1", f"seed={','.join(map(str, seeds))}"
                times = [
                    planned.goal.score(run).value for run in real(f"{name}-{rate}", *point["setting"].split(), *stop)
                ]
                measured = {"real_s": np.median(times), "real_low": min(times), "real_high": max(times)}
                yield {
                    "mbit_per_s": 8e-6 * rate,
                    "setting": point["setting"],
                    "predicted_s": point["time_to_target_s"],
                    **measured,
                }
