"""Who is searched further before the verdict, from which setting, and for how long."""

import json
import math
from functools import cache

import pytest
from rich.console import Console

from distopt.analysis.tuning.tuned import Trial, Tuned
from distopt.cli import main
from distopt.schema.overrides import Overrides
from distopt.search.tuning import search as searching
from distopt.search.tuning.close_rivals import extend_close_rivals, search_further
from distopt.search.tuning.contenders import build_contenders
from distopt.search.tuning.scoring import Task
from distopt.search.tuning.settings import COORDINATE, Settings, read_settings
from tests.search.tuning.made_up import FINAL, TIME, score, search

LEADING = Overrides.parse("optimizer.window=2 local.b1=0.1 local.b2=0.98 local.clip_norm=0.5 local.learning_rate=0.1")


@cache
def build(overrides):
    (contender,) = build_contenders(Overrides.parse(f"launcher=sim optimizer={overrides}"))
    return contender


def extend(*workloads, after=None, goal=TIME, **settings):
    """Return the calls of each round. A workload has each method's value; `after` has that after its extension."""
    rounds = []

    def search_all(calls):
        rounds.append({tuned.label: lent for _, tuned, lent in calls})
        assert len(rounds[-1]) == len(calls)
        values = [(after or {}).get(tuned.label, tuned.final[0].value) for _, tuned, _ in calls]
        return [search(call[1].label, *[value] * 6, chosen=LEADING) for call, value in zip(calls, values, strict=True)]

    def enter(overrides, value):
        contender = build(overrides)
        return Task(contender, Settings(**settings), goal), search(contender.label, *[value] * 6, chosen=LEADING)

    contests = [[enter(*pair) for pair in workload.items()] for workload in workloads]
    return rounds, extend_close_rivals(contests, search_all, lambda _, explored: explored)


def test_only_rivals_within_a_factor_of_two_are_extended_and_only_once():
    rounds, _ = extend({"synchronous": 10, "diloco": 19.9, "agn": 20.1, "adag": 10.5, "sgp": math.inf})
    assert [list(calls) for calls in rounds] == [["diloco", "adag"]]


def test_an_overtaken_leader_gets_the_same_and_a_rival_of_the_new_one_does_not_get_more():
    rounds, (contest,) = extend({"synchronous": 10, "diloco": 15, "agn": 14}, after={"diloco": 8})
    assert [list(calls) for calls in rounds] == [["diloco", "agn"], ["synchronous"]]
    assert [tuned.final[0].value for _, tuned in contest] == [10, 8, 14]


def test_final_values_are_close_within_a_factor_of_two_too():
    rounds, _ = extend({"synchronous": 0.9, "diloco": 0.8, "agn": 0.4}, goal=FINAL)
    assert [list(calls) for calls in rounds] == [["diloco"]]


def test_a_shared_search_is_extended_for_all_its_workloads():
    workloads = {"synchronous": 10, "sequential": 15}, {"diloco": 2, "sequential": 15}
    rounds, contests = extend(*workloads, after={"sequential": 12})
    assert (len(rounds), [contest[1][1].final[0].value for contest in contests]) == (1, [12, 12])


def test_given_trials_are_a_limit():
    assert [read_settings(Overrides.parse(words))[0].extends_rivals for words in ("", "trials=30")] == [True, False]
    assert extend({"synchronous": 10, "diloco": 15}, extends_rivals=False)[0] == []


@pytest.mark.parametrize(
    ("rival", "lent"),
    [
        ("diloco", LEADING),
        ("diloco local.b2=0.9 local.b1=0.8,0.9", LEADING.without("local.b1", "local.b2")),
        ("sequential", LEADING.without("optimizer.window")),
        ("diloco local=sgd", {}),
    ],
)
def test_a_rival_borrows_what_its_space_and_the_user_allow(rival, lent):
    (calls,), _ = extend({"synchronous": 10, rival: 15})
    assert list(calls.values()) == [lent]


@pytest.mark.parametrize(("samples", "added"), [(1, 30), (100, 3)])
def test_an_extension_begins_at_the_leaders_inner_settings_and_ends_after_as_many_steps(monkeypatch, samples, added):
    class Scorer:
        log = note = count_trials = lambda *_: None

        def scores(self, asked, seeds, *_):
            return [tuple(score(5.0, samples=samples) for _ in seeds) for _ in asked]

    monkeypatch.setattr(searching, "Scorer", lambda *_: Scorer())
    own = Overrides.parse("optimizer.window=8 local.b1=0.9 local.learning_rate=0.01")
    found = search("agn", 9.0, trials=(Trial(own, (score(9.0, samples=300),)),))
    task = Task(build("agn"), Settings(seeds=1, sampler=COORDINATE), TIME)
    first, *new = (trial.setting for trial in search_further(task, found, LEADING, Console(quiet=True)).trials)
    assert (first, len(new)) == (own, added)
    assert new[0] == LEADING.merge(own.without("local.b1"))
    assert added < 4 or LEADING in new


def test_the_answer_gives_each_methods_trials_and_repeats_without_training(capsys, tmp_path, monkeypatch):
    monkeypatch.setattr(Settings.__new__, "__defaults__", (3, *Settings.__new__.__defaults__[1:]))
    words = "launcher=sim model=booth dataset=none local=sgd workers=2 epochs=null steps=40 launcher.width=1"
    words += " optimizer=synchronous,averaging optimizer.window=1,2 target=0.5 within=1 seeds=1 final_seeds=1"
    command = ["tune", *words.split(), "cluster=ethernet_10g", f"output={tmp_path}"]
    assert main(command) == 0
    screen, runs = " ".join(capsys.readouterr().out.split()), sorted(tmp_path.iterdir())
    (tuning,) = json.loads((tmp_path / "tuning.json").read_text())["tunings"]
    trials = [len(Tuned(*stored).trials) for stored in tuning["searches"]]
    assert main(command) == 0
    assert max(trials) > 4
    assert all(f" {count} trials for " in screen or f" {count} for " in screen for count in trials), screen
    assert sorted(tmp_path.iterdir()) == runs
