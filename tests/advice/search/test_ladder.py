"""The order in which advice searches windows and methods."""

import numpy as np
import pytest
from rich.console import Console

import distopt
from distopt.advice.search import ladder, measure
from distopt.advice.search.plan import plan
from distopt.advice.search.question import ask
from distopt.analysis.goal import Score
from distopt.runner.display import Terminal
from distopt.schema.overrides import Overrides
from distopt.search.tuning.search import Task
from distopt.search.tuning.settings import Settings
from distopt.training.plan import program_cache
from tests.search.tuning.formulas import FormulaScorer, build_contender
from tests.search.tuning.made_up import TIME, score

BOWL = ("model=booth", "dataset=none", "local=sgd", "target=0.5", "launcher.width=1")


def searched(folder, *words):
    planned = plan(ask([*BOWL, *words, f"output={folder}"]))
    with measure.executor_of(planned, Terminal()) as executor:
        return measure.search(planned, executor)[0]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("words", "order"),
    [
        ("workers=2", [2, 8, 32, 128]),
        ("workers=32", [32, 8, 2, 128]),
        ("workers=32 cluster.failures.mean_time_s=1", [32, 8, 2, 128]),
        ("workers=32 optimizer.window=5,10", [10, 5]),
    ],
)
def test_only_asynchronous_methods_begin_with_a_window_of_the_worker_count(words, order):
    planned = plan(ask([*BOWL, "steps=400", "optimizer=agn,averaging", *words.split()]))
    assert planned.windows == {"agn": order, "averaging": [32, 8, 2, 128] if 128 in order else order}


@pytest.mark.slow
def test_the_stable_window_prunes_the_unstable_ones(tmp_path):
    words = "optimizer=agn", "workers=8", "steps=90", "local.learning_rate=0.05", "target=2"
    short, stable = searched(tmp_path, *words)["agn"]
    assert (short.window, short.pruned, stable.window, len(stable.scores)) == (2, True, 8, 2)


@pytest.mark.slow
def test_only_a_trial_that_leads_holds_the_target():
    def time_setting(setting):
        return 10 + abs(np.log2(float(setting["local.learning_rate"]) / 0.4))

    scorer = FormulaScorer(lambda setting, _: score(time_setting(setting)))
    method = build_contender("optimizer=averaging local=sgd local.clip_norm=null cluster.step.seconds=0.01")
    task = Task(method, Settings(trials=4, seeds=1, sampler="coordinate"), TIME)
    rung = ladder.climb(task, 1, ladder.Known((), None, ()), ladder.Bounds(), Console(quiet=True), lambda *_: scorer)
    times = [time_setting(trial.setting) for trial in rung.trials]
    leads = [seconds <= best for seconds, best in zip(times, np.minimum.accumulate(times), strict=True)]
    assert [trial.scores[0].ending == "scored" for trial in rung.trials] == leads
    assert not all(leads)


@pytest.mark.slow
def test_a_method_is_no_slower_than_a_candidate_that_is_its_special_case(tmp_path):
    found = searched(tmp_path, "optimizer=fedbuff,agn", "workers=8", "optimizer.window=8", "steps=200", "trials=2")
    (general,), (special,) = found["fedbuff"], found["agn"]
    assert {*special.setting.to_args(), "optimizer.buffer=1", "optimizer.learning_rate=0.125"} <= {
        *general.trials[0].setting.to_args()
    }
    assert general.updates <= 1.1 * special.updates, "the two are evaluated at different times"


@pytest.mark.slow
def test_a_finalist_tries_the_choice_of_its_special_case(tmp_path):
    words = "optimizer=fedbuff,agn", "workers=2", "optimizer.window=8", "steps=200", "final_seeds=1", "compression=none"
    planned = plan(ask([*BOWL, *words, "trials=2", "fragments.overlap=0", f"output={tmp_path}"]))
    with measure.executor_of(planned, Terminal()) as executor:
        (rung,) = measure.search(planned, executor)[0]["agn"]
        lucky = rung._replace(setting=Overrides.parse(["optimizer.window=8", "local=adam", "local.learning_rate=1e-6"]))
        finals = measure.confirm(planned, {"fedbuff": [lucky], "agn": [rung]}, executor).finals
    reduction = "optimizer.buffer=1", "optimizer.exponent=0", "optimizer.learning_rate=0.125"
    assert {*finals["fedbuff"].chosen.to_args()} == {*finals["agn"].chosen.to_args(), *reduction}
    assert [run.ending for run in finals["fedbuff"].final] == ["scored"]


