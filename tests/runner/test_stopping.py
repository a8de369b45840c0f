"""A job that is told to stop saves first, and continues when its command is repeated."""

import os
import signal
from contextlib import suppress

import psutil
import pytest

import distopt
from distopt.config import compose
from distopt.runner.run import run_together
from distopt.runs import results
from distopt.training.evaluation.evaluator import Evaluator
from scripts.tools.processes import Launched
from tests.runner.interruptions import After, assert_equal, last_checkpoint

pytestmark = [pytest.mark.slow, pytest.mark.vectorized]

BOOTH = ["model=booth", "dataset=none", "local=sgd", "local.learning_rate=0.001", "model.noise=1"]
RARELY = ["checkpoint.seconds=3600", "evaluate.points=1"]


@pytest.mark.parametrize("more", ["workers=8", "launcher.width=1", "optimizer=fedbuff", "optimizer=backup"])
def test_a_stop_takes_a_checkpoint_at_once_and_changes_no_bit(tmp_path, more):
    words = ["launcher=sim", *BOOTH, *RARELY, "stop.updates=200", "cluster=heterogeneous", f"output={tmp_path}", more]
    whole = distopt.run(words)
    (stopped,) = run_together([compose(words)], interrupt=After(43))
    assert stopped.status == "interrupted"
    assert 0 < last_checkpoint(stopped.folder) == stopped.commits["update"].max() < 40
    resumed = distopt.run(words)
    assert resumed.info["resumed"][0]["lost_updates"] == 0
    assert_equal(resumed, whole)


def test_model_and_checkpoint_are_saved_before_the_last_evaluation(tmp_path, monkeypatch):
    evaluate, seen = Evaluator.__call__, []

    def watched(self, *given, **named):
        seen.append(((tmp_path / "job" / "model.npz").exists(), last_checkpoint(tmp_path / "job") > 0))
        return evaluate(self, *given, **named)

    monkeypatch.setattr(Evaluator, "__call__", watched)
    config = compose(["launcher=sim", *BOOTH, *RARELY, "stop.updates=200", f"output={tmp_path}", "name=job"])
    run_together([config], interrupt=After(43))
    assert seen == [(False, False), (True, True)]


@pytest.mark.ray
@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGUSR1])
def test_a_signal_to_every_process_of_a_job_loses_nothing(tmp_path, number):
    words = [*BOOTH, "workers=2", "stop.seconds=8", "checkpoint.seconds=3600", "name=job", f"output={tmp_path}"]
    folder = tmp_path / "job"
    with Launched("run", *words, cwd=tmp_path) as job:
        job.wait_for((folder / "commits.arrow").is_file)
        for process in job.processes():  # as Slurm does
            with suppress(psutil.NoSuchProcess):
                process.send_signal(number)
        job.process.send_signal(number)  # as `timeout` does
        os.killpg(job.process.pid, number)
        assert job.end() == 130, job.output
        assert job.left_over() == []
    stopped = results.load(folder)
    assert stopped.info["reason"] == "stopped by a signal"
    assert (folder / "model.npz").is_file()
    assert last_checkpoint(folder) == stopped.commits["update"].max() == stopped.evals["update"].max()
    resumed = distopt.run(words)
    assert (resumed.status, resumed.info["resumed"][0]["lost_commits"]) == ("stopped", 0)
    assert resumed.evals["update"].is_unique
    assert resumed.evals["update"].tolist()[: len(stopped.evals)] == stopped.evals["update"].tolist()


def test_a_sweep_passes_a_signal_on_and_waits_for_its_processes(tmp_path):
    words = ["-m", "launcher=sim", *BOOTH, *RARELY, "steps=100000000", "optimizer=agn,adag", "processes=2"]
    with Launched("run", *words, cwd=tmp_path) as job:
        job.wait_for(lambda: len(list(tmp_path.glob("results/*/commits.arrow"))) == 2)
        job.process.send_signal(signal.SIGUSR1)
        assert job.end() == 130, job.output
        assert [last_checkpoint(file.parent) > 0 for file in tmp_path.glob("results/*/model.npz")] == [True, True]
    assert [*tmp_path.rglob(".lock"), *tmp_path.rglob(".*.claim")] == []
