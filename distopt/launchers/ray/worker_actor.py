"""The worker actor: one or several workers as threads of one process, sharing device, data and compiled programs."""

import asyncio
import os
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import jax
import jax.numpy as jnp
import numpy as np

from distopt.datasets import Dataset
from distopt.launchers.ray.control.client import Client, Ended, PendingReply
from distopt.launchers.ray.control.membership import Place, Start
from distopt.launchers.ray.memory import count_device_bytes
from distopt.launchers.ray.team.members import DECISIONS, Membership, make_team
from distopt.launchers.ray.transport.channel import Endpoint
from distopt.rules import Params
from distopt.rules.windows import WhenFree
from distopt.runs.provenance import peak_memory
from distopt.system import process
from distopt.tasks.converted import Converted
from distopt.training import building
from distopt.training.checks import capacity
from distopt.training.evaluation.evaluator import Evaluator
from distopt.training.plan import module_device
from distopt.training.plan.flops import product_rate
from distopt.training.plan.shapes import shapes, traffic
from distopt.training.plan.weights import Weights
from distopt.training.server.messages import Delivery
from distopt.training.server.parts import join
from distopt.training.worker import devices
from distopt.training.worker.batches import Itinerary
from distopt.training.worker.worker import Flight, Position
from distopt.training.worker.worker_programs import Replica
from distopt.trees import fetched, tree_bytes

PACED = 5  # windows by which a worker's speed is measured