@pytest.mark.slow
def test_a_short_search_compiles_a_method_once_and_trains_as_a_plain_run(tmp_path, monkeypatch):
    problem = "model=booth dataset=none local=sgd local.learning_rate=0.01 workers=4 steps=120 optimizer=averaging"
    monkeypatch.setattr(program_cache, "KEPT", 1)
    compiled = []
    for window in (2, 40):
        overrides = f"{problem} launcher=sim optimizer.window={window} seed={window} output={tmp_path}"
        shared = distopt.run(f"{overrides} launcher.share_programs=true")
        chains = [program for (_, name), program in program_cache._programs.items() if name.startswith("chain")]
        compiled.append(chains[-1])
    assert compiled[0] is compiled[1]
    assert len(compiled[0].compiled) == 1
    monkeypatch.undo()
    plain = distopt.run(f"{overrides} launcher.width=1")
    assert shared.commits["loss"].tolist() == pytest.approx(plain.commits["loss"].tolist(), rel=1e-4)


@pytest.mark.slow
def test_a_range_is_searched_from_inside_although_its_special_case_leads(tmp_path):
    gamma = "optimizer.gamma=tag(log,interval(1e-5,1e-3))"
    words = "optimizer=agn,adag", "workers=2", "optimizer.window=2,8", "steps=200", "local.learning_rate=0.05", gamma
    for rung in searched(tmp_path, *words, "trials=3")["adag"]:
        tried = [float(trial.setting["optimizer.gamma"]) for trial in rung.trials]
        assert len([value for value in tried if value < 1e30]) >= 3
        assert max(tried) == 1e30


@pytest.mark.parametrize(("ratio", "saving"), [(np.inf, 4), (48, (16 + 48) / 16 / ((64 + 48) / 64))])
def test_a_longer_window_may_take_as_much_longer_as_the_slowest_network_repays(ratio, saving):
    shorter = ladder.Rung(16, (), Overrides(), (Score(10.0, "scored"),), 0)
    deadline = ladder._limits(64, [shorter], None, 0.01, ratio)["stop.deadline"]
    assert float(deadline) == pytest.approx(10 * saving / 1.2, rel=0.005)


@pytest.mark.slow
def test_a_declared_space_is_searched_unless_the_setting_is_fixed(tmp_path):
    words = "optimizer=diloco", "workers=2", "optimizer.window=8", "steps=80", "local.learning_rate=0.02", "trials=3"
    (rung,) = searched(tmp_path, *words, "optimizer.momentum=0.5")["diloco"]
    assert len({trial.setting["optimizer.learning_rate"] for trial in rung.trials}) >= 3
    assert not any("optimizer.momentum" in trial.setting for trial in rung.trials)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("updates", "expected"),
    [
        ({32: None, 8: None, 2: None}, 128),
        ({32: 10}, 8),
        ({32: 10, 8: None}, 128),
        ({32: 2, 8: None}, None),
        ({32: 10, 8: 12, 2: 50}, None),
        ({32: 10, 8: 14, 2: 50}, 128),
    ],
)
def test_the_next_window_is_one_that_may_gain(updates, expected):
    planned = plan(ask([*BOWL, "steps=400", "optimizer=averaging"]))
    scores = {window: (Score(1.0, "scored", updates=count),) if count else () for window, count in updates.items()}
    rungs = [ladder.Rung(window, (), Overrides(), scores[window], 0) for window in updates]
    method, order, timing = (part["averaging"] for part in (planned.ideal, planned.windows, planned.timings))
    assert ladder.choose_window(method, order, rungs, timing) == expected
