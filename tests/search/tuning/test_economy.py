"""What a tuning saves in its runs, and what it leaves to the user."""

from collections import OrderedDict

import jax
import pytest
from rich.console import Console

from distopt.analysis.goal import Goal
from distopt.config import compose
from distopt.runner.executor.shared import SharedExecutor
from distopt.runner.resources import Resources
from distopt.runs.results import load_all
from distopt.schema.overrides import Overrides
from distopt.search.tune import tune
from distopt.search.tuning.contenders import build_contenders
from distopt.search.tuning.economy import plan_economy
from distopt.training.plan import loading, program_cache
from tests.search.tuning.made_up import FINAL, TIME, score

SMALL = "launcher=sim optimizer=agn model=logistic workers=2 steps=10"


@pytest.mark.slow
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
    assert ("launcher.share_programs" in economy.of_all) == shares_programs
    assert ("evaluate.samples" in economy.of_all) == evaluates_few


@pytest.mark.slow
@pytest.mark.parametrize(
    ("overrides", "goal", "points"),
    [
        ("", FINAL, "4"),
        ("evaluate.min_points=6", FINAL, "6"),
        ("evaluate.points=40", FINAL, None),
        ("stop.accuracy=0.9", FINAL, None),
        ("", FINAL._replace(within=1.0), None),
        ("", TIME._replace(within=None), None),
    ],
)
def test_trials_skip_the_evaluations_that_no_score_uses(overrides, goal, points):
    (contender,) = build_contenders(Overrides.parse(f"{SMALL} {overrides}"))
    assert plan_economy(contender, goal).of_trials.get("evaluate.points") == points


@pytest.mark.slow
def test_final_runs_evaluate_all_points_of_few_samples_and_trials_are_logged(tmp_path):
    words = [*SMALL.split(), "trials=1", "seeds=1", "final_seeds=1", f"output={tmp_path}"]
    tune(words)
    configs = {run.config["held_out"]: run.config for run in load_all([tmp_path])[0]}
    assert {part: each["evaluate"]["samples"] for part, each in configs.items()} == {"validation": 500, "test": 500}
    assert {part: each["evaluate"]["points"] for part, each in configs.items()} == {"validation": 4, "test": 40}
    assert all(config["launcher"]["share_programs"] for config in configs.values())
    assert "agn, trial 1, defaults: local.b1=0.9 " in (log := (tmp_path / "trials.log").read_text())
    tune(words)
    assert (tmp_path / "trials.log").read_text() == log


@pytest.mark.slow
def test_a_tuning_compiles_one_training_program_for_each_method(tmp_path, monkeypatch):
    compiled, compile_program = [], jax.stages.Lowered.compile

    def note_name(lowered, *given, **options):
        compiled.append(lowered.as_text().split()[1])
        return compile_program(lowered, *given, **options)

    monkeypatch.setattr(jax.stages.Lowered, "compile", note_name)
    monkeypatch.setattr(program_cache, "_programs", OrderedDict())
    words = "launcher=sim model=booth dataset=none optimizer=averaging,diloco local=adam workers=2 steps=16"
    tune([*words.split(), "final_seeds=1", "local.learning_rate=0.1", f"output={tmp_path}"])
    log = (tmp_path / "trials.log").read_text()
    assert "local.clip_norm=0.5" in log
    assert "as averaging: optimizer.learning_rate=1 optimizer.momentum=0 " in log
    assert compiled.count("@jit_take_chain") == 2


@pytest.mark.slow
def test_workloads_share_an_executor_unless_they_need_other_processes():
    simulated, wider, real = ([compose(line.split())] for line in (SMALL, f"{SMALL} cluster=wan", "launcher=ray"))
    with SharedExecutor(Console(quiet=True)) as executors:
        first = executors.provide(Resources(2), simulated)
        assert executors.provide(Resources(2), wider) is first
        assert executors.provide(Resources(2), real).slots == 1
        assert first.stopped
        assert not executors.provide(Resources(2), simulated).stopped
        assert executors.provide(Resources(3), simulated).slots == 3


RIVALS = "launcher=sim optimizer=agn,downpour optimizer.window=1 model=logistic workers=2 steps=150 target=0.7"


@pytest.mark.slow
def test_only_whole_final_runs_evaluate_the_average_which_all_programs_keep(tmp_path, monkeypatch):
    reads, read = [], loading.load_dataset
    monkeypatch.setattr(loading, "load_dataset", lambda *given: reads.append(given) or read(*given))
    tune([*RIVALS.split(), "trials=1", "seeds=1", "final_seeds=1", f"output={tmp_path}"])
    runs, _ = load_all([tmp_path])
    assert {run.config["evaluate"]["average"] for run in runs} == {"polynomial"}
    parts = {(run.config["held_out"], "average_accuracy" in run.columns) for run in runs}
    assert parts == {("validation", False), ("test", True)}
    (pilot,) = (run for run in runs if run.config["evaluate"]["start"] is None)
    assert len(pilot.evals) == 2 * 5
    assert len(reads) == 1


@pytest.mark.slow
def test_long_runs_keep_an_average_only_in_the_end():
    (contender,) = build_contenders(Overrides.parse(SMALL))
    economy = plan_economy(contender, TIME, has_rivals=True)
    assert "evaluate.average" not in economy.of_all
    assert dict(economy.of_finals) == {"evaluate.average": "polynomial"}


@pytest.mark.slow
def test_a_relative_target_comes_from_whole_curves(tmp_path):
    tune([*SMALL.split(), "target=95%", "trials=1", "seeds=1", "final_seeds=1", f"output={tmp_path}"])
    untimed = [run.config["evaluate"] for run in load_all([tmp_path])[0] if run.config["evaluate"]["start"] is None]
    assert sorted(each["points"] for each in untimed) == [4, 40]  # the pilot, and the reference's trial


def test_more_seeds_are_evaluated_from_a_third_of_the_fastest_time():
    earlier = [score(60.0), score(30.0), score(float("inf"))]
    assert 10 / 1.07 < float(TIME.skip_evaluations(earlier)["evaluate.start"]) <= 10
    assert not TIME.skip_evaluations(earlier[2:])
    for goal in (FINAL, TIME._replace(lasting=True), TIME._replace(axis="bytes")):
        assert not goal.skip_evaluations(earlier)


@pytest.mark.slow
def test_skipped_evaluations_change_no_score(tmp_path, monkeypatch):
    def tune_and_count(output):
        result = tune([*RIVALS.split(), "trials=2", "seeds=1", f"output={output}"])
        searches = result.records[0].searches
        times = [(each.chosen, [run.value for run in each.reported]) for each in searches]
        runs, _ = load_all([output])
        stopped = [run for run in runs if run.config["stop"]["hold"]]
        halves = ([run for run in stopped if run.config["held_out"] == part] for part in ("validation", "test"))
        return times, [sum(len(run.evals) for run in half) for half in halves]

    monkeypatch.setattr("distopt.search.tuning.final_stage._plan_next_look", lambda *_: {"agn": 7})
    times, fewer = tune_and_count(tmp_path / "fewer")
    monkeypatch.setattr(Goal, "skip_evaluations", lambda *_: Overrides({}))
    same_times, more = tune_and_count(tmp_path / "more")
    assert times == same_times
    assert all(few < many for few, many in zip(fewer, more, strict=True))
