"""The services of the actors that have the model and the data: evaluators, and actors that host workers as threads.

Whatever compiles or computes runs in another thread. That may take minutes, in which the actor must answer pings.
"""

import asyncio
import os
import threading
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import NamedTuple

import jax
import numpy as np

from distopt.datasets.copies import localize_samples
from distopt.launchers.memory import count_device_bytes
from distopt.launchers.ray.control.client import Client, ClientParts
from distopt.launchers.ray.protocol import DeviceReport, EvaluatorApi, ServerApi, Snapshot, WorkerApi, WorkerSetup
from distopt.launchers.ray.remote import Location, Service, serves
from distopt.launchers.ray.team.members import Leader, make_team
from distopt.launchers.ray.transport.channel import Endpoint
from distopt.launchers.ray.transport.link import Actor, Link, start_thread
from distopt.launchers.ray.transport.probe import estimate_transfer_s
from distopt.launchers.ray.worker_loop import WorkerLoop
from distopt.records import Row
from distopt.rules import Params
from distopt.runs.provenance import peak_memory
from distopt.system import process
from distopt.system.files.scratch import NoRoom
from distopt.system.gpus import read_other_device
from distopt.training import building
from distopt.training.checks import capacity
from distopt.training.evaluation.evaluator import Evaluator
from distopt.training.plan.experiment import Experiment
from distopt.training.plan.passes import describe_passes
from distopt.training.plan.shapes import shapes
from distopt.training.server.parts import cut, divide, join
from distopt.training.worker import devices
from distopt.training.worker.worker_programs import Replica
from distopt.trees import tree_bytes


class LoadedModel(NamedTuple):
    """An experiment whose model is on this actor's devices."""

    experiment: Experiment
    replica: Replica
    device_warnings: list[str]


class EvaluatorService(Service):
    """Serves `EvaluatorApi`. It begins to load the model at once."""

    def __init__(self, setup: WorkerSetup) -> None:
        super().__init__(setup.spec.execution.faults.timeout_s)
        self._snapshot_servers: list[ServerApi] = []
        self._setup = setup
        self._team = make_team(setup.team)
        self._evaluator: Evaluator | None = None  # made for the first evaluation
        if isinstance(self._team, Leader):
            self.add_part(self._team.mailbox)
        self._loading = start_thread(self._load_model)

    def _load_model(self) -> LoadedModel:
        setup = self._setup
        self._team.join(setup.spec.execution.faults.timeout_s)
        devices.choose_default(setup.spec.execution.devices)
        dataset = localize_samples(setup.dataset.fetch())
        experiment = building.build(setup.spec.config, dataset, setup.weights.fetch(), setup.converted.fetch())
        devices.claim(experiment.spec.execution.devices, self._team.size)
        device_warnings = experiment.problem.model.backend.place(setup.spec.config)
        placement = self._team.open_devices(experiment, self._measure_center)
        if setup.workers:
            hosted = len(setup.workers)
            experiment = capacity.fit_to_device(experiment, count_device_bytes(experiment, hosted), hosted)
        (experiment,) = building.add_teacher_outputs([experiment])
        replica = Replica(experiment, brief=True, devices=placement)
        if not setup.workers:
            replica.release()
        return LoadedModel(experiment, replica, device_warnings)

    @serves(EvaluatorApi.evaluate)
    async def evaluate(self, servers: Sequence[Actor], index: int, evaluated: int, is_last: bool) -> list[Row]:
        """Fetch a snapshot, and return the rows of its evaluation."""
        self._snapshot_servers = self._snapshot_servers or [ServerApi(Link(server)) for server in servers]
        downloads = [server.fetch_snapshot.call_async(index, evaluated) for server in self._snapshot_servers]
        return await asyncio.to_thread(self._evaluate_snapshot, await asyncio.gather(*downloads), is_last)

    @serves(EvaluatorApi.estimate_download_s)
    async def estimate_download_s(self, server: Actor, size: int) -> float:
        """Probe the link from a server."""
        transfer = ServerApi(Link(server)).transfer_bytes
        await transfer.call_async(None, 0)  # connects
        return await asyncio.to_thread(estimate_transfer_s, partial(transfer, None), size)

    def _evaluate_snapshot(self, shards: Sequence[Snapshot], is_last: bool) -> list[Row]:
        experiment = self._loading.result().experiment
        head, center = shards[0]
        if len(shards) > 1:
            center = join([shard.center for shard in shards], shapes(experiment).params)
        return self._team.evaluate({**head, "is_last": is_last}, center)

    def _measure_center(self, head: Row, center: Params) -> list[Row]:
        model = self._loading.result()
        self._evaluator = self._evaluator or Evaluator(model.experiment, model.replica.model_state)
        return self._evaluator(center, **head)