class WorkerGroup:
    """Hosts some of an experiment's workers as threads. JAX releases the interpreter lock while it computes."""

    def __init__(
        self,
        client: type[Client],
        config: Mapping[str, Any],
        data: Dataset | None,
        workers: list[int],
        server: Any,
        weights: Weights | None = None,
        converted: Converted | None = None,
        membership: Membership | None = None,
    ) -> None:
        self.team = make_team(membership or Membership())
        group = client.rendezvous(server, config, workers) if workers else None  # before JAX is used
        self._workers = workers
        self._positions: dict[int, Position] = {}  # of workers that wait; a variable would keep an old one alive
        self._failed = threading.Event()
        self._threads = ThreadPoolExecutor(max(1, len(workers)), thread_name_prefix="worker")
        self._preparing: asyncio.Future[None] | None = None
        self._training: asyncio.Future[list[Any]] | None = None
        self._evaluator: Evaluator | None = None
        # Whatever compiles has a thread, since that may take minutes, in which the actor must answer pings.
        builder = ThreadPoolExecutor(1, thread_name_prefix="builder")
        self._built = builder.submit(self._build, client, group, config, data, weights, converted)
        builder.shutdown(wait=False)

    def _build(self, client: type[Client], group: Any, config: Mapping[str, Any], *inputs: Any) -> None:
        self.team.join(config)
        devices.choose_default(config)
        experiment = building.build(config, *inputs)
        devices.claim(experiment, self.team.size)
        self._device_warnings = module_device.place(config, experiment.model)
        placement = self.team.open_devices(experiment, self._measure)
        if self._workers:
            capacity.require_on_device(experiment, count_device_bytes(experiment, len(self._workers)))
        (self._experiment,) = building.taught([experiment])
        self._rule = self._experiment.optimizer.worker
        self._replica = Replica(self._experiment, brief=True, devices=placement)
        self.client = client(self._experiment, self._replica, self._workers, group, self.team)
        self._traffic = traffic(shapes(self._experiment), self._experiment.optimizer.synchrony)
        if not self._workers:
            self._replica.release()

    async def prepare(self, servers: Sequence[Any], epoch: int = 0, incarnation: int = 0) -> None:
        """Connect to the servers, and compile every program, so that no window has to."""
        await asyncio.to_thread(self._prepare, servers, epoch, incarnation)
        started = threading.Barrier(len(self._workers))
        await self._each(lambda _: started.wait())  # beside workers that train, a thread takes long to start

    def _prepare(self, servers: Sequence[Any], epoch: int, incarnation: int) -> None:
        self._built.result()
        self._sender = (incarnation, epoch)
        self._replica.warm_up()
        self.client.connect(servers, incarnation, epoch)
        if not any(self._sender):  # else the server says where they start
            self._positions = {worker: self._replica.begin() for worker in self._workers}
        process.hand_back_memory()

    def initial(self) -> Params:
        """Return the initial center."""
        return jax.tree.map(np.asarray, self._replica.params)

    async def pace(self) -> dict[int, float]:
        """Return each hosted worker's seconds per local step, measured while all of them compute."""
        return dict(zip(self._workers, await self._each(self._step_s), strict=True))

    def _step_s(self, worker: int) -> float:
        """Take a window several times, adopt nothing, and return the median seconds of a step."""
        batches, seconds = Itinerary(self._experiment, worker).next(), []
        for _ in range(PACED):
            began = time.perf_counter()
            jax.block_until_ready(self._replica.fly(self._replica.begin(), batches))
            seconds.append(time.perf_counter() - began)
        return float(np.median(seconds)) / int(batches.steps)

    def attach(self, endpoints: Sequence[Endpoint], speeds: tuple[float, ...]) -> None:
        """Open the servers' slots, and set the workers' speeds."""
        self._experiment = self._experiment._replace(speeds=speeds)
        self.client.attach(endpoints if self.team.leads else ())

    async def train(self) -> None:
        """Run all hosted workers to the end of training; raises what the first failing one raised.

        A repeated call, made because the answer to the first one got lost, waits for the same end.
        """
        self._replica.release()
        self._training = self._training or asyncio.ensure_future(self._each(self._work))
        self._training.add_done_callback(lambda _: self._threads.shutdown(wait=False))  # after a failure some may wait
        await asyncio.shield(self._training)

    async def replace(self, servers: Sequence[Any], epoch: int, incarnation: int, speeds: tuple[float, ...]) -> None:
        """Prepare and train in place of a lost actor; messages travel by value, as slots can no longer be opened."""
        if self._preparing is None:
            self._preparing = asyncio.ensure_future(self.prepare(servers, epoch, incarnation))
        await asyncio.shield(self._preparing)
        if self._training is None:
            self.attach((), speeds)
        await self.train()

    def ping(self) -> tuple[str, int]:
        """Return node and process id; the answer shows that the actor is alive."""
        import ray

        return ray.get_runtime_context().get_node_id(), os.getpid()

    def device(self) -> tuple[str, list[str]]:
        """Return what the prepared workers compute on, such as `NVIDIA H100 80GB HBM3`, and warnings of that."""
        return module_device.describe_placed() or str(jax.local_devices()[0].device_kind), self._device_warnings

    async def _each(self, task: Callable[[int], Any]) -> list[Any]:
        """Call a function for every hosted worker, each in a thread of its own."""
        loop = asyncio.get_running_loop()
        return await asyncio.gather(*[loop.run_in_executor(self._threads, task, worker) for worker in self._workers])

    def _work(self, worker: int) -> None:
        """Run one worker: train from one start to the next, until there is none."""
        try:
            waited_s = 0.0
            start: Start | None = Start(0, Place(worker, 0, int(self._experiment.budget[worker])))
            if any(self._sender) or (worker and self._experiment.optimizer.synchrony.start_after):
                start, waited_s = self._go_on(worker, -1)
            while start is not None:
                self._positions[worker] = self._position(worker, start)
                start = start._replace(center=None, kept=None)
                sequence = self._train(worker, start, waited_s)
                start = None
                if self._experiment.config["launcher"]["on_worker_loss"] == "continue" and not self._failed.is_set():
                    start, waited_s = self._go_on(worker, sequence)
        except Ended as ended:
            self.team.end(ended)
        except BaseException:
            self._failed.set()
            raise

    def _position(self, worker: int, start: Start) -> Position:
        """Return the position from which a worker starts."""
        if start.center is None and start.kept is None:
            return self._positions.get(worker) or self._replica.begin()
        self._positions.pop(worker, None)
        kept = None if start.kept is None else self.client.kept.read(start.kept)
        if start.center is None:  # where it was before a window, taken again
            return self._replica.devices.own(jax.tree.map(jnp.array, kept))
        return self._replica.begin(start.center, kept)

    def _go_on(self, worker: int, sequence: int) -> tuple[Start | None, float]:
        """Ask the server where to continue, and return the answer and the seconds waited for it."""
        asked = time.perf_counter()
        start = self.client.go_on(worker, sequence) if self.team.leads else None
        return self.team.broadcast(DECISIONS, start), time.perf_counter() - asked

    def _train(self, worker: int, start: Start, waited_s: float) -> int:
        """Compute windows, exchange and adopt, until the budget is used up or one window taken over is done."""
        place, sequence, exchange_s, position = start.place, start.sequence, waited_s, self._positions.pop(worker)
        itinerary, rule = Itinerary(self._experiment, place.owner, place.first_step, sequence), self._rule
        last = place.steps <= 0
        while not (last or self._failed.is_set()):
            opened = self.client.open(worker, sequence + 1, position)
            began, late = time.perf_counter(), self.client.pending.pop(worker, None)
            flight = self._fly(worker, position, itinerary, place.steps if place.taken else 0, late)
            measured = {name: float(v) for name, v in flight.measured.items()}  # waits for the window
            computed = time.perf_counter()
            waited_s = late.waited_s if late else 0.0
            columns = fetched(self._replica.columns(flight))
            if self._experiment.optimizer.synchrony.overlap:
                columns["hidden_s"] = late.hidden_s if late else 0.0
            exchange_s += waited_s
            sequence += 1
            if rule.pull:
                flight = self.client.pull(worker, sequence, flight)
            flight = flight._replace(message=self.team.gather(flight.message))
            steps, last = itinerary.last, place.taken or itinerary.remaining <= 0
            samples = steps * self._experiment.batch_size if self._experiment.dataset else 0
            head = Delivery(
                worker, sequence, None, steps, samples, measured, computed - began - waited_s, exchange_s,
                self._traffic.sent(sequence), last, columns,
                incarnation=self._sender[0], epoch=self._sender[1], bytes_down=self._traffic.down(sequence),
            )  # fmt: skip
            position, stop = self.client.exchange(head, flight, opened)
            del flight  # the next window needs its memory
            last = last or stop
            exchange_s = time.perf_counter() - computed
        if not self._failed.is_set():
            self.client.finish(worker, sequence, position.params)
        self._positions[worker] = position
        return sequence

    def _fly(
        self, worker: int, position: Position, itinerary: Itinerary, steps: int, late: PendingReply | None
    ) -> Flight:
        """Compute a worker's next window, which may end before all its steps are taken."""
        batches = itinerary.next(steps)
        if late is not None:
            return self._replica.fly_on(position, batches, late)
        if not isinstance(self._rule.steps.until, WhenFree):
            flight = self._replica.fly(position, batches)
            if flight.ended is not None:
                itinerary.stop(int(flight.window.steps))
            return flight
        progress, batches = self._replica.depart(position), self._replica.devices.deal(batches)
        for steps in range(1, itinerary.last + 1):
            progress = self._replica.step(position, progress, batches._replace(steps=np.int32(steps)))
            jax.block_until_ready(progress.loss)
            if self.team.broadcast(DECISIONS, self.team.leads and self.client.free(worker)):
                break
        itinerary.stop(steps)
        return self._replica.arrive(position, progress, batches)

    async def evaluate(
        self, snapshot: tuple[dict[str, Any], Params], *parts: tuple[Any, Params]
    ) -> list[dict[str, Any]]:
        """Return the rows of one evaluation of a snapshot, or of the parts that several servers have of it.

        A thread computes them: that may take long, and the actor has to answer meanwhile that it is alive.
        """
        return await asyncio.get_running_loop().run_in_executor(None, self._evaluate, snapshot, *parts)

    def _evaluate(self, snapshot: tuple[dict[str, Any], Params], *parts: tuple[Any, Params]) -> list[dict[str, Any]]:
        self._built.result()
        head, center = snapshot
        if parts:
            center = join([center, *(part for _, part in parts)], shapes(self._experiment).params)
        return self.team.evaluate(head, center)

    def _measure(self, head: dict[str, Any], center: Params) -> list[dict[str, Any]]:
        self._built.result()
        self._evaluator = self._evaluator or Evaluator(self._experiment, self._replica.model_state)
        return self._evaluator(center, **head)

    def describe(self) -> dict[str, Any]:
        """Return where and on what this actor runs."""
        import ray

        return {
            "workers": self._workers,
            "node": ray.get_runtime_context().get_node_id(),
            "pid": os.getpid(),
            **devices.told(),
            "devices": self._experiment.devices // self.team.size,
            **self.team.describe([position[:2] for position in self._positions.values()]),
            "threads": int(os.environ.get("PJRT_NPROC", "0")),
            "product_flops_per_s": product_rate(self._experiment.precision),
            **self.client.describe(),
            "peak_memory_bytes": peak_memory(),
            "replica_bytes": tree_bytes(shapes(self._experiment).params),
        }
