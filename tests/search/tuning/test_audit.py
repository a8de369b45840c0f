"""Each finding of the audit, and which of them undermine a winner."""

import math
from collections import defaultdict

import numpy as np
import pytest

from distopt.analysis.tuning.audit import Finding, audit_trials, compare_trials
from distopt.analysis.tuning.tuned import Trial
from distopt.datasets.dataset import Dataset
from distopt.records import LOSS
from distopt.schema.overrides import Overrides
from distopt.search.tuning.trivial import baseline, trivial
from tests.search.tuning.made_up import FINAL, TIME, WORDS, score, search, searches, verdict

INF = math.inf
MISSED, PRUNED = (
    Trial(Overrides.parse(["a=1"]), (score(INF),)),
    Trial(Overrides.parse(["a=2"]), (score(INF, ending="pruned"),)),
)
GOOD = Trial(WORDS, (score(10.0),))


@pytest.mark.parametrize(
    ("found", "goal", "kinds"),
    [
        (searches("a", 10, 11, 12), TIME, []),
        (searches("a", 10, 11, 20), TIME, ["repeats"]),
        (searches("a", 10, 11, INF), TIME, ["repeats"]),
        ([search("a", 0.9, 0.91), search("a", 0.6, 0.61, number=1)], FINAL, ["repeats"]),
        ([search("a", 0.9, 0.8), search("a", 0.7, 0.85, number=1)], FINAL, []),
        ([search("a", 10, edges=Overrides.parse(["optimizer.window=50"]))], TIME, ["edge"]),
        ([search("a", 10, trials=(GOOD, MISSED, MISSED))], TIME, ["failed"]),
        ([search("a", 10, trials=(GOOD, PRUNED, PRUNED))], TIME, []),
        ([search("a", 10, final=(score(10.0, rounds=3),))], TIME, ["rounds"]),
        ([search("a", 13, included={"b": WORDS}), search("b", 10)], TIME, ["special"]),
        ([search("a", 12, included={"b": WORDS}), search("b", 10)], TIME, []),
        ([search("a", 13, included={"b": Overrides.parse(["other=1"])}), search("b", 10)], TIME, []),
        ([search("a", 10)], TIME._replace(trivial=(0.85, "the class frequencies")), ["trivial"]),
        ([search("a", 10)], TIME._replace(target=0.05), ["trivial"]),
        ([search("a", 1)], TIME, ["trivial"]),
        ([search("a", INF)], TIME, ["unreached", "failed"]),
        ([search("a", 10)], TIME._replace(equal=False), ["unequal"]),
        ([search("a", 10, 4, 4)], TIME, []),
    ],
)
def test_findings(found, goal, kinds):
    assert [each.kind for each in audit_trials(found, goal, defaultdict(lambda: 10))] == kinds


@pytest.mark.parametrize(
    ("kind", "about", "slower", "wins"),
    [
        ("edge", "a", 2, True),  # it could only be better
        ("repeats", "a", 2, True),
        ("repeats", "b", 2, False),
        ("edge", "b", 2, False),
        ("edge", "b", 5, True),
        ("failed", "b", INF, False),
        ("trivial", None, 5, False),
    ],
)
def test_no_winner_that_a_finding_undermines(kind, about, slower, wins):
    found = [*searches("a", 10, 10, 10), *searches("b", *[10 * slower] * 3)]
    assert verdict(found, TIME, [Finding(kind, about, "")])[0] == ("a" if wins else None)


@pytest.mark.parametrize(
    ("mine", "theirs", "lost"), [(21, 10, True), (19, 10, False), (INF, 10, True), (INF, 90, False)]
)
def test_a_large_loss_to_a_special_case_counts_in_a_single_search(mine, theirs, lost):
    general = [each._replace(included={"b": WORDS}) for each in searches("a", 10, mine, 10)]
    found = audit_trials([*general, *searches("b", 10, theirs, 10)], TIME, defaultdict(int))
    told = f"it loses to its special case b ({mine} against {theirs} in search 2)"
    assert [each.words for each in found if each.kind == "special"] == [told] * lost


def test_an_edge_is_named_once_for_all_searches():
    found = [
        search("a", 10, edges=Overrides.parse(["x=1", "y=2"])),
        search("a", 10, edges=Overrides.parse(["x=3"]), number=1),
    ]
    assert "(x=1 or 3, y=2)" in audit_trials(found, TIME, {"a": 10})[0].words


def test_the_baseline_is_that_of_the_easier_half_in_use():
    train, held_out = np.zeros((50, 8), int), np.array([[0, 1] * 4, [0] * 8])
    data, goal = Dataset("", (train,), (held_out,), (7,), 2, "tokens"), TIME._replace(metric=LOSS)
    assert baseline(data, goal) == (pytest.approx(0, abs=1e-4), "a bigram model on the test half")
    loss, name = baseline(data, goal._replace(reported_on="validation"))
    assert (loss > 1, name) == (True, "a bigram model on the validation half")


def test_trivial_predictors():
    labels = np.array([0, 0, 0, 1] * 250)
    classes = Dataset("", (labels, labels), (labels, labels), (), 2)
    assert trivial(classes, "accuracy")[0] == 0.75
    assert trivial(classes, "loss")[0] == pytest.approx(0.5623, abs=1e-4)
    assert trivial(classes._replace(kind="numbers"), "rmse")[0] == pytest.approx(np.sqrt(3) / 4)
    blocks = np.tile([0, 1, 0, 2], (1000, 3))[:, :9]  # one bit after every other token
    assert trivial(Dataset("", (blocks,), (blocks,), (8,), 3, "tokens"), "bits_per_byte")[0] == pytest.approx(
        0.5, abs=0.01
    )
    assert trivial(classes, "suboptimality") is None


@pytest.mark.parametrize(("best", "words"), [(1.0, "the target did not hold"), (0.5, "nobody reached the target")])
def test_a_target_that_was_touched_is_not_called_unreached(best, words):
    missed = search("a", INF, trials=(Trial(WORDS, (score(INF)._replace(best=best),)),))
    assert audit_trials([missed], TIME, {"a": 1})[0].words.startswith(words)


@pytest.mark.parametrize(
    ("allowed", "made", "flagged"),
    [
        ((30, 29), (5, 9), ["b"]),
        ((30, 30), (5, 30), []),
        ((None, 30), (25, 30), []),
        ((None, 30), (15, 30), ["a"]),
    ],
)
def test_fewer_trials_are_a_finding_that_does_not_speak_against_the_own_win(allowed, made, flagged):
    tunings = [
        ([search(label, 10, trials=(GOOD,) * count)], {label: limit} if limit else {})
        for label, limit, count in zip("ab", allowed, made, strict=True)
    ]
    findings = compare_trials(tunings)
    assert [finding.optimizer for finding in findings] == flagged
    for leader, rival in ("ab", "ba"):
        found = [*searches(leader, 10, 10, 10), *searches(rival, 20, 20, 20)]
        assert (verdict(found, TIME, findings)[0] == leader) == (flagged in ([], [leader]))


@pytest.mark.parametrize(("seeds", "kinds"), [(6, ["special"]), (3, ["special"]), (2, [])])
def test_a_loss_to_a_special_case_in_final_values_needs_a_verdict(seeds, kinds):
    values = [0.9 + 0.001 * seed for seed in range(seeds)]
    worse = [value - 0.05 - 0.001 * (seed % 2) for seed, value in enumerate(values)]
    searches = [search("a", *worse, included={"b": WORDS}), search("b", *values)]
    assert [finding.kind for finding in audit_trials(searches, FINAL, {"a": 1, "b": 1})] == kinds
