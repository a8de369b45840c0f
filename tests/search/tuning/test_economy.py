"""What a tuning saves in its runs, and what it leaves to the user."""

from collections import OrderedDict

import jax
import pytest
from rich.console import Console

from distopt.config import compose
from distopt.runner.executor.shared import SharedExecutor
from distopt.runner.resources import Resources
from distopt.runs.results import load_all
from distopt.schema.overrides import Overrides
from distopt.search.tune import tune
from distopt.search.tuning.contenders import build_contenders
from distopt.search.tuning.economy import Economy, plan_economy
from distopt.training.plan import program_cache
from tests.search.tuning.made_up import FINAL, TIME

SMALL = "launcher=sim optimizer=agn model=logistic workers=2 steps=10"


@pytest.mark.parametrize(
    ("overrides", "goal", "shares_programs", "evaluates_few"),
    [
        ("", FINAL, True, True),
        ("", TIME, False, True),  # whose 100 seconds replace the few steps
        ("", FINAL._replace(split="train"), True, False),
        ("launcher.share_programs=false evaluate.samples=10000", FINAL, False, False),
        ("launcher.width=4", FINAL, False, True),
        ("launcher=ray", FINAL, False, True),
    ],
)
def test_savings(overrides, goal, shares_programs, evaluates_few):
    (contender,) = build_contenders(Overrides.parse(f"{SMALL} {overrides}"))
    economy = plan_economy(contender, goal)
    assert (bool(economy.engine), bool(economy.of_trials)) == (shares_programs, evaluates_few)


def test_final_runs_evaluate_all_samples_and_trials_are_logged(tmp_path):
    words = [*SMALL.split(), "trials=1", "seeds=1", "final_seeds=1", f"output={tmp_path}"]
    tune(words)
    configs = {run.config["held_out"]: run.config for run in load_all([tmp_path])[0]}
    assert {part: each["evaluate"]["samples"] for part, each in configs.items()} == {"validation": 500, "test": 10000}
    assert all(config["launcher"]["share_programs"] for config in configs.values())
    assert "agn, trial 1, defaults: optimizer.window=10 " in (log := (tmp_path / "trials.log").read_text())
    tune(words)
    assert (tmp_path / "trials.log").read_text() == log


def test_a_tuning_compiles_one_training_program_for_each_method(tmp_path, monkeypatch):
    compiled, compile_program = [], jax.stages.Lowered.compile

    def note_name(lowered, *given, **options):
        compiled.append(lowered.as_text().split()[1])
        return compile_program(lowered, *given, **options)

    monkeypatch.setattr(jax.stages.Lowered, "compile", note_name)
    monkeypatch.setattr(program_cache, "_programs", OrderedDict())
    words = "launcher=sim model=booth dataset=none optimizer=averaging,diloco local=adam workers=2 steps=16"
    tune([*words.split(), "trials=2", "seeds=1", "final_seeds=1", f"output={tmp_path}"])
    log = (tmp_path / "trials.log").read_text()
    assert "local.clip_norm=0.5" in log
    assert "as averaging: optimizer.learning_rate=1 optimizer.momentum=0 " in log
    assert compiled.count("@jit_take_chain") == 2


def test_workloads_share_an_executor_unless_they_need_other_processes():
    simulated, wider, real = ([compose(line.split())] for line in (SMALL, f"{SMALL} cluster=wan", "launcher=ray"))
    with SharedExecutor(Console(quiet=True)) as executors:
        first = executors.provide(Resources(2), simulated)
        assert executors.provide(Resources(2), wider) is first
        assert executors.provide(Resources(2), real).slots == 1
        assert first.stopped
        assert not executors.provide(Resources(2), simulated).stopped
        assert executors.provide(Resources(3), simulated).slots == 3


def test_trials_and_final_runs_that_share_programs_evaluate_the_same_models():
    average, engine = Overrides({"evaluate.average": "polynomial"}), Overrides({"launcher.share_programs": True})
    assert Economy(engine).add_average(average) == Economy(engine.merge(average))
    assert Economy().add_average(average) == Economy(of_finals=average)
