"""The verdict on final values: its laws, its allowance for a search's luck, and its margin."""

import math

import numpy as np
import pytest
from scipy.stats import ttest_rel

from distopt.analysis.evidence import Finals, choose_margin
from distopt.analysis.tuning.brackets import NOISY
from distopt.analysis.tuning.contest import rank_searches
from distopt.analysis.tuning.record import Record
from distopt.analysis.tuning.tuned import Trial
from distopt.records import ACCURACY, LOSS
from distopt.report.answer.statements import describe_standings
from distopt.report.labels import Names
from distopt.runs.results import load
from distopt.schema.overrides import Overrides
from tests.report.comparison.curves import write_run
from tests.search.tuning.made_up import FINAL, TIME, WORDS, score, search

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
        finals = {label: 0.8 - metric.sign * (values - 0.8) for label, values in draw_finals(random).items()}
        trials = {label: random.normal(0.8, 0.003, 6) for label in finals}
        verdicts = [read_verdict(tune(finals, metric, trials))]
        for _ in range(4):
            runs = finals["b"]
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
    ("trials", "gain"),
    [
        ([0.88], 0),
        ([0.5, 0.7, 0.88], 0),  # at an end
        ([0.7, 0.88, 0.7], 0),
        ([0.9 - 0.2 * (x - 1.3) ** 2 for x in range(4)], 0.2 * 0.3**2),
        ([0.879, 0.88, 0.1], 0.001),  # no more than its better neighbour is worse
        ([0.8, 0.88, -math.inf], 0),
    ],
)
def test_the_allowance_is_what_a_bracket_could_still_gain(trials, gain):
    standings = tune({"a": [0.9] * 6, "b": [0.888] * 6}, trials={"a": [0.1, 0.9, 0.1], "b": trials})
    assert standings.find_place("b").entry.scores.luck == pytest.approx(gain, abs=1e-9)
    assert read_verdict(standings) == ("open" if 0.005 + gain / 2 > 0.012 else "behind")


@pytest.mark.parametrize(("second_seeds", "noise"), [([0.78, 0.77], 0), ([0.86, 0.89], 0.02), ([0.5], 0)])
def test_a_search_may_have_missed_what_the_noise_between_its_trials_hides(second_seeds, noise):
    runs = [[0.88], [0.87], [0.5]]
    for own, value in zip(runs, second_seeds, strict=False):
        own.append(value)
    trials = tuple(Trial(Overrides({"x": i}), tuple(map(score, own))) for i, own in enumerate(runs))
    standings = rank_searches([search("a", *[0.9] * 6), search("b", *[0.88] * 6, trials=trials)], FINAL)
    assert standings.find_place("b").entry.scores.luck == pytest.approx(NOISY * noise, abs=1e-9)
    assert read_verdict(standings) == ("open" if noise else "behind")


@pytest.mark.parametrize(
    ("gaps", "verdict"),
    [
        ([0.2, 0.21, 0.22], "behind"),
        ([0.2, 0.21], "untested"),
        ([0.1, 0.2, 0.3], "untested"),
        ([0.008] * 3, "untested"),  # three values may agree by chance
    ],
)
def test_three_seeds_suffice_for_a_gap_far_beyond_their_noise(gaps, verdict):
    assert read_verdict(tune({"a": [0.9] * len(gaps), "b": 0.9 - np.array(gaps)})) == verdict


@pytest.mark.parametrize(("difference", "is_tied"), [(8.77e-7, True), (4e-4, True), (2e-3, False)])
def test_nobody_leads_by_a_difference_that_rounds_to_nothing(difference, is_tied):
    standings = tune({"a": [2.163], "b": [2.163 + difference]}, LOSS)
    assert ("are tied" in describe_standings(standings, Names())) == is_tied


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
        (
            0.005,
            "Open: b ({} lower) may be as good at a better setting; more trials may decide, but hardly more seeds.",
        ),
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


def tune_on_halves(validated, goal):
    """Return the standings of a rival that is 0.06 worse on the test samples, and has some value in its trial."""
    leader = 0.5 + np.arange(6) / 1000
    rival = search("b", *(leader + goal.sign * 0.06), trials=(Trial(WORDS, (score(validated),)),))
    return rank_searches([search("a", *leader), rival], goal)


@pytest.mark.parametrize("metric", [ACCURACY, LOSS])
@pytest.mark.parametrize(("gap", "verdict"), [(-0.01, "open"), (0.001, "open"), (0.02, "behind"), (math.inf, "behind")])
def test_a_gap_must_show_on_both_halves_of_the_held_out_samples(metric, gap, verdict):
    goal = FINAL._replace(metric=metric)
    assert read_verdict(tune_on_halves(0.5 + metric.sign * gap, goal)) == verdict
    assert read_verdict(tune_on_halves(0.5 + metric.sign * gap, goal._replace(reported_on="validation"))) == "behind"
    assert read_verdict(tune_on_halves(0.5 + metric.sign * gap, goal._replace(split="train"))) == "behind"


def test_a_gap_on_one_half_asks_for_samples():
    standings = tune_on_halves(0.5, FINAL)
    assert describe_standings(standings, Names()) == (
        "a leads. Open: the trials on the validation samples show no clear gap for b (0.06 lower); "
        "more held-out samples may decide."
    )
