"""Re-timed times against reruns: each setting trains on the search's cluster, and again on three others."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import numpy as np

from distopt.advice.search.plan import plan
from distopt.advice.search.question import ask
from distopt.advice.search.timing import Timing
from distopt.config import compose, validate
from scripts.advice.runs import rerun

PROBLEM = "workers=8 model.hidden=[32] dataset.partition=dirichlet dataset.alpha=0.5 steps=3000 metric=loss target=0.3"
PROBLEM += " budget=per_worker clients.weighting=equal"  # as published
CLUSTERS = ("cluster=stragglers", "cluster=wan", "cluster=ethernet_1g cluster.proxy_for=1e6")
SETTINGS = (
    "optimizer=synchronous local.learning_rate=0.02",
    "optimizer=diloco optimizer.window=8 local.learning_rate=0.01 compression=int8 "
    "fragments.overlap=4 fragments.blend=0.5",
    "optimizer=sgp optimizer.window=4 local.learning_rate=0.01 optimizer.overlap=1",
    *(
        f"optimizer={name} optimizer.window={window} local=adam local.learning_rate=0.01"
        for name in ("agn", "adag", "fedbuff")
        for window in (2, 8, 32)
    ),
)
SEEDS = range(3)


def rows(folder: Path) -> Iterator[dict[str, Any]]:
    """Yield the median times over seeds of each setting on each cluster."""
    planned = plan(ask([*PROBLEM.split(), "optimizer=synchronous", f"output={folder}"]))
    for setting in SETTINGS:
        searched = rerun(planned, setting.split(), SEEDS, 0.1)
        for cluster in CLUSTERS:
            words = f"{setting} {cluster}".split()
            timing = Timing.of(planned.build(validate(compose([*planned.question.overrides.to_args(), *words]))))
            pairs = zip(searched, SEEDS, strict=True)
            retimed = np.median(
                [timing.seconds(run.updates, seed) if run.updates > 0 else np.inf for run, seed in pairs]
            )
            real = planned.goal.value(rerun(planned, words, SEEDS, 0.1))
            found = {"accuracy": timing.accuracy, "retimed_s": retimed, "rerun_s": real, "error": retimed / real - 1}
            yield {"setting": setting, "cluster": cluster, **found}
