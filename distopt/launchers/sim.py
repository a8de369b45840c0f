"""Virtual time: a cluster model gives commit order and clock, and this process trains."""

import math
from collections.abc import Generator, Iterable, Sequence

import jax

from distopt.cluster import Draws, Update, schedule
from distopt.cluster.draws import draws_clients, suspends_workers
from distopt.cluster.settings import OPTIONAL
from distopt.compat import corrections
from distopt.errors import ConfigError
from distopt.launchers import footprint, step_time
from distopt.launchers.inprocess.drawn_clients import DrawnClients
from distopt.launchers.inprocess.loop import NOTHING, Engine, train
from distopt.launchers.inprocess.one_by_one import Single
from distopt.launchers.inprocess.vectorized.chained import Chained, chainable
from distopt.launchers.inprocess.vectorized.pool import LEAST, Pool, power_of_four, width_for
from distopt.launchers.inprocess.vectorized.run import Batched, unsupported
from distopt.launchers.inprocess.vectorized.turns import STRETCH
from distopt.launchers.workload import cluster, queued, workload
from distopt.records import Interrupted, Launch, News, Outcome, Training, Watch
from distopt.rules.windows import Judged, plan_of
from distopt.runs.checkpoints import wanted
from distopt.schema.cluster import HERE
from distopt.system import gpus
from distopt.training.building import taught
from distopt.training.checks import capacity
from distopt.training.checks.warnings import uneven
from distopt.training.pipeline import debugging
from distopt.training.plan.experiment import Experiment
from distopt.training.plan.flops import step_bytes, step_flops
from distopt.training.plan.program_cache import family
from distopt.training.plan.shapes import shapes
from distopt.training.plan.step_time import step_seconds
from distopt.training.worker import devices
from distopt.training.worker.worker_programs import Replica
from distopt.trees import tree_bytes

CLOCK = "virtual"
TOGETHER = True
WORTHWHILE = 4  # windows in a batch; narrower ones cost more in copies of rows than they gain
CACHE_BYTES = 2**20  # replicas of one batch should fit in a core's cache: beyond it a batch is slower than a loop
GPU_BYTES = 2**32  # of one batch on a GPU, activations included; a larger one would fill it no better
MOST = 32  # runs that train together: more would only make everybody wait for the last one
ROOM_BYTES = 2**28  # parameters and local state of all replicas that train together
CHEAP_FLOPS = 10**7  # of a window up to which calls from Python and copies of rows cost more than its steps
FEW_STEPS, FEW_FLOPS = 4, 10**8  # of a window up to which its own calls from Python cost as much as it does
CHAIN_BYTES = 2**23  # of the replicas of an update with such windows, up to which a chain is no slower
MANY = 2000  # windows of a run from which a program of its own repays its compilation


def check(experiment: Experiment) -> list[str]:
    """Return warnings; raises ConfigError if the cluster cannot run this experiment."""
    if experiment.config["cluster"]["step"]["accelerator"] == HERE:
        raise ConfigError(
            f"cluster.step.accelerator={HERE}: a timed step differs each time, and so would the run; set "
            f"cluster.step.seconds={step_seconds(experiment):.3g}, which it took just now"
        )
    if debugging.is_on(experiment.config) and experiment.start and "idle" in experiment.start.numbers["engine"]:
        raise ConfigError(
            f"resume={experiment.config['resume']}: its checkpoint is of a vectorized simulation, which cannot be "
            "debugged; unset JAX_DISABLE_JIT and JAX_DEBUG_NANS, or start a new run with debug=true"
        )
    schedule(cluster(experiment), workload(experiment))
    if not gpus.are_left_to_others():  # who check their own devices when they get the run
        _require_room(experiment)
    words, why = devices.warnings(experiment) + step_time.assumptions(experiment), unsupported(experiment)
    words += [] if uneven(experiment) else uneven(paced(experiment))  # known here, as the cluster decides the speeds
    words += _warn_of_absences(experiment)
    rules = experiment.optimizer
    same = rules.worker.pull or rules.synchrony.barrier(
        experiment.workers
    )  # it queues anyway, or nobody is ahead of it
    if cluster(experiment).queued_pull and not (same or queued(experiment)):
        words.append(
            "cluster.server.pull=queued has no effect on this run: it applies where a parameter server answers every "
            "commit at once with the center itself; set cluster.server.pull=immediate"
        )
    if why and (experiment.config["launcher"]["width"] or 1) > 1:
        words.append(f"launcher.width: windows are computed one by one, because of {why}")
    if (asked := experiment.config["launcher"].get("devices", 1)) > (used := spread(experiment)):
        cause = why or "the checkpoint, which was written that way"
        told = f"has no effect: windows are computed one by one, because of {cause}"
        few = f"is more than {experiment.workers} workers need when each device has equally many; set {used}"
        words.append(f"launcher.devices={asked} {few if _vectorizable(experiment) else told}")
    return words


