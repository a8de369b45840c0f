"""The statement on a gap along a curve, for final values that are given."""

import numpy as np
import pytest

from distopt.analysis.labels import Label
from distopt.analysis.tuning.contest import rank_searches
from distopt.analysis.tuning.tuned import Trial
from distopt.records import ACCURACY, LOSS
from distopt.report.answer.gaps import describe_trends
from distopt.report.labels import Names
from tests.search.tuning.made_up import FINAL, WORDS, score, search

NOISE = np.array([-1, 0, 1, -0.5, 0.5, 0]) / 1000


def place_point(percent, metric=LOSS, validated=None, **point):
    reference = 0.5 + NOISE
    searches = [search("synchronous", *reference), search("diloco", *(reference + percent / 200 + NOISE[::-1] / 2))]
    if validated is not None:
        searches[1] = searches[1]._replace(trials=(Trial(WORDS, (score(reference[0] + validated / 200),)),))
    point = {key: str(value) for key, value in point.items()}
    standings = rank_searches(searches, FINAL._replace(metric=metric))
    return standings._replace(reference="synchronous", point=point, workload=Label("", point))


@pytest.mark.parametrize(
    ("metric", "before", "after", "words"),
    [
        (LOSS, 1, 6, "the gap of DiLoCo grows (+1.0 % to +6.0 %)"),
        (LOSS, 6, 1, "the gap of DiLoCo shrinks (+6.0 % to +1.0 %)"),
        (LOSS, 5, 5.5, "the gap of DiLoCo shows no decided change (+5.0 % to +5.5 %)"),
        (LOSS, -6, -1, "the lead of DiLoCo shrinks (-6.0 % to -1.0 %)"),
        (LOSS, -3, 3, "the lead of DiLoCo turns into a gap (-3.0 % to +3.0 %)"),
        (LOSS, -0.2, 12, "the gap of DiLoCo grows (-0.2 % to +12.0 %)"),  # it has no clear lead to lose
        (ACCURACY, -1, -6, "the gap of DiLoCo grows (-1.0 % to -6.0 %)"),
        (ACCURACY, -3, 3, "the gap of DiLoCo turns into a lead (-3.0 % to +3.0 %)"),
    ],
)
def test_a_trend_is_named_from_the_side_of_the_rival(metric, before, after, words):
    curve = [place_point(after, metric, workers=16), place_point(before, metric, workers=2)]
    assert list(describe_trends(curve, Names())) == [f"From 2 workers to 16 workers, {words}."]


def test_each_key_gets_a_statement_that_is_true_at_each_value_of_the_other():
    percents = {(2, 8): 2, (2, 32): 2, (4, 8): 9, (4, 32): 5}
    curve = [place_point(percent, workers=workers, epochs=epochs) for (workers, epochs), percent in percents.items()]
    assert list(describe_trends(curve, Names())) == [
        "From 2 workers to 4 workers, the gap of DiLoCo grows at 8 epochs and 32 epochs.",
        "From 8 epochs to 32 epochs, the gap of DiLoCo shows no decided change at 2 workers (+2.0 % to +2.0 %), "
        "and its gap shrinks at 4 workers (+9.0 % to +5.0 %).",
    ]


def test_words_and_missing_results_give_no_trend():
    assert not list(describe_trends([place_point(1, cluster="wan"), place_point(9, cluster="nvlink")], Names()))
    assert not list(describe_trends([place_point(1, workers=2), place_point(np.inf, workers=4)], Names()))


@pytest.mark.parametrize(("validated", "words"), [(1, "shows no decided change"), (5, "grows")])
def test_a_trend_must_show_in_the_trials_too(validated, words):
    curve = [place_point(1, workers=2), place_point(6, validated=validated, workers=16)]
    (statement,) = describe_trends(curve, Names())
    assert f"the gap of DiLoCo {words} (+1.0 % to +6.0 %)" in statement
