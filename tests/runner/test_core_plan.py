"""How many processes and threads make simulated runs, and that the number of processes changes no bit."""

import math
import os

import jax
import numpy as np
import pytest
from rich.console import Console

import distopt
from distopt.config import combine, compose
from distopt.launchers.inprocess.cores import get_core_pool
from distopt.launchers.replay import use_threads_of
from distopt.runner import core_plan
from distopt.runner.attempts import Made
from distopt.runner.core_plan import CorePlan, SimilarRuns, estimate_demand, plan_cores
from distopt.runner.executor.interface import Executor
from distopt.runner.executor.local import Child
from distopt.runner.resources import Resources
from distopt.runner.sweep import Sweep, sweep
from distopt.runs.results import load_all
from distopt.runs.stops import Cause, Stop
from distopt.search.tune import tune

SHORT = "launcher=sim model=logistic workers=2 steps=10"  # a run of about 0.1 s
LONG = "launcher=sim model=logistic workers=2 steps=100000"
LARGE = "launcher=sim model.hidden=[1024,1024] workers=2 steps=1000"


@pytest.fixture
def machine(monkeypatch):
    """A command on four cores, with ample memory."""
    monkeypatch.setattr(core_plan, "cores", lambda: 4)
    monkeypatch.setattr("distopt.system.process.is_own", lambda: True)
    monkeypatch.setattr("distopt.system.files.memory.free", lambda: 2**36)
    monkeypatch.delenv("PJRT_NPROC", raising=False)
    return monkeypatch


def plan(words, runs, tasks=None, burst=1, asked=None):
    return plan_cores(Resources(asked), [SimilarRuns(compose(words.split()), runs)], tasks or runs, burst)


@pytest.mark.slow
@pytest.mark.usefixtures("machine")
@pytest.mark.parametrize(
    ("words", "runs", "tasks", "burst", "processes", "is_single_threaded"),
    [
        (SHORT, 30, 30, 1, 1, False),
        (SHORT, 130, 130, 1, 2, False),
        (SHORT, 1000, 1000, 1, 4, True),
        (SHORT, 1000, 3, 6, 3, False),
        (SHORT, 1000, 1, 60, 4, False),
        (LONG, 3, 3, 1, 3, False),
        (LONG, 4, 4, 1, 4, True),
        (LONG, 100, 1, 6, 4, False),
        (LARGE, 8, 8, 1, 4, False),
        ("launcher=sim model=logistic epochs=null stop.accuracy=0.9", 2, 2, 1, 2, False),
        (f"{LONG} debug=true", 8, 8, 1, 1, False),
        (f"{LONG} launcher.devices=2", 8, 8, 1, 1, False),
        (f"{LONG} dataset=npz dataset.file=missing.npz", 8, 8, 1, 1, False),
    ],
)
def test_the_default_and_that_a_given_number_changes_no_thread(
    words, runs, tasks, burst, processes, is_single_threaded
):
    for asked in (None, 1, 7):
        found = plan(words, runs, tasks, burst, asked)
        assert (found.processes, found.is_single_threaded) == (asked or processes, is_single_threaded)


@pytest.mark.slow
def test_processes_fit_in_memory(machine):
    each = estimate_demand(compose(LONG.split())).memory_bytes
    machine.setattr(core_plan.psutil.Process, "children", lambda self: [])
    for room, processes in ((0, 1), (3.5, 2), (100, 4)):
        machine.setattr("distopt.system.files.memory.free", lambda room=room: int(room * each))
        found = plan(LONG, 8)
        assert (found.processes, found.has_children) == (processes, processes > 1)


def test_the_threads_do_not_follow_the_free_memory_while_a_process_fits(machine):
    each = estimate_demand(compose(LONG.split())).memory_bytes
    machine.setattr(core_plan.psutil.Process, "children", lambda self: [])
    for room in (2, 3.5, 100):
        machine.setattr("distopt.system.files.memory.free", lambda room=room: int(room * each))
        assert plan(LONG, 8).is_single_threaded


@pytest.mark.slow
def test_the_memory_of_a_process_includes_the_activations():
    narrow, wide = (estimate_demand(compose([*LARGE.split(), f"batch_size={size}"])) for size in (32, 512))
    assert wide.memory_bytes - narrow.memory_bytes > 480 * 1024 * 4


def test_a_script_gets_no_process_unasked_and_keeps_its_threads(machine):
    machine.setattr("distopt.system.process.is_own", lambda: False)
    assert [plan(LONG, 8, asked=asked) for asked in (None, 3)] == [CorePlan(1), CorePlan(3)]


def test_the_users_number_of_threads_stands(machine):
    machine.setenv("PJRT_NPROC", "2")
    assert plan(LONG, 8).variables == {}


