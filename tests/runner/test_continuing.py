"""The law of stops: after a stop signal or a kill, the same command ends with the result of an undisturbed one.

It repeats at most the training since the last checkpoint or stop. No command here sets anything about checkpoints.
"""

import signal
import time

import numpy as np
import pytest

import distopt
from distopt.config import compose
from distopt.launchers.ray.actors import ActorPool
from distopt.launchers.ray.worker_loop import WorkerLoop
from distopt.records import Watch
from distopt.runner.run import run_together
from distopt.runs import checkpoint_plan, checkpoints, recorder, results
from distopt.training.evaluation.stopping import StopPolicy
from tests.launchers.ray.replays import run_here
from tests.marks import threads

pytestmark = pytest.mark.vectorized

BOOTH = "model=booth dataset=none model.noise=1 workers=2 optimizer=averaging optimizer.window=2 local=adam"
SIM = f"{BOOTH} launcher=sim steps=120 evaluate.every=5"
RAY = f"{BOOTH} steps=120 evaluate.every=5"
SEARCH = "trials=1 seeds=2 final_seeds=2"
COMMANDS = {
    "run": f"run {SIM}",
    "named run": f"run {SIM} name=job",
    "sweep": f"run -m {SIM} seed=0,1,2 launcher.width=1",
    "vectorized sweep": f"run -m {SIM} seed=0,1,2 launcher.width=16",
    "chained sweep": f"run -m {SIM} seed=0,1,2 launcher.share_programs=true",
    "tuning": f"tune {SIM} {SEARCH}",
    "real run": f"run {RAY}",
    "real sweep": f"run -m {RAY} seed=0,1",
    "real tuning": f"tune {RAY} launcher=ray {SEARCH}",
}
CASES = [threads(name) if name.startswith("real") else name for name in COMMANDS]


@pytest.fixture(autouse=True)
def without_idle_actors(monkeypatch):
    monkeypatch.setattr(ActorPool, "keep_for_next_run", lambda pool: None)  # threads cannot host a second run


class Killed(BaseException):
    """Ends a command as SIGKILL does: nothing completes a folder."""


def kill():
    raise Killed


def disturb(monkeypatch, strike, nth_run=1):
    """Strike once, when so many runs have made their twentieth update."""
    check, advanced = StopPolicy.check_update, []

    def strike_and_check(policy, update, *given):
        if update == 20:
            advanced.append(policy)
            if len(advanced) == nth_run:
                strike()
        return check(policy, update, *given)

    monkeypatch.setattr(StopPolicy, "check_update", strike_and_check)


def slow_down(monkeypatch):
    """Let real runs outlast the driver's looks at them."""
    compute = WorkerLoop._compute_window
    monkeypatch.setattr(WorkerLoop, "_compute_window", lambda *given: time.sleep(0.03) or compute(*given))


def carry_out(name, folder):
    folder.mkdir(exist_ok=True)
    return run_here(COMMANDS[name].split(), folder)


def load_runs(folder):
    return [results.load(path.parent) for path in sorted(folder.rglob("run.json"))]


def read_results(folder):
    """Return the model and the evaluations of each finished run, by its fingerprint."""
    found = {}
    for run in load_runs(folder):
        if not recorder.unfinished(run.folder):
            assert run.info["fingerprint"] not in found, "it was made twice"
            assert not (run.folder / checkpoints.FOLDER).exists()
            losses = run.evals.query("update % 5 == 0").drop_duplicates("update")["loss"].tolist()
            found[run.info["fingerprint"]] = (run.folder / "model.npz").read_bytes(), losses
    assert found
    return found


@pytest.mark.slow
@pytest.mark.parametrize("name", CASES)
def test_after_a_stop_signal_the_same_command_repeats_nothing(name, tmp_path, monkeypatch):
    number = [signal.SIGTERM, signal.SIGINT, signal.SIGUSR1][list(COMMANDS).index(name) % 3]
    with monkeypatch.context() as patch:
        slow_down(patch)
        disturb(patch, lambda: signal.raise_signal(number), 1 if name.endswith("run") else 2)
        assert carry_out(name, tmp_path / "stopped").returncode == 130
    cut = [run for run in load_runs(tmp_path / "stopped") if run.status == "interrupted" and len(run.commits)]
    assert cut
    ended = carry_out(name, tmp_path / "stopped")
    assert ended.returncode == 0, ended.stderr
    for run in cut:
        (entry,) = results.load(run.folder).info["resumed"]
        assert (entry["update"], entry["lost_commits"]) == (run.commits["update"].max(), 0)
    carry_out(name, tmp_path / "whole")
    assert read_results(tmp_path / "stopped") == read_results(tmp_path / "whole")