def _warn_of_absences(experiment: Experiment) -> list[str]:
    """Return warnings if the settings of failures have no effect, or leave some workers to train alone at the end."""
    model, load, stop = cluster(experiment), workload(experiment), experiment.config["stop"]
    warnings = []
    if model.continues and not model.can_fail:
        warnings.append("launcher.on_worker_loss=continue has no effect without cluster.failures.mean_time_s or .trace")
    goes_on = model.can_fail and suspends_workers(model, load)
    if model.detection_s != OPTIONAL["failures.detection_s"] and not (goes_on or draws_clients(model, load)):
        warnings.append(
            "cluster.failures.detection_s has no effect without failures and launcher.on_worker_loss=continue"
        )
    falls_behind = load.synchrony.barrier(load.workers) and (model.continues or load.clients == load.workers)
    if goes_on and falls_behind and experiment.limited and not (stop["seconds"] or stop["updates"]):
        warnings.append(
            "every worker keeps its own budget, so those that were absent train on in small rounds at the end; set "
            "epochs=null, and stop.seconds or stop.updates"
        )
    return warnings


def _require_room(experiment: Experiment) -> None:
    """Raise ConfigError if this process lacks the devices or the memory for a run."""
    devices.claim(experiment)
    if jax.default_backend() == "cpu":
        capacity.require(experiment, footprint.simulated(experiment, None, 0) - footprint.SIMULATOR)
    else:
        capacity.require_on_device(experiment, footprint.simulated_on_gpu(experiment, spread(experiment)))


def _vectorizable(experiment: Experiment) -> bool:
    """Return whether the vectorized engine can do a run, and read its checkpoint."""
    return unsupported(experiment) is None and (not experiment.start or "idle" in experiment.start.numbers["engine"])


def spread(experiment: Experiment) -> int:
    """Return the number of devices over which the workers are divided: `launcher.devices`, without empty ones."""
    asked, workers = experiment.config["launcher"].get("devices", 1), experiment.workers
    return math.ceil(workers / math.ceil(workers / asked)) if asked > 1 and _vectorizable(experiment) else 1


