"""The runs behind the verdicts, each an `experiment=thesis/...` at the size that the thesis ran."""

from collections.abc import Mapping
from itertools import product
from typing import NamedTuple

#: seconds of one core for a local step of the thesis's network, and for a commit of it
STEP_S, COMMIT_S = 0.065, 0.06
STEPS_PER_EPOCH = 60_000 / 128
MNIST = ("dataset=mnist", "evaluate.samples=5000")
LONG, SHORT = (*MNIST, "evaluate.points=24"), (*MNIST, "epochs=5", "evaluate.points=8")
AEASGD = ("optimizer=aeasgd", "optimizer.atomic=false")
WORKERS, WINDOWS = (10, 20, 40), (10, 20, 40)
NOISE = (20, 20)  # the cell that has three seeds
WORST = ((40, 10), (40, 20), (20, 10))  # the cells with the lowest measured validation accuracy of AGN
SPIKE = (10, 15, 20)  # the windows with which the thesis's script ran ADAG on 30 workers

#: what the screening changes, one at a time, in the setting of the thesis
VARIANTS = {
    "as run": (),
    "disjoint shards": ("dataset.partition=iid",),
    "LeCun initialization": ("model.init=lecun",),
    "no clipping": ("model.clip=null",),
    "optax's Adam": ("local=adam",),
    "atomic exchange": ("optimizer.atomic=true",),
    "α = 0.5": ("optimizer.elastic_learning_rate=0.1",),
    "α = 0.5, disjoint shards": ("optimizer.elastic_learning_rate=0.1", "dataset.partition=iid"),
}
#: the same for the first updates of Downpour
ONSET = {
    "as run": (),
    "no clipping": ("model.clip=null",),
    "irregular order": ("cluster.server.seconds=0.001",),
    "one worker makes 20 updates first": ("optimizer.warm_start=20",),
}


class Planned(NamedTuple):
    """One run: its study, the labels by which claims pick it, and its expected seconds on one core."""

    study: str
    labels: Mapping[str, object]
    overrides: tuple[str, ...]
    seconds: float

    def __str__(self) -> str:
        return f"{self.study}: {', '.join(f'{key} {value}' for key, value in self.labels.items())}"


def _network(
    study: str, experiment: str, cell: tuple[str, int, int], seed: int, settings: tuple[str, ...], steps: float
) -> Planned:
    """Return a run of the thesis's network with so many local steps in all."""
    optimizer, workers, window = cell
    rule = AEASGD if optimizer == "aeasgd" else (f"optimizer={optimizer}",)
    chosen = (*rule, f"workers={workers}", f"optimizer.window={window}", f"seed={seed}")
    labels = {"optimizer": optimizer, "workers": workers, "window": window, "seed": seed}
    seconds = steps * (STEP_S + COMMIT_S / window)
    return Planned(study, labels, (f"experiment=thesis/{experiment}", *chosen, *settings), seconds)


def _long(study: str, optimizer: str, workers: int, window: int, seed: int = 0) -> Planned:
    return _network(study, "grid", (optimizer, workers, window), seed, LONG, 40 * STEPS_PER_EPOCH)


def _short(study: str, experiment: str, optimizer: str, workers: int, window: int, seed: int = 0) -> Planned:
    return _network(study, experiment, (optimizer, workers, window), seed, SHORT, 5 * STEPS_PER_EPOCH)


def _spike(study: str, optimizer: str, workers: int, window: int, seed: int = 0) -> Planned:
    """Return the first 400 updates of a run of 40 epochs; the published peak is near update 200."""
    settings = (*MNIST, "epochs=40", "stop.updates=400", "evaluate.points=8")
    return _network(study, "spike", (optimizer, workers, window), seed, settings, 400 * window)


def _onset(workers: int, seed: int) -> Planned:
    settings = (*MNIST, "epochs=5", "stop.updates=250", "evaluate.points=1")
    return _network("onset", "downpour", ("downpour", workers, 1), seed, settings, 250)


def _variant(run: Planned, name: str) -> Planned:
    changes = (VARIANTS | ONSET)[name]
    keys = {override.partition("=")[0] for override in changes}
    kept = [override for override in run.overrides if override.partition("=")[0] not in keys]
    return run._replace(labels={**run.labels, "variant": name}, overrides=(*kept, *changes))


def _narrow(seed: int) -> Planned:
    """Return AEASGD for all 40 epochs on a network of a twenty-fourth of the parameters."""
    run = _long("screening", "aeasgd", *NOISE, seed)
    return run._replace(overrides=(*run.overrides, "model.hidden=[200,200]", "evaluate.every=1000"), seconds=55)


def _toy(study: str, experiment: str, seconds: float, axes: Mapping[str, tuple], *settings: str) -> list[Planned]:
    """Return every combination of `axes` on an analytic function; labels are the last part of each key."""
    return [
        Planned(
            study,
            {key.rpartition(".")[2]: value for key, value in zip(axes, values, strict=True)},
            (f"experiment=thesis/{experiment}", *settings, *map("{}={}".format, axes, values)),
            seconds,
        )
        for values in product(*axes.values())
    ]


#: the cheapest studies first
PLAN = (
    *_toy(
        "direction",
        "direction",
        1,
        {"model": ("booth",), "optimizer.window": (1, 10, 100, 1000, 10000), "seed": (0,)},
        "local.learning_rate=0.001",
    ),
    *_toy(
        "exchange",
        "exchange",
        4,
        {"optimizer.elastic_learning_rate": (0.01, 0.2), "optimizer.atomic": (False, True), "seed": tuple(range(10))},
    ),
    *(_variant(_narrow(0), name) for name in VARIANTS),
    *(_variant(_short("elastic", "elastic", "aeasgd", 20, 15), name) for name in ("as run", "α = 0.5")),
    _variant(_short("elastic", "elastic", "aeasgd", 20, 30), "as run"),
    *(_short("downpour", "downpour", "downpour", workers, 1, seed) for workers in (10, 20) for seed in range(3)),
    *(
        _variant(_onset(n, seed), name)
        for name in ONSET
        for n in (10, 20)
        for seed in range(3 if name == "as run" else 1)
    ),
    _short("dynsgd", "dynsgd", "dynsgd", 20, 1),
    *(_short("windows", "downpour", "downpour", 10, window) for window in (5, 10, 20)),
    _short("windows", "dynsgd", "dynsgd", 20, 10),
    *(_spike("spike", optimizer, 30, window) for window in SPIKE for optimizer in ("agn", "adag")),
    _variant(_spike("order", "agn", *WORST[0]), "irregular order"),
    *(_long("table", optimizer, *cell) for cell in product(WORKERS, WINDOWS) for optimizer in ("agn", "aeasgd")),
    _variant(_long("ablation", "aeasgd", *NOISE), "disjoint shards"),
    *(_long("adag", "adag", *cell) for cell in WORST),
    *(_long("noise", optimizer, *NOISE, seed) for seed in (1, 2) for optimizer in ("agn", "aeasgd")),
)
