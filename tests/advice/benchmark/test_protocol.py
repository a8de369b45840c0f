"""Which windows a search takes, and what it knows at its start. Outcomes of windows are given, so nothing trains."""

import pytest
from rich.console import Console

from distopt.advice.benchmark import conditions, protocol
from distopt.advice.benchmark.definition import read_benchmark
from distopt.advice.benchmark_analysis.searches import Attempt, Result, Searched
from distopt.advice.curves import LearningCurve
from distopt.advice.result import RETIMED
from distopt.advice.search import baseline
from distopt.advice.search.ladder import Rung
from distopt.advice.search.window_starts import select_searched
from distopt.analysis.goal import Score
from distopt.analysis.tuning.tuned import Trial
from distopt.schema.overrides import Overrides
from scripts.tools import folders
from tests.search.tuning.made_up import TIME

pytestmark = pytest.mark.slow


@pytest.fixture
def search(bowl, tmp_path, monkeypatch):
    """Return the arguments of each window's search, given the updates that windows need; the others are pruned."""

    def run(optimizer, updates, baselines=(), challengers=()):
        calls = []

        def climb(task, window, known, bounds, *_):
            calls.append((window, task, known, bounds))
            score = Score(1.0, "scored", updates=updates[window]) if window in updates else Score(1.0, "pruned")
            return Rung(window, (Trial(Overrides(), (score,)),), Overrides(), (score,) if window in updates else (), 0)

        monkeypatch.setattr(protocol.ladder, "climb", climb)
        monkeypatch.setattr(protocol, "_add_final_runs", lambda task, rung, console: rung)
        monkeypatch.setattr(protocol, "_collect_results", lambda *_: ([], 0))
        bowl.write_text(bowl.read_text().replace("[1, 8]", "[1, 4, 16, 64, 256]"))
        method, output = Overrides({"optimizer": optimizer}), Overrides({"output": str(tmp_path)})
        entry = protocol.enter_method(read_benchmark(bowl), "bowl", method, output, None, challengers)
        protocol.search_method(entry, 0, [make(entry.problem) for make in baselines], [], Console(quiet=True))
        return calls

    return run


@pytest.mark.parametrize(
    ("optimizer", "updates", "order"),
    [
        ("synchronous", {1: 600, 4: 150, 16: 120}, [16, 4, 1]),  # 16 saves too little over 4
        ("diloco", {1: 600, 4: 150, 16: 100, 64: 90}, [16, 4, 1, 64]),  # a saving of two noisy runs may be too low
        ("averaging", {16: 80, 64: 30, 256: 12}, [16, 4, 64, 256]),  # 4 gains nothing, so 1 will not
        ("averaging", {256: 12}, [16, 4, 1, 64, 256]),  # nobody is given up before a window has worked
        ("agn", {4: 400, 16: 380}, [4, 1, 16]),  # as many steps as workers
    ],
)
def test_windows_are_searched_while_they_may_gain(search, optimizer, updates, order):
    assert [window for window, *_ in search(optimizer, updates)] == order


def test_a_challenger_lends_its_inner_settings_to_the_nearest_windows(search):
    challenger = Attempt(8, 0, "scored", "optimizer.window=8 local.clip_norm=2", "sgd")
    calls = search("averaging", {256: 12}, challengers=[challenger, challenger])
    lent = {window: list(map(str, known.lent)) for window, _, known, _ in calls if known.lent}
    assert lent == {4: ["local.clip_norm=2"], 16: ["local.clip_norm=2"]}


def test_a_search_starts_from_one_worker_and_its_special_case(search):
    def one_worker(problem):
        result = Result(10, "", RETIMED, {}, [LearningCurve(1, [20, 40, 80], [9.0, 0.4, 0.3])])
        return Searched(
            "bowl",
            "one worker",
            0,
            problem,
            0,
            [Attempt(10, 1, "scored", "local.learning_rate=0.007", "sgd")],
            [result],
        )

    def averaging(problem):
        attempts = [Attempt(window, 1, "scored", f"local.learning_rate={1 / window}", "sgd") for window in (4, 16)]
        challenger = Attempt(16, 0, "scored", "local.learning_rate=0.5", "sgd")  # which no baseline could start from
        return Searched("bowl", "averaging", 0, problem, 0, [*attempts, challenger], [])

    (_, task, known, bounds), *_ = search("diloco", {16: 80}, [one_worker, averaging])
    assert known.lead.setting["local.learning_rate"] == "0.007"
    assert task.contender.config().stop.deadline == pytest.approx(2 * 40 * 10 * 0.01)
    assert [(relation.other, str(setting)) for relation, setting in known.simpler] == [
        ("averaging", "local.learning_rate=0.0625")
    ]
    searched = select_searched(task.contender, task.contender.space)
    assert {*searched} == {"local.learning_rate", "optimizer.learning_rate", "optimizer.momentum"}
    assert (task.settings.trials, bounds.ratio) == (4, 30)


def test_a_run_that_diverged_has_met_no_target(tmp_path):
    folder = folders.write(tmp_path / "run")
    sound, diverged = conditions.read_curves(
        TIME, [Score(1.0, end, folder=str(folder)) for end in ("scored", "failed")]
    )
    assert sound.find_crossing(0.01, "higher") == sound.x[0]
    assert diverged.find_crossing(0.01, "higher") == float("inf")


@pytest.mark.parametrize("is_searched", [False, True])
def test_the_file_says_whether_the_momentum_at_the_server_is_searched(bowl, tmp_path, is_searched):
    bowl.write_text(bowl.read_text().replace("local=sgd", "local=adam") + "server_momentum: true\n" * is_searched)
    method, output = Overrides({"optimizer": "synchronous"}), Overrides({"output": str(tmp_path)})
    entry = protocol.enter_method(read_benchmark(bowl), "bowl", method, output)
    assert ("local.b1" in select_searched(entry.contender, entry.contender.space)) == is_searched
    assert not entry.notes
    lead = Rung(1, (), Overrides({"local.b1": 0.1}), (), 0, inner="adam")
    (advised,) = entry.plan.ideal.values()
    assert baseline.build_contender(advised, lead, 10).config().local.b1 == 0.9
