"""The verdict on final values: its laws, its allowance for a search's luck, and its margin."""

import math

import numpy as np
import pytest
from scipy.stats import ttest_rel

from distopt.analysis.evidence import Finals, choose_margin
from distopt.analysis.tuning.contest import rank_searches
from distopt.analysis.tuning.record import Record
from distopt.analysis.tuning.tuned import Trial
from distopt.records import ACCURACY, LOSS
from distopt.report.answer.statements import describe_standings
from distopt.report.labels import Names
from distopt.runs.results import load
from distopt.schema.overrides import Overrides
from tests.report.comparison.curves import write_run
from tests.search.tuning.made_up import FINAL, TIME, score, search

ORDER = ["behind", "open", "level", "leads"]  # from the worst


def tune(by_label, metric=ACCURACY, trials=None):
    """Return the standings of searches with some final values, and with the values of their trials by label."""
    searches = []
    for label, values in by_label.items():
        own = (trials or {}).get(label, [0.9])
        tried = tuple(Trial(Overrides({"x": i}), (score(value),)) for i, value in enumerate(own))
        searches.append(search(label, *values, trials=tried))
    return rank_searches(searches, FINAL._replace(metric=metric))


def read_verdict(standings, label="b"):
    place = standings.find_place(label)
    return "leads" if place.is_leader else place.gap.verdict


def draw_finals(random):
    seeds, gap, noise = random.choice([6, 12, 48]), random.choice([0, 0.002, 0.01, 0.04]), random.choice([0.001, 0.01])
    return {"a": random.normal(0.8, noise, seeds), "b": random.normal(0.8 - gap, noise, seeds)}


@pytest.mark.slow
@pytest.mark.parametrize("metric", [ACCURACY, LOSS])
def test_a_worse_run_never_improves_the_verdict_of_its_method(metric):
    random, seen = np.random.default_rng(0), set()
    for _ in range(60):
        finals = draw_finals(random)
        trials = {label: random.normal(0.8, 0.003, 6) for label in finals}
        verdicts = [read_verdict(tune(finals, metric, trials))]
        for _ in range(4):
            runs = (finals, finals, trials)[random.integers(3)]["b"]
            runs[random.integers(len(runs))] += metric.sign * random.choice([0.002, 0.02, 0.7])
            verdicts.append(read_verdict(tune(finals, metric, trials)))
        assert verdicts == sorted(verdicts, key=ORDER.index, reverse=True)
        seen.update(verdicts)
    assert seen == set(ORDER)


@pytest.mark.slow
@pytest.mark.parametrize("metric", [ACCURACY, LOSS])
def test_a_seed_effect_that_all_methods_share_changes_no_verdict_and_no_gap(metric):
    random = np.random.default_rng(1)
    for _ in range(60):
        finals = draw_finals(random)
        trials = {label: random.normal(0.8, 0.003, 6) for label in finals}
        of_seeds, of_trials = random.normal(0, 0.05, len(finals["a"])), random.normal(0, 0.05)
        shifted = {label: values + of_seeds for label, values in finals.items()}
        before = tune(finals, metric, trials).places[1]
        after = tune(shifted, metric, {label: values + of_trials for label, values in trials.items()}).places[1]
        assert (after.name, after.gap.verdict) == (before.name, before.gap.verdict)
        assert after.gap.interval == pytest.approx(before.gap.interval)


@pytest.mark.parametrize(
    ("trials", "verdict"),
    [
        ([0.9], "behind"),
        ([0.9, 0.89, 0.885, 0.1, -math.inf], "behind"),
        ([0.9, 0.9, 0.9, 0.89, 0.87], "open"),
        ([0.9, 0.899, 0.898, 0.897, 0.87, *np.linspace(0.1, 0.2, 7)], "open"),
        ([0.9, 0.899, 0.898, 0.897, 0.896, *np.linspace(0.1, 0.2, 7)], "behind"),
    ],
)
def test_the_allowance_is_the_spread_of_the_leaders_best_trials(trials, verdict):
    finals = {"a": [0.9] * 6, "b": [0.88] * 6}
    assert read_verdict(tune(finals, trials={"a": trials, "b": [0.9, 0.5, 0.1]})) == verdict


@pytest.mark.slow
def test_trials_for_another_goal_give_no_allowance(tmp_path):
    times = tuple(Trial(Overrides({"x": time_s}), (score(time_s),)) for time_s in (10, 20, 30))
    searches = [search("a", *[0.9] * 6, trials=times), search("b", *[0.8] * 6)]
    runs = {}
    for i, tuned in enumerate(searches):
        own = [load(write_run(tmp_path, tuned.label, tuned.final[0].value, seed=seed)) for seed in range(6)]
        searches[i] = tuned._replace(final=tuple(map(TIME.score, own))).stored
        runs |= {run.folder: run for run in own}
    assert read_verdict(Record(tmp_path, {}, TIME, searches).rescored(FINAL, runs).standings) == "behind"


def test_a_gap_within_the_margin_is_behind_only_in_a_sweep():
    leader, rival = np.linspace(0.8, 0.9, 6), np.linspace(0.798, 0.898, 6)
    swept = [Finals([dict(enumerate(values))], sign=-1) for values in (rival, leader)]
    assert (Finals.compare(*swept).verdict, read_verdict(tune({"a": leader, "b": rival}))) == ("behind", "level")


@pytest.mark.parametrize(("collapses", "verdict"), [(0, "level"), (1, "open")])
def test_a_rival_that_collapses_is_not_level(collapses, verdict):
    rival = [0.1] * collapses + [0.899] * (48 - collapses)
    assert read_verdict(tune({"a": [0.9] * 48, "b": rival})) == verdict


@pytest.mark.parametrize(
    ("value", "margin"), [(0.97, 0.005), (1, 0.01), (-3.1, 0.02), (0.19, 0.001), (5e-7, 5e-9), (0, 0)]
)
def test_the_margin_is_a_round_number_of_at_most_one_percent(value, margin):
    assert choose_margin(value) == margin


@pytest.mark.parametrize(
    ("gap", "sentence"),
    [
        (0.001, "Level, within 0.005: b ({} lower)."),
        (0.005, "Open: b ({} lower) may be as good; more trials may decide, but hardly more seeds."),
        (0.05, "Behind: b ends {} lower."),
    ],
)
def test_the_statement_has_the_paired_gap_with_its_interval(gap, sentence):
    leader = np.linspace(0.7, 0.95, 12)
    rival = leader[:6] - gap + np.linspace(-0.001, 0.001, 6)
    low, high = ttest_rel(leader[:6], rival).confidence_interval()
    statement = describe_standings(tune({"a": leader, "b": rival}), Names())
    text = statement.partition(sentence.partition("{}")[0])[2].partition(" lower")[0]
    assert statement.endswith(sentence.format(text))
    assert [float(number) for number in text.split(" ± ")] == pytest.approx([gap, (high - low) / 2], rel=0.04)


def test_many_rivals_get_the_range_of_their_gaps():
    standings = tune({label: 0.9 - 0.1 * i + 0.001 * i * np.linspace(-1, 1, 6) for i, label in enumerate("abcdef")})
    assert describe_standings(standings, Names()) == "a wins. Behind: b, c, d, e and f end 0.1 to 0.5 lower."
