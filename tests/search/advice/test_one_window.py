"""The settings that the search of one window tries, on made-up times."""

import math

import pytest

from distopt.analysis.goal import Score
from distopt.analysis.tuning.tuned import Trial, ranked
from distopt.schema.overrides import Overrides
from distopt.search.advice.answer import collect_advice
from distopt.search.advice.measure import measure
from distopt.search.advice.one_window import Neighbour, Starts, propose_lent, propose_settings
from distopt.search.advice.plan import plan
from distopt.search.advice.question import ask
from distopt.search.benchmark import protocol
from distopt.search.benchmark.definition import read_benchmark
from distopt.search.tuning.contenders import build_contenders
from distopt.search.tuning.search import Task
from distopt.search.tuning.settings import Settings
from scripts.regret.searches import QUIET
from tests.search.tuning.made_up import TIME


def time_setting(setting):
    """The server's momentum gains most, the workers' some, and both together diverge."""
    inner, outer = float(setting.get("local.b1", 0.9)), float(setting.get("optimizer.momentum", 0))
    if inner + outer > 1.2:
        return Score(math.inf, "failed")
    return Score((1 + abs(math.log(float(setting["local.learning_rate"]) / 0.004))) * (3 - inner - 2 * outer), "scored")


def search_window(overrides, trials=8, neighbour=None, score_setting=time_setting):
    (method,) = build_contenders(Overrides.parse(overrides))
    task, made = Task(method, Settings(trials=trials), TIME), {}
    for setting, _ in propose_settings(task, Starts(4, neighbour, "adam", "0.002", ()), made):
        assert setting not in made
        made[setting] = Trial(setting, (score_setting(setting),))
    return made


def test_the_momentum_moves_from_the_workers_to_the_server():
    stuck = Overrides.parse("optimizer.learning_rate=1 optimizer.momentum=0.1 local.b1=0.9 local.learning_rate=0.002")
    trials = search_window("optimizer=diloco", neighbour=Neighbour([], stuck, has_reached=True))
    best = ranked(trials.values(), TIME)[0].setting
    assert (best["optimizer.momentum"], best["local.learning_rate"], best["optimizer.window"]) == ("0.9", "0.004", "4")
    assert float(best["local.b1"]) <= 0.3


@pytest.mark.parametrize("optimizer", ["synchronous", "averaging", "diloco", "agn", "adag", "scaffold", "sgp"])
def test_every_method_searches_the_inner_momentum_within_its_range_and_its_trials(optimizer):
    trials = search_window(f"optimizer={optimizer} local=adam", trials=6)
    momenta = {float(setting["local.b1"]) for setting in trials}
    assert len(momenta) > 1
    assert max(momenta) <= 0.95
    assert len(trials) <= 11 + 1 + 3, "beside a special case, and the second start with its learning rates"


@pytest.mark.parametrize("is_better", [False, True])
def test_the_first_window_keeps_the_better_start(is_better):
    def score_setting(setting):
        score = time_setting(setting.without("local.b1"))
        return score._replace(value=score.value * (0.5 if is_better else 2) ** ("local.b2" in setting))

    trials = search_window("optimizer=agn", trials=1, score_setting=score_setting)
    assert not any("local.b2" in setting for setting in trials), "a single trial stays one"
    trials = search_window("optimizer=agn", trials=4, score_setting=score_setting)
    assert ("local.b2" in list(trials)[-1], any("local.b2" in setting for setting in trials)) == (is_better, True)


def test_a_challengers_inner_settings_are_tried_whole_and_with_the_own_rate_and_momentum():
    (method,) = build_contenders(Overrides.parse("optimizer=agn local.max_norm=3"))
    own = Overrides.parse("optimizer.window=4 local.b1=0.9 local.learning_rate=0.001")
    lent = Overrides.parse("local.b1=0.5 local.b2=0.9 local.learning_rate=0.02 local.max_norm=6")
    trials = {own: Trial(own, (Score(1.0, "scored"),))}
    proposals = [setting for setting, _ in propose_lent(Task(method, Settings(), TIME), [lent], trials)]
    assert proposals == [own.merge(lent.without("local.max_norm")), own.merge({"local.b2": 0.9})]


def test_a_fixed_momentum_stays_and_each_inner_optimizer_gets_its_start():
    assert not any("local.b1" in setting for setting in search_window("optimizer=diloco local.b1=0.1"))
    assert [setting.get("local") for setting in search_window("optimizer=averaging", trials=1)] == [None, "sgd"]


@pytest.mark.parametrize(("winner", "best_rate"), [("adam", 0.004), ("sgd", 0.2)])
def test_an_inner_optimizer_wins_although_its_best_rate_lies_between_two_strides(winner, best_rate):
    def score_setting(setting):
        inner, rate = setting.get("local", "adam"), float(setting["local.learning_rate"])
        least, at = (1.0, best_rate) if inner == winner else (1.5, {"adam": 0.002, "sgd": 0.1}[inner])
        return Score(least + abs(math.log2(rate / at)), "scored")

    best = ranked(search_window("optimizer=sgp", score_setting=score_setting).values(), TIME)[0].setting
    assert (best.get("local", "adam"), float(best["local.learning_rate"])) == (winner, best_rate)


@pytest.mark.parametrize("is_searched", [False, True])
@pytest.mark.parametrize("optimizer", ["sequential", "diloco"])
def test_a_benchmark_says_whether_the_workers_momentum_is_searched(tmp_path, optimizer, is_searched):
    workloads = {"bowl": Overrides.parse("model=booth dataset=none steps=100 target=1")}
    benchmark = read_benchmark()._replace(workloads=workloads, worker_momentum=is_searched)
    entry = protocol.enter_method(benchmark, "bowl", Overrides({"optimizer": optimizer}), Overrides())
    assert ("local.b1" in entry.contender.space) == is_searched
    assert not entry.contender.second_start, "which the baselines lacked"
    assert benchmark.describe_protocol("bowl")["worker_momentum"] == is_searched


def test_advice_names_what_it_left_at_its_default(tmp_path):
    words = "model=booth dataset=none optimizer=agn optimizer.window=2 workers=2 steps=20 local.learning_rate=0.3"
    question = ask([*words.split(), "target=1000", "trials=1", "final_seeds=1", f"output={tmp_path}"])
    findings = collect_advice(measure(plan(question), QUIET)).record.findings
    assert [each.words.split()[0] for each in findings if each.kind == "unsearched"] == ["local.b1"]
