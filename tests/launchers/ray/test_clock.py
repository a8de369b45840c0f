"""A real run's clock starts with its workers, and while it runs, no program is compiled."""

import asyncio
import threading
import traceback

import jax
import pytest

import distopt
from distopt.launchers.ray.control.journal import Journal
from distopt.launchers.ray.driver import Driver
from distopt.launchers.ray.modes import MODES
from distopt.records import Watch
from distopt.runs.stops import DONE
from tests.launchers.ray import threads
from tests.launchers.ray.thread_group import replace_group
from tests.launchers.ray.thread_nodes import spread_actors

pytestmark = [pytest.mark.slow, pytest.mark.threads]

TASK = "model=logistic workers=2 launcher.workers_per_actor=2 steps=24 local=sgd optimizer.window=4 evaluate.samples=8"
COMPILED = "/jax/core/compile/backend_compile_duration"
STREAMING = "optimizer=diloco fragments.count=2 fragments.overlap=2 compression=int8 evaluate.average=ema"
BY_MODE = {
    "server": STREAMING,
    "shards": "optimizer=diloco launcher.servers=2 fragments.overlap=2 compression=int8",
    "regions": "optimizer=halos optimizer.period=2",
    "allreduce": f"{STREAMING} launcher.exchange=allreduce",
    "gossip": "optimizer=sgp optimizer.overlap=1",
}


@pytest.fixture
def compilations(monkeypatch):
    """The callers of each compilation between the start of the servers' clock and the end of training."""
    found = []
    is_training = threading.Event()
    start_clock = Journal.start_clock
    enter = Watch.enter

    def note(event, seconds, **details):
        if event == COMPILED and is_training.is_set():
            callers = [frame.name for frame in traceback.extract_stack() if "/distopt/" in frame.filename]
            found.append((details.get("fun_name"), *callers[-3:]))

    monkeypatch.setattr(Journal, "start_clock", lambda *given: is_training.set() or start_clock(*given))
    monkeypatch.setattr(Watch, "enter", lambda watch, phase: is_training.clear() or enter(watch, phase))
    jax.clear_caches()
    jax.monitoring.register_event_duration_secs_listener(note)
    yield found
    jax.monitoring.unregister_event_duration_listener(note)


@pytest.mark.parametrize(
    "method",
    [
        "optimizer=diloco fragments.overlap=2 fragments.blend=0.5",
        "optimizer=diloco compression=int8 evaluate.average=ema",
        "optimizer=zealous",
        "optimizer=adag launcher.servers=2",
        "optimizer=sgp optimizer.overlap=1",
        "optimizer=adpsgd",
    ],
)
def test_nothing_compiles_on_the_clock(tmp_path, compilations, method):
    assert distopt.run(f"{TASK} {method} output={tmp_path}").status == "done"
    assert not compilations, "\n".join(map(str, compilations))


@pytest.mark.parametrize("method", ["optimizer=sgp optimizer.overlap=1", "optimizer=adpsgd"])
def test_gossip_across_nodes_compiles_nothing_on_the_clock(tmp_path, monkeypatch, compilations, method):
    spread_actors(monkeypatch, 0, 1)
    unequal = "workers=4 topology=complete steps=null epochs=3 dataset.partition=dirichlet budget=per_worker"
    assert distopt.run(f"{TASK} {unequal} {method} output={tmp_path}").status == "done"
    assert not compilations, "\n".join(map(str, compilations))


@pytest.mark.parametrize("mode", MODES)
def test_no_mode_compiles_for_evaluations_or_checkpoints(tmp_path, monkeypatch, compilations, mode):
    replace_group(monkeypatch, workers=2)
    spread_actors(monkeypatch, 0, 1)
    endless = "launcher.workers_per_actor=1 steps=null epochs=null stop.seconds=600 evaluate.every=2 checkpoint.every=1"
    download = Driver._download_checkpoint

    def stop_after_checkpoint(driver, *arguments):
        driver._mode.first_server.request_stop(DONE)
        return download(driver, *arguments)

    monkeypatch.setattr(Driver, "_download_checkpoint", stop_after_checkpoint)
    run = distopt.run(f"{TASK} {endless} {BY_MODE[mode]} output={tmp_path}")
    assert (run.status, run.info["mode"]) == ("done", mode)
    assert not compilations, "\n".join(map(str, compilations))


def test_the_clock_waits_until_distant_workers_are_told(tmp_path, monkeypatch):
    spread_actors(monkeypatch, 1)
    answer = threads.Actor._answer
    latency_s = 1.5

    async def answer_late(actor, arguments):
        is_delayed = actor.node != threads.NODE and arguments[0] in ("ActorApi.ping", "WorkerApi.train")
        await asyncio.sleep(is_delayed * latency_s)
        return await asyncio.sleep(is_delayed * latency_s, await answer(actor, arguments))

    monkeypatch.setattr(threads.Actor, "_answer", answer_late)
    run = distopt.run("model=booth dataset=none workers=1 optimizer=synchronous steps=1", output=tmp_path)
    assert run.summary["time_s"] < latency_s