@pytest.mark.slow
@pytest.mark.parametrize("name", CASES)
def test_after_a_kill_the_same_command_goes_on_from_the_last_checkpoints(name, tmp_path, monkeypatch):
    def be_due(due, update, stopping=False):
        return update >= 5 and not due._update

    with monkeypatch.context() as patch:
        slow_down(patch)
        patch.setattr(checkpoint_plan.Due, "__call__", be_due)
        write = recorder.Recorder.write_checkpoint
        written = []

        def write_and_kill(*given, **options):
            write(*given, **options)
            written.append(given[0].folder)
            if len(written) == (1 if name.endswith("run") else 2):
                kill()

        patch.setattr(recorder.Recorder, "write_checkpoint", write_and_kill)
        with pytest.raises(Killed):
            carry_out(name, tmp_path / "killed")
    cut = [folder for folder in written if recorder.unfinished(folder)]
    ended = carry_out(name, tmp_path / "killed")
    assert ended.returncode == 0, ended.stderr
    assert all(results.load(folder).info["resumed"][0]["update"] >= 5 for folder in cut)
    carry_out(name, tmp_path / "whole")
    assert read_results(tmp_path / "killed") == read_results(tmp_path / "whole")


@pytest.mark.slow
def test_a_tuning_stops_for_a_signal_that_comes_when_its_runs_have_just_finished(tmp_path, monkeypatch):
    finish, finished = recorder.Recorder.finish, []

    def finish_and_signal(*given, **options):
        finished.append(finish(*given, **options))
        if len(finished) == 2:
            signal.raise_signal(signal.SIGTERM)
        return finished[-1]

    monkeypatch.setattr(recorder.Recorder, "finish", finish_and_signal)
    assert carry_out("tuning", tmp_path).returncode == 130
    assert [run.status for run in finished] == ["done", "done"]


@pytest.mark.slow
def test_a_run_of_a_group_is_complete_before_the_next_one_ends(tmp_path, monkeypatch):
    disturb(monkeypatch, kill, 3)
    with pytest.raises(Killed):
        carry_out("chained sweep", tmp_path)
    runs = load_runs(tmp_path)
    assert [run.info["trained_together"] for run in runs] == [3, 3, 3]
    assert sorted(run.info["seed"] for run in runs if not recorder.unfinished(run.folder)) == [0, 1]


@pytest.mark.slow
def test_a_named_run_that_was_killed_before_any_checkpoint_starts_again(tmp_path, monkeypatch):
    disturb(monkeypatch, kill)
    with pytest.raises(Killed):
        carry_out("named run", tmp_path)
    assert carry_out("named run", tmp_path).returncode == 0


def test_the_default_takes_a_checkpoint_every_tenth_minute(monkeypatch):
    now = [0.0]
    monkeypatch.setattr(checkpoint_plan.time, "monotonic", lambda: now[0])
    due = checkpoint_plan.Due(checkpoint_plan.plan_checkpoints(compose([])))
    now[0] = 599
    assert not due(1)
    now[0] = 600
    assert due(1)


@pytest.mark.slow
@pytest.mark.parametrize(("first", "second"), [("checkpoint.seconds=600", ""), ("", "checkpoint.seconds=600")])
def test_checkpoints_that_either_command_asks_for_are_kept(first, second, tmp_path, monkeypatch):
    disturb(monkeypatch, lambda: signal.raise_signal(signal.SIGTERM))
    run_here(f"run {SIM} {first}".split(), tmp_path)
    monkeypatch.undo()
    run_here(f"run {SIM} {second}".split(), tmp_path)
    (run,) = load_runs(tmp_path)
    assert run.status == "done"
    assert checkpoints.exists(run.folder)


@pytest.mark.slow
def test_null_switches_checkpoints_off(tmp_path, monkeypatch):
    disturb(monkeypatch, lambda: signal.raise_signal(signal.SIGTERM))
    assert run_here(f"run {SIM} checkpoint.seconds=null".split(), tmp_path).returncode == 130
    assert not checkpoints.exists(load_runs(tmp_path)[0].folder)


@pytest.mark.slow
def test_a_checkpoint_that_would_take_the_room_of_the_results_is_skipped(tmp_path, monkeypatch):
    monkeypatch.setattr(checkpoint_plan, "AUTO_SECONDS", 1e-9)
    monkeypatch.setattr(recorder, "count_free_bytes", lambda folder: recorder.RESERVED)
    monkeypatch.setattr(checkpoints, "write", lambda *given: pytest.fail("it is written"))
    run = distopt.run([*SIM.split(), f"output={tmp_path}"])
    assert run.status == "done"
    assert sum("checkpoint is skipped" in warning for warning in run.info["warnings"]) == 1


@pytest.mark.slow
def test_the_seconds_of_runs_that_trained_together_add_up_to_those_of_the_command(tmp_path):
    watch = Watch()
    configs = [
        compose([*SIM.split(), "launcher.share_programs=true", f"seed={seed}", f"output={tmp_path}"])
        for seed in range(3)
    ]
    runs = run_together(configs, watch=watch)
    assert np.isclose(sum(run.info["startup_s"] for run in runs), watch.seconds["startup"])
    assert np.isclose(sum(run.info["train_s"] for run in runs), watch.seconds["train"])
