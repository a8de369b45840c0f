"""What a table of best settings shows: in two lines for a screen, and as the caption for a paper."""

import math
from collections.abc import Iterator, Sequence

from distopt.analysis.comparison.contention import describe_sharing
from distopt.analysis.comparison.experiment import GLOBAL_MODEL, describe_evaluated, describe_experiment
from distopt.analysis.setups import CLOCK, Setup, find_shared
from distopt.analysis.standings import Ranking
from distopt.errors import listed
from distopt.report.answer.hardware import describe_hardware
from distopt.report.answer.table import ABSENT, FAILED
from distopt.report.answer.wording import find_shared_cost, join_names, name_count, name_measure, name_shared_metric
from distopt.report.decimals import TIED, is_tied
from distopt.report.labels import Names
from distopt.runs.results import Run
from distopt.schema.costs import TIME
from distopt.schema.titles import title_key


def describe_quantity(ranking: Ranking, names: Names) -> str:
    """Return what the cells are, as in `Simulated seconds to reach and hold test accuracy ≥ 0.95`."""
    measures = [standings.measure for standings in ranking.workloads]
    metric = name_shared_metric(ranking) or "value"
    if not any(measure.is_timed for measure in measures):
        return f"Final {metric}"
    shared, *others = set(map(name_measure, measures))
    axis = find_shared_cost(ranking)
    cost = names.find_cost(axis).title if axis else "Cost"
    if axis == TIME and all(measure.is_simulated for measure in measures):
        cost = f"Simulated {cost.lower()}"
    quantity = f"{cost} to reach and hold {f'the {metric} in parentheses' if others else shared}"
    return quantity if all(measure.is_timed for measure in measures) else f"{quantity}, or else its final value"


def summarize_method(ranking: Ranking, names: Names, notes: Sequence[str] = ()) -> str:
    """Return the line below a screen's title: the shared conditions, the statistics, and the choice of settings."""
    parts = [_describe_conditions(ranking, names), _describe_shared_processors(ranking), _describe_statistics(ranking)]
    if (evaluated := _describe_evaluated(ranking)) not in ("", GLOBAL_MODEL):
        parts.insert(0, f"evaluated: {evaluated}")
    selections = [place.entry.selection for place in ranking.places]
    if trials := _count_trials(ranking, names):
        parts.append(f"after {trials}")
    elif any(selection.tried > 1 for selection in selections):
        parts.append(f"each the best of {name_count((selection.tried for selection in selections), 'setting')}")
    if any(place.entry.has_failed for place in ranking.places):
        parts.append(f"{FAILED} unstable or failed runs")
    return "; ".join(filter(None, [*parts, *notes]))


def _count_trials(ranking: Ranking, names: Names) -> str:
    """Return the trials of each search, as in `30 trials`, or `30 trials for ADAG and 31 to 60 for DiLoCo`."""
    counts: dict[str, list[int]] = {}
    for place in ranking.places:
        if place.entry.selection.searches and place.entry.selection.tried:
            counts.setdefault(names.name_in_sentence(place.name), []).append(place.entry.selection.tried)
    methods: dict[str, list[str]] = {}
    for name, own in counts.items():
        methods.setdefault(name_count(own, "trial"), []).append(name)
    if len(methods) < 2:
        return "".join(methods)
    first, *others = (f"{count} for {join_names(own, len(own))}" for count, own in methods.items())
    return ", ".join([first, *(clause.replace(" trials for ", " for ", 1) for clause in others)])


def write_caption(ranking: Ranking, names: Names, best_mark: str = "Bold") -> str:
    """Return a caption that needs no further text; it calls the best cells by `best_mark`."""
    sentences = ["; ".join(filter(None, [describe_quantity(ranking, names), _describe_statistics(ranking)]))]
    if conditions := _describe_conditions(ranking, names):
        sentences.append(f"Setup: {conditions}")
    if evaluated := _describe_evaluated(ranking):
        sentences.append(f"Evaluated: {evaluated}")
    timed = [standings for standings in ranking.workloads if standings.measure.is_timed]
    if any(place.estimate.setback for standings in timed for place in standings.ranked):
        sentences.append("∞ or >: the target was not held")
    if not all(place.is_ranked for place in ranking.places):
        sentences.append(f"{ABSENT}: sends nothing, and is not ranked")
    if sharing := _describe_shared_processors(ranking):
        sentences.append(sharing)
    sentences += _describe_selection(ranking, names)
    if any(standings.is_contested and standings.leaders for standings in ranking.workloads):
        sentences.append(f"{best_mark}: the best{' of its workload' if ranking.workloads[1:] else ''}")
    if any(place.entry.has_failed for place in ranking.places):
        sentences.append(f"{FAILED}: some runs were unstable, learnt nothing or did not finish")
    return " ".join(f"{sentence}." for sentence in sentences)


