"""Servers of regions and the one above them: in this process, with messages that take their time, and as actors."""

import asyncio
import random
from contextlib import ExitStack
from functools import wraps
from pathlib import Path
from typing import Any

import jax
import numpy as np
import pytest

import distopt
from distopt.config import compose, validate
from distopt.errors import ConfigError
from distopt.launchers.ray.modes.regions.region_server import RegionServer
from distopt.launchers.ray.transport.shared_memory import Wire
from distopt.records import Row
from distopt.runs import results
from distopt.training.building import build
from distopt.training.plan.cadence import Cadence
from distopt.training.plan.experiment import Experiment
from distopt.training.server.messages import Delivery
from distopt.training.server.regions import Regions
from distopt.training.server.trips import Trip
from distopt.training.server.update import compile_fold
from scripts.chaos.node import Node
from scripts.tools.processes import ACCESS, LIMIT_S, Cluster, Launched
from tests.launchers.ray.local import link_without_streams, make_controllers, read_report
from tests.launchers.ray.threads import command
from tests.launchers.records import assert_complete
from tests.marks import threads

pytestmark = pytest.mark.slow

TASK = ("launcher=ray", "model=booth", "dataset=none", "local=sgd", "workers=5", "steps=20", "optimizer.window=1")
TASK += ("budget=per_worker",)  # so that the steps of each worker are known
COMMITS = 20  # of each worker
RUN = ("launcher=ray", "workers=4", "epochs=12", "model=logistic", "optimizer.window=5", "optimizer.period=3")
RUN += ("budget=per_worker",)  # so that the steps of each worker are known


class Local:
    """An actor in this process: calls are on their way for a while."""

    def __init__(self, controller: Any) -> None:
        self.guest = controller
        self.call = self

    async def remote(self, method: str, *arguments: Any) -> Any:
        await asyncio.sleep(random.random() / 500)
        return await self.guest.dispatch(method, *arguments)


def message(worker: int, sequence: int) -> dict[str, np.ndarray]:
    return {"x": np.random.default_rng([worker, sequence]).normal(0, 0.1, 2).astype(np.float32)}


def delivery(worker: int, sequence: int) -> Delivery:
    return Delivery(worker, sequence, None, 1, 1, {"loss": 1.0}, 0.0, 0.0, 8, sequence == COMMITS)


async def trained(experiment: Experiment) -> tuple[list[Row], list[Row], Any]:
    """Let workers commit at random times; return the rows of commits and of events, and the final center."""
    above, *regions = map(Local, make_controllers(experiment))
    for each in (above, *regions):
        each.guest.backend.connect([above, *regions])
    for each in (above, *regions):
        each.guest.initialize({"x": np.zeros(2, np.float32)}, Cadence(10), None)
        each.guest.start_clock()

    wire = Wire(message(0, 1))

    async def work(worker: int) -> None:
        server = regions[experiment.method.optimizer.synchrony.group_of(worker, experiment.workers)].guest.backend
        for sequence in range(1, COMMITS + 1):
            ack = await server.exchange(delivery(worker, sequence), wire.pack(message(worker, sequence)))
            assert not ack.must_stop
            await asyncio.sleep(random.random() / 500)

    working = asyncio.gather(*map(work, range(experiment.workers)))
    while not working.done():  # as the driver does
        await above.guest.backend.read_regions()
        await asyncio.sleep(0.01)
    await working
    await above.guest.backend.settle()
    await above.guest.backend.read_regions()
    report = read_report(above.guest)
    assert report.stop is None
    await above.guest.backend.collect_remainders()
    above.guest.close()
    return report.commits, report.events, above.guest.fetch_center(-1)


def train_locally(experiment):
    with pytest.MonkeyPatch.context() as patch:
        link_without_streams(patch)
        return asyncio.run(asyncio.wait_for(trained(experiment), LIMIT_S))


