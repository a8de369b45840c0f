"""Simulated time: a cluster model gives the commit order and the clock, and this process trains."""

import os
from collections.abc import Generator, Iterable, Iterator, Sequence
from functools import partial

import jax

from distopt.cluster import Draws, Update, schedule
from distopt.cluster.workers import StepsOf
from distopt.errors import ConfigError
from distopt.launchers import footprint, step_time
from distopt.launchers.inprocess.drawn_clients import DrawnClients
from distopt.launchers.inprocess.engine import WAITING, Engine
from distopt.launchers.inprocess.engine_plan import EnginePlan, count_devices, plan_engine
from distopt.launchers.inprocess.loop import train
from distopt.launchers.inprocess.one_by_one import Single
from distopt.launchers.inprocess.remainder import skip_saved_updates
from distopt.launchers.inprocess.vectorized.chained import Chained
from distopt.launchers.inprocess.vectorized.pool import Pool
from distopt.launchers.inprocess.vectorized.run import Batched
from distopt.launchers.saved_state import EngineKind, EngineState
from distopt.launchers.workload import cluster, workload
from distopt.records import Interrupted, Launch, News, Outcome, Training, Watch
from distopt.rules.windows import Judged, plan_of
from distopt.runs.stops import SIGNALLED_EARLY
from distopt.schema.cluster import HERE
from distopt.system import gpus
from distopt.training.building import add_teacher_outputs
from distopt.training.checks import capacity
from distopt.training.pipeline import debugging
from distopt.training.plan.experiment import Experiment
from distopt.training.plan.program_cache import family
from distopt.training.plan.step_time import step_seconds
from distopt.training.worker import devices
from distopt.training.worker.worker_programs import Replica

CLOCK = "virtual"
PLANS_ENGINE = True


def launch(experiments: Sequence[Experiment], watch: Watch, interrupted: Interrupted) -> Launch:
    """Train in the order and on the clock that the cluster model gives; see `Launcher`."""
    experiments = [fit_to_device(add_speeds(experiment)) for experiment in add_teacher_outputs(experiments)]
    pool_size = _count_pooled_runs(experiments)
    for first_run in range(0, len(experiments), pool_size):
        group = experiments[first_run : first_run + pool_size]
        if interrupted():
            for run in range(first_run, first_run + len(group)):
                yield News(run=run, outcome=SIGNALLED_EARLY.make_outcome())
        else:
            yield from _train_group(group, first_run, watch, interrupted)


def add_speeds(experiment: Experiment) -> Experiment:
    """Return an experiment with its workers' speeds on its cluster, if the lengths of its windows depend on them."""
    if not plan_of(experiment.budget.until):
        return experiment
    draws = Draws(cluster(experiment), workload(experiment))
    return experiment.with_budget(speeds=tuple(draws.speeds))


def _count_pooled_runs(experiments: Sequence[Experiment]) -> int:
    """Return how many of some runs can share the arrays and programs of one pool."""
    programs = {(family(run), run.budget.window, run.sizes.rows, run.spec.outages.causes) for run in experiments}
    if len(experiments) == 1 or len(programs) > 1:  # seeds may have other budgets, and so other schedules or batches
        return 1
    plans = [plan_engine([experiment]) for experiment in experiments]
    if any(plan.kind is EngineKind.CHAINED for plan in plans):  # a chain holds one run
        return 1
    if len({run.start and EngineState.read(run.start).kind for run in experiments}) > 1:  # each needs its own engine
        return 1
    return plans[0].group_size


def _train_group(experiments: Sequence[Experiment], first_run: int, watch: Watch, interrupted: Interrupted) -> Launch:
    """Train some runs in turns. Each goes on until it waits for the pool, which then computes for all of them."""
    watch.enter("compile")
    plan = plan_engine(experiments)
    replicas = [Replica(experiment, brief=True) for experiment in experiments]
    pool = None
    if plan.kind.is_vectorized:
        prepare = plan.kind is EngineKind.BATCHED
        pool = Pool(experiments, replicas, watch, plan.width, prepare=prepare, devices=plan.devices)
    trainings: dict[int, Training] = {}
    for place, replica in enumerate(replicas):
        trainings[first_run + place] = _start_training(replica, plan, pool, place, watch, interrupted)
    while trainings:
        for run, training in list(trainings.items()):
            outcome = yield from _train_until_waiting(training, run)
            if outcome is not None:
                yield News(run=run, outcome=_add_engine_details(outcome, pool))
                del trainings[run]
        if pool:
            pool.work()


