"""Traces of absences, and runs on one quadratic for each worker."""

from distopt.config import compose, validate
from distopt.training.building import build

SECONDS, ROUNDS = "worker,start_s,end_s", "worker,start_round,end_round"
CONTINUE = "launcher.on_worker_loss=continue"
RATE, WINDOW = 0.1, 3
TASK = (
    "launcher=sim launcher.width=1 model=quadratics dataset=quadratics dataset.curvatures=null dataset.optima=null "
    f"dataset.dimension=4 batch_size=1 local=sgd local.learning_rate={RATE} optimizer.window={WINDOW} epochs=null "
    "workers=4 stop.updates=14 evaluate.every=5 cluster.failures.detection_s=0.01"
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
