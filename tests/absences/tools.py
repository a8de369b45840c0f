"""Traces of absences, and runs on one quadratic for each worker."""

import numpy as np

from distopt.config import compose, validate
from distopt.training.building import build
from tests.clients.tools import trained

SECONDS, ROUNDS = "worker,start_s,end_s", "worker,start_round,end_round"
CONTINUE = "launcher.on_worker_loss=continue"
RATE, WINDOW = 0.1, 3
COSINE = "schedule=cosine schedule.warmup=0 schedule.final=0"
PAIRS = [(0, 1), (2, 3), (0, 2), (0, 2), (1, 3), (1, 3), (0, 3), (1, 2)]  # each worker is in half of them
HALF_ABSENT = " ".join(f"{worker},{number},{number + 1}" for number in range(24) for worker in PAIRS[number % 8])
ENGINES = {"single": "launcher.width=1", "batched": "launcher.width=4", "chained": "launcher.width=null"}
TASK = (
    "launcher=sim launcher.width=1 model=quadratics dataset=quadratics dataset.curvatures=null dataset.optima=null "
    f"dataset.dimension=4 batch_size=1 local=sgd local.learning_rate={RATE} optimizer.window={WINDOW} epochs=null "
    "workers=4 stop.updates=14 evaluate.every=5 cluster.step.seconds=0.01 cluster.failures.detection_s=0.01"
)


def write_trace(folder, rows, header=SECONDS):
    """Return the override that names a file with these rows, which are separated by spaces."""
    path = folder / f"absences{len([*folder.glob('*.csv')])}.csv"
    path.write_text("\n".join([header, *rows.split()]) + "\n")
    return f"cluster.failures.trace={path}"


def list_overrides(overrides):
    by_key = {override.partition("=")[0]: override for override in f"{TASK} {overrides}".split()}
    return [*by_key.values(), f"dataset.functions={by_key['workers'].partition('=')[2]}"]


def build_task(overrides):
    return build(validate(compose(list_overrides(overrides))))


def assert_trace_equals_sampling(tmp_path, overrides, engines=("single",), tolerance=2e-5):
    overrides += f" {write_trace(tmp_path, HALF_ABSENT, ROUNDS)}"
    sampled = trained(build_task(f"{overrides} clients.share=0.5"))
    for engine in engines:
        traced = trained(build_task(f"{overrides} {ENGINES[engine]}"))
        assert traced.vectorized == (engine != "single")
        assert traced.commits["worker"].tolist() == sampled.commits["client"].tolist(), "other commits"
        np.testing.assert_allclose(*traced.center.values(), *sampled.center.values(), atol=tolerance, err_msg=engine)