@pytest.mark.slow
def test_gpus_clusters_and_real_runs_are_not_planned(machine):
    assert plan("launcher=ray", 8) is None
    assert plan_cores(Resources(address="auto"), [SimilarRuns(compose(LONG.split()), 8)], 8) is None
    machine.setattr(core_plan, "list_gpus", lambda configs: ("jax", ["0"]))
    assert plan(LONG, 8) is None


@pytest.mark.parametrize(
    ("found", "fewest"),
    [(CorePlan(1), math.inf), (CorePlan(2), 13), (CorePlan(2, has_long_runs=True), 2), (CorePlan(1, True), 1)],
)
def test_which_runs_of_a_single_search_leave_the_driver(found, fewest):
    with Executor(Resources(), Console(quiet=True), core_plan=found) as executor:
        assert [executor.accepts(runs) for runs in range(1, 20)] == [runs >= fewest for runs in range(1, 20)]


@pytest.mark.slow
@pytest.mark.parametrize(("engine", "beside"), [("width=4", [8]), ("share_programs=true", [1] * 8)])
def test_runs_that_share_batches_stay_together_in_any_number_of_processes(tmp_path, monkeypatch, engine, beside):
    sizes = []

    def make(self, tasks):
        sizes.extend(map(len, tasks))
        return enumerate(Made([Stop(Cause.FAILURE, "not made")] * len(jobs)) for jobs in tasks)

    monkeypatch.setattr(Executor, "make", make)
    runs = combine([*SHORT.split(), f"launcher.{engine}", "seed=range(8)", f"output={tmp_path}"])
    Sweep(processes=4).run([(run.words[-1], run.config) for run in runs])
    assert sizes == beside


@pytest.fixture
def threaded_sums(machine, tmp_path):
    """Overrides of runs whose sums XLA divides among threads, where any work repays a process."""
    machine.setattr(core_plan, "REPAYING_S", 0.01)
    random = np.random.default_rng(0)
    np.savez(tmp_path / "rows.npz", train_x=random.random((200, 784), np.float32), train_y=np.arange(200) % 3)
    data = f"dataset=npz dataset.file={tmp_path}/rows.npz"
    return f"launcher=sim {data} workers=2 steps=6 optimizer.window=2 local.clip_norm=0.01".split()


def read_models(folder, threads=None):
    runs, _ = load_all([folder])
    assert {run.info.get("threads") for run in runs} == {threads}
    return {run.info["fingerprint"]: (run.folder / "model.npz").read_bytes() for run in runs}


@pytest.mark.slow
def test_a_sweep_has_the_same_bits_in_the_driver_and_in_other_processes(threaded_sums, tmp_path, monkeypatch):
    started, start = [], Child.__init__
    monkeypatch.setattr(Child, "__init__", lambda self, *given: started.append(given) or start(self, *given))
    for asked in (1, None):
        runs = combine([*threaded_sums, "optimizer=agn", "batch_size=16,32", f"output={tmp_path}/{asked}"])
        sweep([(run.words[-1], run.config) for run in runs], Resources(asked), Console(width=1000))
    alone = read_models(tmp_path / "1")
    assert len(alone) == len(started) == 2
    assert read_models(tmp_path / "None") == alone


@pytest.mark.slow
def test_a_tuning_has_the_same_bits_in_any_number_of_processes(threaded_sums, tmp_path, monkeypatch):
    monkeypatch.setattr(core_plan, "cores", lambda: 2)
    words = [*threaded_sums, "optimizer=agn", "searches=2", "trials=2", "seeds=1", "final_seeds=1", "target=0.3"]
    tune([*words, "processes=1", f"output={tmp_path}/alone"])
    tune([*words, f"output={tmp_path}/beside"])
    alone = read_models(tmp_path / "alone", threads=1)
    assert len(alone) >= 5
    assert read_models(tmp_path / "beside", threads=1) == alone


@pytest.mark.slow
def test_the_driver_says_what_its_processes_infer(machine, tmp_path, capsys):
    machine.setattr(Executor, "make", lambda self, tasks: iter(()))
    runs = combine([*SHORT.split(), "optimizer=sequential", "batch_size=1,2", f"output={tmp_path}"])
    ends = sweep([(run.words[-1], run.config) for run in runs], Resources(2), Console(width=1000))
    assert [end.folder for end in ends] == [None, None]
    assert capsys.readouterr().out.count("uses 1 of the 2 workers") == 1


@pytest.mark.slow
def test_a_replay_takes_the_threads_of_a_simulation(tmp_path, monkeypatch):
    jax.devices()  # so that the variable changes no thread of this process
    get_core_pool()
    monkeypatch.setenv("PJRT_NPROC", "3")
    run = distopt.run(SHORT, output=tmp_path)
    monkeypatch.setenv("PJRT_NPROC", "5")
    use_threads_of(run)
    assert os.environ["PJRT_NPROC"] == "3"