def _start_training(
    replica: Replica, plan: EnginePlan, pool: Pool | None, place: int, watch: Watch, interrupted: Interrupted
) -> Training:
    """Return the training loop of a run, with its commit order and its engine; `place` is the run's in the pool."""
    experiment = replica.experiment
    order: Iterable[Update] = _schedule_rest(experiment)
    if experiment.participation.turnover.draws_clients:
        earlier_commits = EngineState.read(experiment.start).commits if experiment.start else [0] * experiment.workers
        order = DrawnClients(order, earlier_commits)
        experiment = experiment.with_clients(order.find_client)
    engine: Engine
    if pool is None:
        single = Single(experiment, replica)
        if isinstance(experiment.budget.until, Judged):  # only computing a window shows when it ends
            order = _schedule_rest(replica.experiment, single.windows.steps_of)
        engine = single
    elif plan.kind is EngineKind.CHAINED:
        engine = Chained(experiment, pool, place)
    else:
        engine = Batched(experiment, pool, place)
    return train(experiment, order, engine, replica, watch, interrupted)


def _schedule_rest(experiment: Experiment, steps_of: StepsOf | None = None) -> Iterator[Update]:
    """Return a run's commit order, from its checkpoint on if it has one."""
    load = workload(experiment)
    make_order = partial(schedule, cluster(experiment), load, steps_of)
    if experiment.start is None:
        return make_order()
    has_one_server = not (load.peering or load.regions)
    return skip_saved_updates(make_order(), experiment, experiment.start, make_order if has_one_server else None)


def _train_until_waiting(training: Training, run: int) -> Generator[News, None, Outcome | None]:
    """Yield a run's news until it waits for the pool; return its outcome if it ends instead."""
    try:
        while (news := next(training)) is not WAITING:
            yield news._replace(run=run)
    except StopIteration as end:
        return end.value
    return None


def _add_engine_details(outcome: Outcome, pool: Pool | None) -> Outcome:
    details = {**outcome.details, "vectorized": pool is not None}
    if threads := os.environ.get("PJRT_NPROC"):  # whose number changes the rounding
        details["threads"] = int(threads)
    if pool:
        details["worker_bytes_per_device"] = pool.device_bytes
    return outcome._replace(details=details)


def check(experiment: Experiment) -> list[str]:
    """Return warnings; raises ConfigError if the cluster or this machine cannot run the experiment."""
    spec = experiment.spec
    if spec.execution.cluster["step"]["accelerator"] == HERE:
        raise ConfigError(
            f"cluster.step.accelerator={HERE}: a timed step differs each time, and so would the run; set "
            f"cluster.step.seconds={step_seconds(experiment):.3g}, which it took just now"
        )
    if debugging.is_on(spec.recipe) and experiment.start and EngineState.read(experiment.start).kind.is_vectorized:
        raise ConfigError(
            f"resume={spec.limits.resumed}: its checkpoint is of a vectorized simulation, which cannot be "
            "debugged; unset JAX_DISABLE_JIT and JAX_DEBUG_NANS, or start a new run with debug=true"
        )
    schedule(cluster(experiment), workload(experiment))  # raises if the cluster does not suit the method
    if not gpus.are_left_to_others():  # who check their own devices when they get the run
        _require_memory(experiment)
    return devices.warnings(experiment) + step_time.assumptions(experiment)


def _require_memory(experiment: Experiment) -> None:
    """Raise ConfigError if this process lacks the devices or the memory for a run."""
    devices.claim(experiment.spec.execution.devices)
    if jax.default_backend() == "cpu":
        capacity.require(experiment, footprint.simulated(experiment, None, 0) - footprint.SIMULATOR)
    else:
        fit_to_device(experiment)


def fit_to_device(experiment: Experiment) -> Experiment:
    """Return `capacity.fit_to_device` of a run whose workers are all in this process."""
    if jax.default_backend() == "cpu":
        return experiment
    return capacity.fit_to_device(experiment, footprint.simulated_on_gpu(experiment, count_devices(experiment)))