class WorkerService(EvaluatorService):
    """Serves `WorkerApi`. Its workers share device, data and programs, which it begins to compile at once."""

    def __init__(self, setup: WorkerSetup, client_class: type[Client]) -> None:
        self._preparing = start_thread(lambda: client_class.prepare_process(setup))
        super().__init__(setup)
        self._compiling = start_thread(self._compile_programs)
        self._threads = ThreadPoolExecutor(len(setup.workers), thread_name_prefix="worker")
        self._training: asyncio.Future[list[None]] | None = None
        self._replacing: asyncio.Future[None] | None = None

    def _load_model(self) -> LoadedModel:
        self._preparing.result()  # before JAX is first used
        return super()._load_model()

    def _compile_programs(self) -> WorkerLoop:
        model = self._loading.result()
        began = time.monotonic()
        model.replica.warm_up()
        compile_s = time.monotonic() - began
        parts = ClientParts(self._setup, model.experiment, model.replica, self._team)
        make_client = self._preparing.result()
        loop = WorkerLoop(parts, make_client(parts), compile_s)
        self.add_part(loop.client)
        process.hand_back_memory()
        return loop

    @property
    def _loop(self) -> WorkerLoop:
        """The compiled workers; raises TimeoutError in a replacement that is still compiling."""
        return self._compiling.result(timeout=0)

    def locate(self) -> Location:
        """Return where this actor runs, with the stalls of its workers."""
        return super().locate()._replace(stalls=self._loop.list_stalls() if self._training else ())

    @serves(WorkerApi.compile)
    async def compile(self) -> DeviceReport:
        """Wait for the programs, and start the workers' threads: beside workers that train, that would take long."""
        await asyncio.shield(asyncio.wrap_future(self._compiling))
        all_started = threading.Barrier(len(self._setup.workers))
        await self._call_in_threads(lambda _: all_started.wait())
        kind = read_other_device() or str(jax.local_devices()[0].device_kind)
        return DeviceReport(kind, self._loading.result().device_warnings)

    @serves(WorkerApi.fetch_initial_center)
    def fetch_initial_center(self, rank: int, shards: int) -> Params:
        """Return the initial parameters, or a shard of them."""
        center = jax.tree.map(np.asarray, self._loading.result().replica.params)
        return center if shards == 1 else cut(center, divide(center, shards)[rank])

    @serves(WorkerApi.time_steps)
    async def time_steps(self) -> dict[int, float]:
        """Return each hosted worker's seconds per local step."""
        seconds = await self._call_in_threads(self._loop.time_step)
        return dict(zip(self._setup.workers, seconds, strict=True))

    @serves(WorkerApi.connect)
    def connect(self, endpoints: Sequence[Endpoint], speeds: tuple[float, ...]) -> None:
        """Open the servers' slots, and set the workers' speeds."""
        self._loop.set_speeds(speeds)
        if self._team.leads:
            self._loop.client.attach(endpoints)

    @serves(WorkerApi.probe_links)
    def probe_links(self) -> None:
        """Measure the links to servers on other nodes."""
        self._loop.client.probe_links()

    @serves(WorkerApi.train)
    async def train(self, delay_s: float = 0.0) -> None:
        """Run all hosted workers to the end of training. A repeated call waits for the same end."""
        await asyncio.sleep(delay_s)
        if self._training is None:
            self._loading.result().replica.release()
            self._training = asyncio.ensure_future(self._call_in_threads(self._loop.run_worker))
            self._training.add_done_callback(lambda _: self._threads.shutdown(wait=False))  # some may still wait
        await asyncio.shield(self._training)

    @serves(WorkerApi.train_as_replacement)
    async def train_as_replacement(self, endpoints: Sequence[Endpoint], speeds: tuple[float, ...]) -> None:
        """Go through all stages. A repeated call waits for the same end."""

        async def run_stages() -> None:
            await self.compile()
            await asyncio.to_thread(self.connect, endpoints, speeds)
            await self.train()

        self._replacing = self._replacing or asyncio.ensure_future(run_stages())
        await asyncio.shield(self._replacing)

    @serves(WorkerApi.keep_states)
    async def keep_states(self) -> str | None:
        """Let the workers keep their states; return the problem if there is no room for these."""
        try:
            await asyncio.to_thread(self._loop.client.keep_states)
        except NoRoom as error:
            return str(error)
        return None

    @serves(WorkerApi.stop_keeping_states)
    def stop_keeping_states(self) -> None:
        """Take back `keep_states`."""
        self._loop.client.stop_keeping_states()

    @serves(WorkerApi.measure_parameter_age)
    def measure_parameter_age(self) -> float | None:
        """Return the seconds since the latest exchange."""
        latest = self._loop.latest
        return time.perf_counter() - latest.adopted_at if latest else None

    @serves(WorkerApi.fetch_latest_parameters)
    def fetch_latest_parameters(self) -> Params:
        """Return the parameters after the latest exchange."""
        assert self._loop.latest, "the driver has asked for their age"
        return jax.tree.map(np.array, self._loop.latest.params)

    @serves(WorkerApi.upload_snapshots)
    async def upload_snapshots(self) -> None:
        """Give the server the snapshots that only this actor has."""
        await asyncio.to_thread(self._loop.client.upload_last_snapshots)

    async def _call_in_threads[Result](self, task: Callable[[int], Result]) -> list[Result]:
        """Call a function for every hosted worker, each in a thread of its own."""
        futures = [self._threads.submit(task, worker) for worker in self._setup.workers]
        return await asyncio.gather(*map(asyncio.wrap_future, futures))

    @serves(WorkerApi.describe)
    def describe(self) -> Row:
        """Return where and on what this actor runs."""
        experiment = self._loading.result(timeout=0).experiment
        location = self.locate()
        return {
            "workers": self._setup.workers,
            "node": location.node,
            "pid": location.pid,
            **devices.describe_device(),
            **describe_passes(experiment),
            "devices": experiment.sizes.devices // self._team.size,
            **self._team.describe([(state.params, state.local) for state in self._loop.idle_states.values()]),
            "threads": int(os.environ.get("PJRT_NPROC", "0")),
            **self._loop.client.describe(),
            "peak_memory_bytes": peak_memory(),
            "replica_bytes": tree_bytes(shapes(experiment).params),
        }
