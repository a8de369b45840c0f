"""Real processes: a parameter-server actor and worker actors on Ray, on the wall clock.

Training starts when every actor has compiled its programs. The driver collects records during training, and evaluates
snapshots of the center after it. So neither compilation nor evaluation takes time from training, except where
`stop.accuracy`, `stop.loss`, `stop.target` or checkpoints that the user asks for need evaluations during training.
"""

from collections import Counter
from collections.abc import Generator, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager, nullcontext
from functools import partial
from types import ModuleType
from typing import NamedTuple

from distopt import plugins
from distopt.errors import ConfigError
from distopt.launchers import reuse
from distopt.launchers.memory import count_device_bytes
from distopt.launchers.ray import early_cluster
from distopt.launchers.ray.actor_memory import check_actors
from distopt.launchers.ray.driver import Driver
from distopt.launchers.ray.hosts import local_cluster, nodes, session
from distopt.launchers.ray.hosts.calls import Stopped
from distopt.launchers.ray.hosts.idle import Idle
from distopt.launchers.ray.hosts.layout import layout
from distopt.launchers.ray.memory import memory
from distopt.launchers.ray.needs import Needs
from distopt.launchers.ray.object_store import choose_store_bytes
from distopt.launchers.ray.startup import start_actors
from distopt.launchers.saved_state import LoopState
from distopt.plugins import parts
from distopt.records import FINISHED, Checkpoint, Interrupted, Launch, News, Outcome, Watch
from distopt.runs.provenance import cores
from distopt.runs.stops import SIGNALLED_EARLY, Cause, Stop
from distopt.schema.simulated import list_simulated_settings
from distopt.system import gpus
from distopt.training.checks import capacity, support
from distopt.training.plan.experiment import Experiment
from distopt.training.worker import devices

CLOCK = "wall"
RESTORED = 3  # times from one checkpoint: after these, the next server would most likely fail too
PLANS_ENGINE = False


class Cluster(NamedTuple):
    """A cluster that this process is connected to."""

    ray: ModuleType
    needs: Needs
    idle: Idle

    def suits(self, needs: Needs) -> bool:
        """Return whether another run can use it."""
        return self.needs.covers(needs) and self.ray.is_initialized()


def check(experiment: Experiment) -> list[str]:
    """Return warnings about a run; raises ConfigError if the machine lacks what it needs, or nobody answers."""
    _require_sendable(experiment)
    _require_real_settings(experiment)
    words = devices.warnings(experiment)
    if (address := experiment.spec.execution.actors.address) is not None:
        nodes.call(address)
        if "://" not in address:  # else the driver is on no node of the cluster
            _require_room_for_server(experiment)
        return words
    layout(experiment, cores(), None)
    if session.connected() and not local_cluster.running():  # the user's may have other nodes
        _require_room_for_server(experiment)
        return words
    gpu_count = len(_list_gpus(experiment))
    if (
        gpu_count and not experiment.problem.model.backend.observed
    ):  # workers and their activations are there; the server stays on the host
        capacity.require(experiment, memory(experiment).totals.get("server", 0), steps=0)
        _require_gpu_memory(experiment)
    else:
        capacity.require(experiment, memory(experiment).node, min(experiment.workers, cores()))
        words += check_actors(experiment, cores()) if not gpu_count else []
    return _warn_of_contention(experiment, gpu_count) + words


def _require_real_settings(experiment: Experiment) -> None:
    """Raise ConfigError if a new run has settings that only the simulator honours."""
    if not experiment.spec.is_stored and (ignored := list_simulated_settings(experiment.config["cluster"])):
        raise ConfigError(
            f"launcher=ray {ignored}: real workers cannot follow a cluster model; set launcher=sim, or leave that out"
        )


def _require_room_for_server(experiment: Experiment) -> None:
    """Raise ConfigError if this node of a cluster cannot hold the first server, which always runs beside the driver."""
    servers = experiment.spec.execution.servers
    if experiment.mode in ("server", "shards"):  # the others keep their arrays near the workers
        capacity.require(experiment, memory(experiment, servers).totals["server"], steps=0)


def _list_gpus(experiment: Experiment) -> tuple[str, ...]:
    """Return the names of the GPUs of this machine on which a run's workers can compute."""
    framework = experiment.problem.model.backend.select_framework(experiment.config)
    wants_gpus = experiment.spec.execution.actors.gpus_per_actor != 0
    return tuple(gpu.name for gpu in gpus.list_visible(framework)) if framework and wants_gpus else ()