def _describe_evaluated(ranking: Ranking) -> str:
    runs_by_metric: dict[str, list[Run]] = {}
    for standings in ranking.workloads:
        runs = runs_by_metric.setdefault(standings.measure.metric.partition(" ")[2], [])
        runs += [run for place in standings.places for run in place.entry.runs]
    return " or ".join(dict.fromkeys(describe_evaluated(runs, name) for name, runs in runs_by_metric.items() if runs))


def _list_runs(ranking: Ranking) -> list[Run]:
    return [run for place in ranking.places for run in place.entry.runs]


def _describe_shared_processors(ranking: Ranking) -> str:
    """Return how many real workers shared how many cores or GPUs, if their times are ranked."""
    ranks_times = any(each.measure.is_timed and each.measure.axis == TIME for each in ranking.workloads)
    return (ranks_times and describe_sharing(_list_runs(ranking))) or ""


def _list_setups(ranking: Ranking) -> list[Setup]:
    return [setup for standings in ranking.workloads for setup in standings.setups]


def _describe_conditions(ranking: Ranking, names: Names) -> str:
    """Return the experiment of the table. That it was simulated is said here, unless the quantity says so."""
    setups = _list_setups(ranking)
    phrases = [names.name_contender(names.only_optimizer or ""), *describe_experiment(setups, names.name_in_sentence)]
    if find_shared(setups).get(CLOCK) == "virtual" and not describe_quantity(ranking, names).startswith("Simulated"):
        phrases.append("simulated")
    return ", ".join(filter(None, [*phrases, *describe_hardware(ranking, names)]))


def _describe_statistics(ranking: Ranking) -> str:
    """Return the average and its units, as in `median [95 % interval] of 6 seeds`."""
    phrases: dict[str, list[int]] = {}
    has_interval = any(math.isfinite(place.estimate.interval.low) for place in ranking.places)
    for standings in ranking.workloads:
        searches = standings.places[0].entry.selection.searches
        if standings.measure.is_timed:
            average, interval = "geometric mean" if searches > 1 else "median", " [95 % interval]"
        else:
            average, interval = "mean", " ± 95 % interval"
        phrase = f"{average}{interval if has_interval else ''} of "
        seeds = [place.entry.seeds for place in standings.places if place.entry.seeds]
        if searches > 1:
            phrases[f"{phrase}{searches} searches"] = []
        elif seeds:
            phrases.setdefault(phrase if max(seeds) > 1 else "", []).extend(seeds)
    is_chosen = has_interval and any(place.entry.selection.searches == 1 for place in ranking.places)
    unit = " at the chosen setting" if is_chosen else ""
    counted = (phrase + name_count(seeds, "seed") + unit if seeds else phrase for phrase, seeds in phrases.items())
    notes = [", or ".join(counted)]
    for standings in ranking.workloads:
        has_ties = any(is_tied(place.estimate.interval, place.entry.seeds) for place in standings.places)
        if has_ties and not standings.measure.is_timed and TIED not in notes:
            notes.append(TIED)
    return "; ".join(notes)


def _describe_selection(ranking: Ranking, names: Names) -> Iterator[str]:
    swept = [place.entry.selection for place in ranking.places if not place.entry.selection.searches]
    has_tuned = len(swept) < len(ranking.places)
    if has_tuned:
        chosen = " after ".join(filter(None, ["chosen by distopt tune", _count_trials(ranking, names)]))
        yield f"The settings{' of tunings' if swept else ''} were {chosen}, and then run with other seeds"
    if keys := dict.fromkeys(key for selection in swept for key in selection.keys):
        count = name_count((selection.tried for selection in swept), "setting")
        titles = listed((names.labels.get(f"{key}=", title_key(key)).removesuffix("=") for key in keys), 6)
        yield (
            f"Each {'other cell' if has_tuned else 'cell'} is the best of {count} of {titles}, chosen by this value "
            "with the same seeds and data, which is optimistic"
        )