def repeated(experiment: Experiment, rows: list[Row], events: list[Row]) -> Any:
    """Return the final center of the same order in one process."""
    above = experiment.method.optimizer.above
    assert above
    served = (
        experiment.method.optimizer,
        {"x": jax.numpy.zeros(2)},
        experiment.workers,
        compile_fold(experiment.method.optimizer),
    )
    regions = Regions(*served, compile_fold(above.rules))
    for each in sorted([*rows, *events], key=lambda row: (row["update"], "kind" in row)):
        if "kind" in each:
            regions.travel(Trip(each["kind"], each["owner"]))
        else:
            worker, sequence = each["worker"], each["sequence"]
            regions.deliver(delivery(worker, sequence)._replace(message=message(worker, sequence)))
    regions.finish()
    return regions.result


@pytest.mark.parametrize("optimizer", ["halos", "hierarchical"])
def test_the_order_of_all_servers_can_be_repeated_by_one_process(optimizer: str) -> None:
    experiment = build(validate(compose([*TASK, f"optimizer={optimizer}", "optimizer.period=3"])))
    rows, events, center = train_locally(experiment)
    assert len(rows) == experiment.workers * COMMITS
    assert {event["kind"] for event in events} == {"reached", "merged"}
    assert repeated(experiment, rows, events)["x"].tobytes() == center["x"].tobytes()


def test_a_reply_that_cannot_be_adopted_ends_the_run_that_waits_for_it(monkeypatch: pytest.MonkeyPatch) -> None:
    @wraps(RegionServer.merge_reply)
    def merge(*_: Any) -> None:
        raise MemoryError("no room for the reply")

    monkeypatch.setattr(RegionServer, "merge_reply", merge)
    experiment = build(validate(compose([*TASK, "optimizer=hierarchical", "optimizer.period=3"])))
    with pytest.raises(MemoryError, match="no room for the reply"):
        train_locally(experiment)


@pytest.mark.ray
@pytest.mark.parametrize("optimizer", ["halos", threads("hierarchical")])
@pytest.mark.shared_actors
def test_a_run_on_real_processes_is_repeated_bit_by_bit(optimizer: str, tmp_path: Path) -> None:
    run = distopt.run([*RUN, f"optimizer={optimizer}", f"output={tmp_path}"])
    assert run.status == "done"
    assert_complete(run.commits, workers=4)
    assert run.commits["steps"].sum() == run.info["local_steps"]
    assert len(run.info["placement"]["shards"]) == 2
    told = command("replay", str(run.folder), cwd=tmp_path)
    assert told.returncode == 0, told.stdout + told.stderr


@pytest.mark.ray
def test_each_server_is_on_the_node_of_its_region(tmp_path: Path) -> None:
    with ExitStack() as stack:
        address = stack.enter_context(Cluster(tmp_path))
        stack.enter_context(Node(tmp_path, address))
        joined = [f"launcher.address={address}", "launcher.placement=STRICT_SPREAD", "launcher.workers_per_actor=2"]
        settings = [*RUN, "optimizer=halos", *joined, "name=run"]
        launched = stack.enter_context(Launched("run", *settings, cwd=tmp_path, **ACCESS))
        assert launched.end() == 0, launched.output
    run = results.load(tmp_path / "results" / "run")
    assert run.info["placement"]["shards"] == run.info["placement"]["workers"]
    told = command("replay", str(run.folder), cwd=tmp_path)
    assert told.returncode == 0, told.stdout + told.stderr


@pytest.mark.parametrize(
    ("settings", "words"),
    [
        (["launcher.servers=2"], "each region has one server; set launcher.servers=1"),
        (["launcher.on_worker_loss=continue"], "set launcher.on_worker_loss=fail"),
    ],
)
def test_what_needs_a_single_server_is_refused_before_training(settings: list[str], words: str) -> None:
    with pytest.raises(ConfigError, match=words):
        distopt.run(["launcher=ray", "workers=4", "optimizer=halos", *settings])
