"""The disturbed runs: one for every optimizer, and some for every exchange mode."""

import random
import shutil
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path
from tempfile import mkdtemp
from typing import NamedTuple

from distopt import config as configuration
from distopt.datasets.dataset import length
from distopt.runner import run as runner
from distopt.training import building
from distopt.training.plan.experiment import Experiment
from scripts.chaos import disk, jammed
from scripts.chaos.account import Account, account, interval
from scripts.chaos.disturb import RESTORING, Fault, disturbed, plan
from scripts.chaos.node import Node
from scripts.tools.network import Network, unavailable
from scripts.tools.processes import Cluster

MODEL = "model.hidden=[128,128]"
JAMMED = f"model={jammed.__file__}:{jammed.jammed_mlp.__name__}"
TASK = ["workers=4", MODEL, "batch_size=128", "epochs=150", "budget=per_worker", "evaluate.points=1"]
ACTORS = ["launcher=ray", "launcher.workers_per_actor=2"]
UNDISTURBED = ["launcher=sim", "cluster=heterogeneous"]
SEEDS = 5
CHECKPOINTS = 12  # of runs in which servers or the driver are killed
#: an optimizer and further settings for each exchange mode, and for variants with a recovery of their own
MODES = {
    "server": ("adag",),
    "shards": ("dynsgd", "launcher.servers=2"),
    "allreduce": ("diloco", "launcher.exchange=allreduce", "workers=2", "launcher.workers_per_actor=1"),
    "regions": ("hierarchical",),
    "gossip": ("dpsgd",),
}
VARIANTS = {
    "per_shard": ("agn", "launcher.servers=2", "launcher.consistency=per_shard"),
    "streaming": ("diloco", "fragments.count=2", "fragments.overlap=2", "fragments.blend=0.5", "compression=int8"),
    "allgather": (*MODES["allreduce"], "fragments.overlap=2", "compression=int8"),
    "robust": (*MODES["allreduce"], "workers=3", "launcher.cpus_per_actor=0.5", "fold=median"),
    "asynchronous regions": ("halos",),
    "meetings": ("adpsgd",),
}
#: exchanges that differ between hosts from those on one machine; a lost worker ends their runs
ACROSS_HOSTS = {
    "colocated": ("diloco", "cluster.server.colocated=true", "compression=int8"),
    "pushed": ("sgp", "optimizer.window=4", "optimizer.overlap=1"),
    "meetings": ("adpsgd", "optimizer.window=4"),
}
#: the protocols that survive the loss of a whole host; gossip in rounds is then relayed
LOSING_A_HOST = MODES | {
    "shards": ACROSS_HOSTS["colocated"],
    "allgather": VARIANTS["allgather"],
    "meetings": ACROSS_HOSTS["meetings"],
}
TRAINING_S = 12  # at least, by the latency of calls: else a fault may come when the work is done
PATIENCE_S = 300  # a busy machine must not be taken for a silent one
SHORT_PATIENCE_S = 60  # where the run has to wait that long

_intervals: dict[tuple[str, ...], tuple[float, float]] = {}  # by task, which several scenes share


class Scene(NamedTuple):
    """A disturbed run."""

    name: str
    optimizer: str
    loss: str  # launcher.on_worker_loss
    faults: Sequence[Fault]
    seed: int  # of lost calls and of the processes that are hit
    timeout: float = PATIENCE_S
    second_node: bool = False
    settings: Sequence[str] = ()  # more overrides
    has_defaults: bool = False  # whether it sets nothing about checkpoints


def scenes(seed: int) -> list[Scene]:
    """Return all scenes."""
    names = sorted(configuration.choices("optimizer"))
    kills = [Fault("worker killed", 0.1), Fault("server killed", 0.3), Fault("driver killed", 0.5)]
    cuts = [Fault("link cut", 0.15), Fault("link cut", 0.5)]
    stuck = [Fault("worker stuck", 0.3)]
    full = [Fault("disk filled", 0.3)]
    stops = [Fault("driver signalled", 0.1), Fault("worker killed", 0.25), Fault("server killed", 0.45)]
    stops.append(Fault("driver killed", 0.6))
    return [
        *(_common(name, i, seed * 1000 + i) for i, name in enumerate(names)),
        Scene("adag/silence", "adag", "continue", [Fault("worker silenced", 0.2)], seed, timeout=SHORT_PATIENCE_S),
        *(_of_mode(f"{name}/kills", words, kills, seed) for name, words in (MODES | VARIANTS).items()),
        *(_with_defaults(f"{name}/defaults", words, stops, seed) for name, words in (MODES | VARIANTS).items()),
        *(_of_mode(f"{name}/links", words, cuts, seed) for name, words in MODES.items() if not unavailable()),
        *(
            _of_mode(f"{name}/stuck", words, stuck, seed)._replace(timeout=SHORT_PATIENCE_S)
            for name, words in MODES.items()
        ),
        *(_of_mode(f"{name}/full_disk", words, full, seed) for name, words in MODES.items() if not unavailable()),
        *([] if unavailable() else _list_scenes_across_hosts(seed)),
        Scene("adag/nodes", "adag", "replace", [Fault("node removed", 0.2)], seed, second_node=True),
    ]