def _require_gpu_memory(experiment: Experiment) -> None:
    """Raise ConfigError if the fullest actor fits on no GPU of this machine. Each also checks the one that it gets."""
    visible = gpus.list_visible()
    if sizes := [gpu.memory_bytes for gpu in visible if gpu.memory_bytes]:
        planned = layout(experiment, cores(), len(visible))
        needed = count_device_bytes(experiment, max(map(len, planned.hosted)))
        capacity.require_on_device(experiment, needed, int(max(sizes) * min(1, planned.gpus)))


def _require_sendable(experiment: Experiment) -> None:
    """Raise ConfigError if actors need a notebook's function that cannot be pickled."""
    groups = ["optimizer", "local", *parts.COMMON]
    if experiment.problem.model.backend.observed or not experiment.problem.model.backend.portable:
        groups.append("model")
    for name, each in plugins.bundles({group: experiment.config[group] for group in groups}).items():
        if each.problem:
            way = "move it into a file, or set launcher=sim"
            raise ConfigError(f"launcher=ray: {plugins.short(name)} cannot be sent to workers ({each.problem}); {way}")


def _warn_of_contention(experiment: Experiment, gpu_count: int = 0) -> list[str]:
    """Return warnings about more workers or servers than this machine has cores, or GPUs for the workers."""
    words, count = list[str](), experiment.spec.execution.servers
    if experiment.workers > (gpu_count or cores()):
        shared = f"{gpu_count} GPU{'s' * (gpu_count > 1)}" if gpu_count else f"{cores()} cores"
        words.append(
            f"{experiment.workers} workers share {shared}: wall-clock times measure contention as well as algorithms"
        )
    if count > cores():
        words.append(f"launcher.servers={count}: they share {cores()} cores, and are no faster than {cores()} servers")
    return words


def launch(experiments: Sequence[Experiment], watch: Watch, interrupted: Interrupted) -> Launch:
    """Train on Ray; see `Launcher`."""
    (experiment,) = experiments
    if not support.allows_checkpoints(experiment.config, experiment.method.optimizer.synchrony):
        experiment = experiment.with_settings({"checkpoint.seconds": None})
    needs = _needs(experiment)
    with reuse.resource(partial(_cluster, needs), lambda kept: kept.suits(needs)) as cluster:
        outcome = yield from _train(cluster, experiment, watch, interrupted)
        yield News(outcome=outcome)
        if outcome.status not in FINISHED:  # the fault may be the cluster's
            reuse.release()


def _train(
    cluster: Cluster, experiment: Experiment, watch: Watch, interrupted: Interrupted
) -> Generator[News, None, Outcome]:
    """Train, and restart all actors from the last checkpoint for as long as a loss asks for it."""
    restores: Counter[int] = Counter()  # by the update of the checkpoint
    epoch = experiment.start.numbers["epoch"] + 1 if experiment.start else 0

    def may_restart(checkpoint: Checkpoint | None) -> bool:
        return restores[checkpoint.update if checkpoint else 0] < RESTORED

    while True:
        with ExitStack() as resources:
            try:
                running = start_actors(cluster.ray, cluster.idle, experiment, epoch, watch, interrupted, resources)
            except Stopped:
                stop = Stop(Cause.SIGNAL, "while the server was restored") if restores else SIGNALLED_EARLY
                return stop.make_outcome()
            if running.warnings and not restores:
                yield News(warnings=running.warnings)
            driver = Driver(running, watch, interrupted, may_restart)
            outcome = yield from driver.supervise_run()
            if outcome.status in FINISHED and not driver.must_restart and reuse.lasting():
                running.actors.pool.keep_for_next_run()
        if not driver.must_restart:
            return outcome
        checkpoint = driver.checkpoint
        restores[checkpoint.update if checkpoint else 0] += 1
        yield News(undone=outcome.reason)
        if checkpoint:
            watch.back(LoopState.read(checkpoint).seconds)
            experiment = experiment._replace(start=checkpoint)
            epoch += 1


@contextmanager
def _cluster(needs: Needs) -> Iterator[Cluster]:
    """Start a local cluster, or connect to an existing one."""
    with _connect(needs) as ray:
        idle = Idle(ray)
        try:
            yield Cluster(ray, needs, idle)
        finally:
            if ray.is_initialized():
                idle.clear()


def _connect(needs: Needs) -> AbstractContextManager[ModuleType]:
    if ray := early_cluster.take(needs):
        return nullcontext(ray)  # the command ends it
    if needs.address is not None:
        return nodes.joined(needs.address, needs.log)
    return local_cluster.started(cores(), needs.store, needs.log, needs.gpus)


def _needs(experiment: Experiment) -> Needs:
    request = experiment.spec.execution.actors
    if request.address is not None:
        return Needs(request.address, request.log_to_driver, 0)
    return Needs(None, request.log_to_driver, choose_store_bytes(experiment), _list_gpus(experiment))