def room(experiment: Experiment) -> int:
    """Return how many experiments that differ from this one in seed and numbers can train together."""
    most = max(1, ROOM_BYTES // (replica_bytes(experiment) * experiment.workers + capacity.client_bytes(experiment)))
    small = chained(experiment) or width([experiment] * min(most, MOST)) >= WORTHWHILE
    if not small or wanted(experiment.config):
        return 1  # a run resumes from its checkpoint alone, so it must train alone from the start
    return min(most, MOST)


def launch(experiments: Sequence[Experiment], watch: Watch, interrupted: Interrupted) -> Launch:
    """Train in the order and on the clock that the cluster model gives; see `distopt.launchers`."""
    experiments = [paced(experiment) for experiment in taught(experiments)]
    together = 1 if any(map(chained, experiments)) else room(experiments[0])
    if len({(family(experiment), experiment.window, experiment.rows) for experiment in experiments}) > 1:
        together = 1  # schedules or batches of other lengths, where seeds have other budgets
    for first in range(0, len(experiments), together):
        group = experiments[first : first + together]
        if not interrupted():
            yield from _train(group, first, watch, interrupted)
            continue
        for i in range(len(group)):
            yield News([], [], first + i, outcome=Outcome("interrupted", "before training began", None, {}))


def _train(experiments: Sequence[Experiment], first: int, watch: Watch, interrupted: Interrupted) -> Launch:
    """Train some runs together, vectorized over workers and runs where replicas are small enough to gain from it."""
    watch.enter("compile")
    replicas = [Replica(experiment, brief=True) for experiment in experiments]
    wide, chains, count = choose_width(experiments), chained(experiments[0]), spread(experiments[0])
    # A run resumes in the engine that wrote its checkpoint: another release or device may choose the other one.
    if count == 1 and (start := experiments[0].start):
        wide = max(wide, WORTHWHILE) if "idle" in start.numbers["engine"] else 1
        chains = "chained" in start.numbers["engine"]
    pool = None
    if chains or wide >= WORTHWHILE or count > 1:
        most = max(wide, WORTHWHILE) if chains else wide
        pool = Pool(experiments, replicas, watch, most, prepare=not chains, devices=count)
    active: dict[int, Training] = {}
    for i, (experiment, replica) in enumerate(zip(experiments, replicas, strict=True)):
        planned = cluster(experiment), workload(experiment)
        order: Iterable[Update]
        engine: Engine
        order = schedule(*planned)
        if draws_clients(*planned):
            order = DrawnClients(order, experiment.workers)
            experiment = experiment.with_clients(order.find_client)
        if pool:
            engine = (Chained if chains else Batched)(experiment, pool, i)
        else:
            engine = single = Single(experiment, replica)
            order = schedule(*planned, single.windows.steps_of) if judged(experiment) else order
        active[i] = train(experiment, order, engine, replica, watch, interrupted)
    while active:
        for i, training in list(active.items()):
            outcome = yield from _advance(training, first + i)
            if outcome is not None:
                details = {**outcome.details, "vectorized": pool is not None}
                details |= {"worker_bytes_per_device": pool.device_bytes} if pool else {}
                yield News([], [], first + i, outcome=outcome._replace(details=details))
                del active[i]
        if pool:
            pool.work()


def _advance(training: Training, run: int) -> Generator[News, None, Outcome | None]:
    """Let a run train until it ends, or waits for work it shares with others."""
    try:
        while (news := next(training)) is not NOTHING:
            yield news._replace(run=run)
    except StopIteration as end:
        return end.value
    return None


def judged(experiment: Experiment) -> bool:
    """Return whether only the computation of a window shows when it ends."""
    return isinstance(experiment.optimizer.worker.steps.until, Judged)


def paced(experiment: Experiment) -> Experiment:
    """Return an experiment with its workers' speeds on its cluster, if its windows depend on them."""
    if not plan_of(experiment.optimizer.worker.steps.until):
        return experiment
    return experiment._replace(speeds=tuple(Draws(cluster(experiment), workload(experiment)).speeds))


def replica_bytes(experiment: Experiment) -> int:
    """Return the size of one replica's parameters and local state, and of a window's samples if made on demand."""
    params = shapes(experiment).params
    return tree_bytes((params, jax.eval_shape(experiment.local.init, params))) + experiment.window_bytes


def _count_windows(experiment: Experiment) -> int:
    """Return the windows of all workers; at least `MANY` if only a time or a target ends the run."""
    updates = experiment.config["stop"]["updates"] or MANY
    return sum(experiment.windows) if experiment.limited else updates * experiment.quorum


def are_short(experiments: Sequence[Experiment]) -> bool:
    """Return whether runs on a CPU take less time window by window than vectorized programs take to compile."""
    first = experiments[0]
    if jax.default_backend() != "cpu" or spread(first) > 1 or not corrections.SHORT_RUNS.is_in(first.config["release"]):
        return False
    windows = len(experiments) * _count_windows(first)
    return windows < MANY and windows * first.window * step_flops(first) < MANY * CHEAP_FLOPS


def chained(experiment: Experiment) -> bool:
    """Return whether a run takes many updates in one compiled call: it has many cheap windows, of small replicas.

    That program serves every window, so a run that shares programs takes it however few and long its windows are.
    """
    if experiment.config["launcher"]["width"] or jax.default_backend() != "cpu" or experiment.workers < WORTHWHILE:
        return False
    windows = _count_windows(experiment)
    if (windows < MANY and not experiment.shares_programs) or not chainable(experiment) or spread(experiment) > 1:
        return False
    replica = replica_bytes(experiment)
    if replica * LEAST <= CACHE_BYTES < replica * experiment.quorum:  # a batch fits in the cache, an update does not
        return False
    small = replica * max(WORTHWHILE, experiment.quorum) <= WORTHWHILE * CACHE_BYTES
    steps = 1 if experiment.shares_programs else experiment.window
    return (small and step_flops(experiment) * steps <= CHEAP_FLOPS) or _is_bound_by_calls(experiment)


def _is_bound_by_calls(experiment: Experiment) -> bool:
    """Return whether replicas are too large for batches, and many short windows would each need their own calls."""
    if experiment.shares_programs or not corrections.UNBATCHED_CHAINS.is_in(experiment.config["release"]):
        return False
    if (experiment.config["stop"]["updates"] or MANY) * experiment.quorum < MANY:
        return False
    replica, window = replica_bytes(experiment), experiment.window
    is_medium = replica * WORTHWHILE > CACHE_BYTES and replica * max(WORTHWHILE, experiment.quorum) <= CHAIN_BYTES
    return is_medium and window <= FEW_STEPS and window * step_flops(experiment) <= FEW_FLOPS


def choose_width(experiments: Sequence[Experiment]) -> int:
    """Return the `width` of the batches that runs train in; one for short runs, unless `launcher.width` is set."""
    return 1 if not experiments[0].config["launcher"]["width"] and are_short(experiments) else width(experiments)


def width(experiments: Sequence[Experiment]) -> int:
    """Return how many windows a batch should hold on each device; one where the vectorized engine cannot do the run."""
    settings = experiments[0].config["launcher"]
    if unsupported(experiments[0]) is not None:
        return 1
    if settings["width"]:
        return settings["width"]
    if experiments[0].shares_programs:  # batches need programs for each number of windows and of runs
        return 1
    if jax.default_backend() == "cpu":
        fits = CACHE_BYTES // max(1, replica_bytes(experiments[0]))
    else:
        limit = capacity.read_device_limit() or 2 * GPU_BYTES
        fits = min(GPU_BYTES, limit // 2) // (replica_bytes(experiments[0]) + step_bytes(experiments[0]) or 1)
    fits = max(1, fits)
    rows = math.ceil(experiments[0].workers * len(experiments) / spread(experiments[0]))
    most = min(power_of_four(min(fits, STRETCH)), width_for(rows))
    first = experiments[0]
    if LEAST <= most < rows and first.quorum == first.workers and step_flops(first) * first.window <= CHEAP_FLOPS:
        # All windows begin together, so one program of any size serves: few equal batches save calls and padding.
        return max(most, math.ceil(rows / max(2, math.ceil(rows / min(fits, STRETCH)))))
    return most
