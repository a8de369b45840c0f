"""The settings that the search of one window tries, on made-up times."""

import math

import pytest

from distopt.advice.benchmark import protocol
from distopt.advice.benchmark.definition import read_benchmark
from distopt.advice.search.answer import collect_advice
from distopt.advice.search.measure import measure
from distopt.advice.search.plan import plan
from distopt.advice.search.question import ask
from distopt.advice.search.window_search import search_window as make_trials
from distopt.advice.search.window_starts import Neighbour, Starts, propose_lent
from distopt.analysis.goal import Score
from distopt.analysis.tuning.tuned import ranked
from distopt.schema.overrides import Overrides
from distopt.search.tuning.search import Task
from distopt.search.tuning.settings import Settings
from scripts.regret.searches import QUIET
from tests.search.tuning.formulas import build_contender, open_search
from tests.search.tuning.made_up import TIME, score

pytestmark = pytest.mark.slow


def time_setting(setting):
    """The server's momentum gains most, the workers' some, and both together diverge."""
    inner, outer = float(setting.get("local.b1", 0.9)), float(setting.get("optimizer.momentum", 0))
    if inner + outer > 1.2:
        return Score(math.inf, "failed")
    return Score((1 + abs(math.log(float(setting["local.learning_rate"]) / 0.004))) * (3 - inner - 2 * outer), "scored")


def search_window(overrides, trials=12, neighbour=None, score_setting=time_setting):
    search, _ = open_search(lambda setting, _: score_setting(setting), overrides=overrides, slack=1e9, seeds=1)
    task = Task(build_contender(overrides), Settings(trials=trials), TIME)
    make_trials(task, search, Starts(4, neighbour, "adam", "0.002"))
    return search.trials


@pytest.mark.parametrize("default", [0.7 / 30, 0.7 * 30])
def test_a_far_default_is_found_beside_the_trials_of_the_first_window(default):
    def score_setting(setting):
        distance = abs(math.log(float(setting["optimizer.learning_rate"]) / 0.7))
        return score(1 + distance if distance < 1 else math.inf, 0.9 if distance < 1 else 0.1)

    overrides = f"optimizer=diloco local=adam optimizer.learning_rate=tag(log,interval({default:g},{default * 1.01:g}))"
    best = ranked(search_window(overrides, score_setting=score_setting).values(), TIME)[0]
    assert best.scores[0].value < 1.4


def test_a_later_window_has_its_trials_and_begins_with_the_known_step_size():
    start = Overrides.parse("optimizer.learning_rate=1 optimizer.momentum=0.9 local.b1=0 local.learning_rate=0.002")
    trials = search_window("optimizer=diloco", 5, Neighbour([], start, "optimizer.learning_rate"))
    first, second, *_ = trials
    assert (first.without("optimizer.window"), second["optimizer.learning_rate"]) == (start, "2")
    assert len(trials) == 5 + 1, "with the special case"


def test_the_momentum_moves_from_the_workers_to_the_server():
    stuck = Overrides.parse("optimizer.learning_rate=1 optimizer.momentum=0.1 local.b1=0.9 local.learning_rate=0.002")
    trials = search_window("optimizer=diloco", neighbour=Neighbour([], stuck, "local.learning_rate"))
    best = ranked(trials.values(), TIME)[0].setting
    assert (best["local.learning_rate"], best["optimizer.window"]) == ("0.004", "4")
    assert float(best["optimizer.momentum"]) > 0.8
    assert float(best["local.b1"]) <= 0.3


@pytest.mark.parametrize("optimizer", ["synchronous", "averaging", "diloco", "agn", "adag", "scaffold", "sgp"])
def test_every_method_searches_the_inner_momentum_within_its_trials(optimizer):
    trials = search_window(f"optimizer={optimizer} local=adam", trials=6)
    momenta = {float(setting["local.b1"]) for setting in trials}
    assert len(momenta) > 1
    assert len(trials) <= 6 + 1 + 4 * 5, "beside a special case, and the brackets"


@pytest.mark.parametrize("is_better", [False, True])
def test_the_first_window_keeps_the_better_start(is_better):
    def score_setting(setting):
        score = time_setting(setting.without("local.b1"))
        return score._replace(value=score.value * (0.5 if is_better else 2) ** ("local.b2" in setting))

    trials = search_window("optimizer=agn", trials=1, score_setting=score_setting)
    assert not any("local.b2" in setting for setting in trials), "a single trial stays one"
    trials = search_window("optimizer=agn", trials=4, score_setting=score_setting)
    assert "local.b2" in list(trials)[1]
    assert ("local.b2" in ranked(trials.values(), TIME)[0].setting) == is_better


def test_a_challengers_inner_settings_are_tried_whole_and_with_the_own_rate_and_momentum():
    method = build_contender("optimizer=agn local.max_norm=3")
    own = Overrides.parse("optimizer.window=4 local.b1=0.9 local.learning_rate=0.001")
    lent = Overrides.parse("local.b1=0.5 local.b2=0.9 local.learning_rate=0.02 local.max_norm=6")
    search, _ = open_search(lambda *_: score(1.0))
    search.attempt([own], "own")
    proposals = [setting for setting, _ in propose_lent(method, [lent], search)]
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
    assert [each.words.split()[0] for each in findings if "stayed at the default" in each.words] == ["local.b1"]
