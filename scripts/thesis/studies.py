"""The runs behind the verdicts, each an `experiment=thesis/...` at the size that the thesis ran."""

from collections.abc import Mapping, Sequence
from itertools import product

from scripts.tools.store import Planned

#: seconds of one core for a local step of the thesis's network, and for a commit of it
STEP_S, COMMIT_S = 0.065, 0.06
STEPS_PER_EPOCH = 60_000 / 128
MNIST = ("dataset=mnist", "evaluate.samples=5000")
LONG, SHORT = (*MNIST, "evaluate.points=24"), (*MNIST, "epochs=5", "evaluate.points=8")
AEASGD = ("optimizer=aeasgd", "optimizer.atomic=false")
WORKERS, WINDOWS = (10, 20, 40), (10, 20, 40)
NOISE = (20, 20)  # a stable cell that has three seeds
WORST = (40, 10)  # the cell with the lowest published validation accuracy of AGN; it has three seeds
CROWDED = (WORST, (40, 20), (20, 10))  # the cells with more workers than steps in a window
SPIKE = (30, 10)  # of the windows that the thesis's script ran with 30 workers, the one where AGN diverges
GAMMAS = (1e-4, 1e-6, 1e-8)  # the thesis's recommendation, and lower ones as it advises while divergence persists
SCALING = (5, 10, 20, 40)  # workers, with the window of `WORST` and a narrow network
RATES = (3e-4, 1e-4)  # below the thesis's 1e-3: would AGN with smaller steps do what ADAG does?

#: The cluster with an immediate pull, fitted to the same times. It is the control for AGN, and AEASGD's cluster: that
#: rule has no pull after its commit.
IMMEDIATE = tuple(
    f"cluster.{setting}"
    for setting in (
        *("server.pull=immediate", "step.seconds=0.362", "step.cv=1.27", "step.spread=0.0812"),
        *("stragglers.chance=0.00149", "server.seconds=0.385", "server.cv=1.08"),
    )
)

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


def _network(
    study: str, experiment: str, cell: tuple[str, int, int], seed: int, settings: tuple[str, ...], steps: float
) -> Planned:
    """Return a run of the thesis's network with so many local steps in all."""
    optimizer, workers, window = cell
    rule = AEASGD if optimizer == "aeasgd" else (f"optimizer={optimizer}",)
    chosen = (*rule, f"workers={workers}", f"optimizer.window={window}", f"seed={seed}")
    chosen += IMMEDIATE if optimizer == "aeasgd" or study in ("immediate", "noise") else ()
    labels = {"optimizer": optimizer, "workers": workers, "window": window, "seed": seed}
    seconds = steps * (STEP_S + COMMIT_S / window)
    return Planned(study, labels, (f"experiment=thesis/{experiment}", *chosen, *settings), seconds)


def _long(study: str, optimizer: str, workers: int, window: int, seed: int = 0) -> Planned:
    return _network(study, "grid", (optimizer, workers, window), seed, LONG, 40 * STEPS_PER_EPOCH)


def _short(study: str, experiment: str, optimizer: str, workers: int, window: int, seed: int = 0) -> Planned:
    return _network(study, experiment, (optimizer, workers, window), seed, SHORT, 5 * STEPS_PER_EPOCH)


def _spike(optimizer: str) -> Planned:
    """Return the first 400 updates of a run of 40 epochs; the published peak is near update 200."""
    settings = (*MNIST, "epochs=40", "stop.updates=400", "evaluate.points=8")
    return _network("spike", "spike", (optimizer, *SPIKE), 0, settings, 400 * SPIKE[1])


def _scaling(optimizer: str, workers: int, seed: int = 0) -> Planned:
    """Return a run of 40 epochs on a network of a twenty-ninth of the parameters."""
    run = _long("scaling", optimizer, workers, WORST[1], seed)
    return run._replace(overrides=(*run.overrides, "model.hidden=[128,256,128]"), seconds=50)


def _with(run: Planned, key: str, value: float) -> Planned:
    """Return a run with one more setting, whose last part is its label."""
    return run._replace(labels={**run.labels, key.split(".")[-1]: value}, overrides=(*run.overrides, f"{key}={value}"))


def _adag(run: Planned, gammas: Sequence[float]) -> list[Planned]:
    return [_with(run, "optimizer.gamma", gamma) for gamma in gammas]


def _variant(run: Planned, name: str) -> Planned:
    changes = VARIANTS[name]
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
            (f"experiment=thesis/{experiment}", *settings, *map("{}={}".format, axes, values, strict=True)),
            seconds,
        )
        for values in product(*axes.values())
    ]


#: in the order in which they are made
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
    *(_scaling(optimizer, n) for n in SCALING for optimizer in ("downpour", "dynsgd", "agn", "aeasgd")),
    *(run for n in SCALING for run in _adag(_scaling("adag", n), GAMMAS)),
    *(_with(_scaling("agn", WORST[0]), "local.learning_rate", rate) for rate in RATES),
    *(_long("table", "agn", *cell) for cell in CROWDED),
    *(_long("seeds", "agn", *WORST, seed) for seed in (1, 2)),
    *(_short("downpour", "downpour", "downpour", workers, 1, seed) for workers in (10, 20) for seed in range(3)),
    _short("dynsgd", "dynsgd", "dynsgd", 20, 1),
    *(_short("windows", "downpour", "downpour", 10, window) for window in (5, 10, 20)),
    _short("windows", "dynsgd", "dynsgd", 20, 10),
    _spike("agn"),
    *_adag(_spike("adag"), GAMMAS[:2]),
    *(_long("table", "agn", *cell) for cell in product(WORKERS[::-1], WINDOWS) if cell not in CROWDED),
    *_adag(_long("adag", "adag", *WORST), GAMMAS[:2]),
    *(_long("table", "aeasgd", *cell) for cell in product(WORKERS, WINDOWS)),
    *(_long("immediate", "agn", *cell) for cell in product(WORKERS, WINDOWS)),
    _variant(_long("ablation", "aeasgd", *NOISE), "disjoint shards"),
    *(_long("noise", optimizer, *NOISE, seed) for seed in (1, 2) for optimizer in ("agn", "aeasgd")),
)
