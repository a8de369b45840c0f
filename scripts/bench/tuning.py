"""What a trial of a tuning costs: the share of its time that trains, and the price of short windows."""

import resource
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

from distopt.runs.results import load_all
from scripts.bench.own_optimizer import own_optimizer
from scripts.bench.tools import Line, in_turns, run

WORDS = ["experiment=study/words", "workers=8", "epochs=null"]
TUNE = [*WORDS, "cluster=ethernet_10g", "stop.seconds=5", "metric=suboptimality", "target=0.02"]


def tuning(data: Path) -> Iterator[Line]:
    """Measure a tuning of one cell of the study, runs of 2,000 steps per worker, and a user's optimizer."""
    output = tempfile.mkdtemp(dir=data.parent)
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    command = [sys.executable, "-m", "distopt", "tune", *TUNE, "optimizer=downpour,diloco", f"output={output}"]
    subprocess.run(["taskset", "-c", "0", *command], check=True, capture_output=True)  # so that CPU time is wall time
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    total = after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime
    runs = load_all([output])[0]
    share = {phase: sum(each.info[f"{phase}_s"] for each in runs) / total for phase in ("train", "evaluate", "compile")}
    detail = (
        f"{len(runs)} runs in {total:.0f} s; evaluation {share['evaluate']:.0%}, compilation {share['compile']:.0%}"
    )
    yield Line("tune: share of the processor time that trains, words", share["train"], "ratio", ">= 0.6", detail)

    def seconds(optimizer: str, window: int) -> float:
        given = *WORDS, "steps=2000", "evaluate.points=1", f"optimizer={optimizer}", f"optimizer.window={window}"
        return float(run(*given, data=data).info["train_s"])

    ratio, detail = in_turns(lambda: seconds("downpour", 1), lambda: seconds("averaging", 15), 1, "s")
    yield Line("sim: time of window 1 over window 15, words", ratio, "ratio", "<= 3", detail)
    yield from own_optimizer(data)