def _of_mode(name: str, words: Sequence[str], faults: Sequence[Fault], seed: int) -> Scene:
    return Scene(name.replace(" ", "_"), words[0], "replace", faults, seed, settings=words[1:])


def _with_defaults(name: str, words: Sequence[str], faults: Sequence[Fault], seed: int) -> Scene:
    return _of_mode(name, words, faults, seed)._replace(loss="fail", has_defaults=True)


def _list_scenes_across_hosts(seed: int) -> list[Scene]:
    """Cut a link, and resume from a checkpoint of the states that the workers' hosts held; or kill a host."""
    faults = [Fault("link cut", 0.15), Fault("driver killed", 0.5)]
    return [
        Scene(f"{name}/hosts", optimizer, "fail", faults, seed, settings=overrides)
        for name, (optimizer, *overrides) in ACROSS_HOSTS.items()
    ] + [
        _of_mode(f"{name}/lost_host", words, [Fault("host killed", 0.3)], seed) for name, words in LOSING_A_HOST.items()
    ]


def _common(optimizer: str, number: int, seed: int) -> Scene:
    """Kill and stop workers; every other run replaces them.

    So do `sequential`, which has no other worker, hierarchical optimizers, and decentralized ones: nobody takes over
    their budgets, and half of the workers may not reach each other.
    """
    config = configuration.compose([f"optimizer={optimizer}"])
    alone = optimizer == "sequential" or config.topology.name != "none" or "regions" in config.optimizer
    loss = "continue" if number % 2 == 0 and not alone else "replace"
    faults = plan(random.Random(seed), kills=1, stops=2)
    return Scene(optimizer, optimizer, loss, faults, seed)


def play(scene: Scene) -> Account:
    """Train undisturbed in virtual time, then disturbed on real processes; return the account."""
    own = [word for word in scene.settings if word.startswith("launcher.")]
    task = [f"optimizer={scene.optimizer}", *TASK, *(word for word in scene.settings if word not in own)]
    experiment = building.build(configuration.validate(configuration.compose(task)))
    overrides = [*task, *ACTORS, *own, f"launcher.on_worker_loss={scene.loss}", f"launcher.timeout={scene.timeout}"]
    kinds = {fault.kind for fault in scene.faults}
    if kinds.intersection(RESTORING) and not scene.has_defaults:
        overrides.append(f"checkpoint.every={max(1, (experiment.budget.expected_updates or 0) // CHECKPOINTS)}")
    if "worker stuck" in kinds:
        overrides = [JAMMED if word == MODEL else word for word in overrides]
    folder = Path(mkdtemp(prefix="distopt-chaos-"))
    if tuple(task) not in _intervals:
        _intervals[tuple(task)] = undisturbed(experiment, task, folder / "undisturbed")
    with ExitStack() as stack:
        node = network = None
        if kinds & {"link cut", "host killed"}:  # the driver's host has no cores, so every exchange crosses a link
            network = stack.enter_context(Network(0, 1, 1))
            overrides += [f"launcher.address={network.address}", "launcher.placement=SPREAD"]
        if "disk filled" in kinds:
            stack.enter_context(disk.mounted(folder / "disk"))
        if scene.second_node:
            address = stack.enter_context(Cluster(folder))
            node = stack.enter_context(Node(folder, address))
            overrides += [f"launcher.address={address}", "launcher.placement=SPREAD"]
        commits, latency = sum(experiment.budget.windows), TRAINING_S / max(experiment.budget.windows)
        given = scene.seed, scene.faults, commits, node, network, latency
        run, done = disturbed(folder / "disk" / "disturbed", overrides, *given, survives_losses=scene.loss != "fail")
    complete = not experiment.method.optimizer.synchrony.whole
    found = account(run, done, _intervals[tuple(task)], complete=complete)._replace(name=scene.name)
    if found.sound:
        shutil.rmtree(folder)
    else:
        print(f"{scene.name}: its run is kept in {run}")
    return found


def undisturbed(experiment: Experiment, task: Sequence[str], folder: Path) -> tuple[float, float]:
    """Return the prediction interval for the final accuracy of one more undisturbed run."""
    assert experiment.problem.dataset is not None
    configs = [configuration.compose([*task, *UNDISTURBED, f"seed={k}", f"output={folder}"]) for k in range(SEEDS)]
    accuracies = [run.summary["validation_accuracy_final"] for run in runner.run_together(configs)]
    return interval(accuracies, length(experiment.problem.dataset.validation))
