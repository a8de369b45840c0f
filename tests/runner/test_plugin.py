"""Sweeps through Hydra's joblib and submitit launchers, with their local executors."""

import signal
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext
from functools import partial
from types import SimpleNamespace

import psutil
import pytest
import submitit

import distopt
from distopt.cli import main
from distopt.config import combine
from distopt.errors import ConfigError
from distopt.runner import plugin
from distopt.runner.attempts import Made
from distopt.runs.results import load_all
from distopt.system import signals
from scripts.tools.processes import distopt as command

TASK = ["launcher=sim", "model=booth", "dataset=none", "local=sgd", "workers=2", "stop.updates=20"]


@pytest.mark.slow
@pytest.mark.parametrize("launcher", ["joblib hydra.launcher.n_jobs=2", "submitit_local"])
def test_a_sweep_makes_one_job_for_each_missing_run(tmp_path, launcher):
    words = ["run", "-m", *TASK, *f"hydra/launcher={launcher}".split(), "output=my runs"]
    first = command(*words, "optimizer=agn", cwd=tmp_path)
    assert first.returncode == 0, first.stdout + first.stderr
    second = command(*words, "optimizer=agn,adag,downpour", cwd=tmp_path)
    assert second.returncode == 0, second.stdout + second.stderr
    assert "launching 2 jobs" in second.stdout + second.stderr
    assert "3 runs: 1 finished before, 2 stopped" in second.stdout
    runs = {run.optimizer: run for run in load_all([tmp_path / "my runs"])[0]}
    here = distopt.run([*TASK, "optimizer=adag", f"output={tmp_path / 'here'}"])
    assert sorted(runs) == ["adag", "agn", "downpour"]
    assert runs["adag"].info["fingerprint"] == here.info["fingerprint"]
    assert runs["adag"].evals["loss"].tolist() == here.evals["loss"].tolist()


@pytest.mark.slow
def test_a_launcher_that_cannot_start_is_one_line(tmp_path):
    told = command("run", "-m", *TASK, "seed=0,1", "hydra/launcher=joblib", "hydra.launcher.n_jobs=0", cwd=tmp_path)
    assert told.returncode == 1
    assert "hydra/launcher: no job has a result" in told.stderr
    assert "Traceback" not in told.stderr


@pytest.mark.slow
def test_a_job_without_a_result_costs_only_its_own_run(tmp_path, monkeypatch, capsys):
    """The first job dies before its run, and the second one after it. Each runs only once it is awaited."""

    def submit(executor, launcher, *arguments):
        jobs = [submitit.Job(tmp_path, str(number)) for number in range(3)]
        for job, given in zip(jobs, zip(*arguments, strict=True), strict=True):
            job.call = partial(launcher, *given)
        return jobs

    def await_results(job):
        if job.job_id != "0":
            result = job.call()
        if job.job_id == "2":
            return [result]
        for path in tmp_path.glob(".sweeps/*/*.end.json"):
            path.unlink()
        raise submitit.core.utils.UncompletedJobError("killed")

    monkeypatch.setattr(submitit.AutoExecutor, "map_array", submit)
    monkeypatch.setattr(submitit.Job, "results", await_results)
    monkeypatch.setattr(submitit, "JobEnvironment", lambda: SimpleNamespace(job_id="0"))
    monkeypatch.setattr("hydra.core.utils.configure_log", lambda *_: None)
    monkeypatch.setattr(plugin.process, "set_up", lambda: None)
    assert main(["run", "-m", *TASK, "seed=0,1,2", "hydra/launcher=submitit_local", f"output={tmp_path}"]) == 1
    assert "3 runs: 1 failed, 2 stopped" in capsys.readouterr().out


@pytest.mark.slow
def test_a_tuning_does_not_ignore_a_launcher():
    with pytest.raises(ConfigError, match="hydra/launcher: only `distopt run -m` uses it"):
        combine(["seed=0,1", "hydra/launcher=joblib"])


@pytest.mark.slow
def test_a_preempted_job_is_requeued_and_resumes(tmp_path):
    words = [*TASK[:-1], "stop.updates=3000", "launcher.width=1", "checkpoint.every=100", "name=job"]
    with ThreadPoolExecutor(1) as pool:
        sweep = pool.submit(command, "run", "-m", *words, "hydra/launcher=submitit_local", cwd=tmp_path)
        while not (sweep.done() or any(tmp_path.glob("results/job/checkpoints/*.json"))):
            time.sleep(0.01)
        for each in psutil.process_iter(["cmdline"]):
            if "submitit.core._submit" in (line := each.info["cmdline"] or ()) and str(tmp_path) in line[-1]:
                each.send_signal(signal.SIGUSR2)
    assert sweep.result().returncode == 0, sweep.result().stderr
    run = distopt.load(tmp_path / "results" / "job")
    assert (run.summary["updates"], len(run.info["resumed"])) == (3000, 1)


@pytest.mark.parametrize(("number", "has_result"), [(signal.SIGTERM, False), (signal.SIGUSR1, True), (None, True)])
def test_a_terminated_job_leaves_the_launcher_no_result(monkeypatch, number, has_result):
    """With one, submitit would stop waiting for a job that Slurm has requeued."""

    def attempt(*_):
        with signals.Interrupt(listens=True) as interrupt:
            if number:
                signal.raise_signal(number)
            return Made([None], signalled=interrupt())

    monkeypatch.setattr(plugin, "_attempt", attempt)
    with nullcontext() if has_result else pytest.raises(SystemExit, match="143"):
        plugin._run("", "", {}, None)
