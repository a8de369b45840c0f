"""Answers of a comparison in words: one sentence per question, with the evidence."""

from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

import numpy as np

from distopt.metrics.statistics import FEWEST
from distopt.records import ACCURACY, Metric
from distopt.report.comparison.caveats import warn_of_resolution
from distopt.report.comparison.grid import workload
from distopt.report.comparison.grouping import Configuration, Group, describe_unequal
from distopt.report.comparison.presets import warn_of_group
from distopt.report.comparison.rows import HELD, against, measure
from distopt.report.comparison.untuned import untuned
from distopt.report.page.race import Heat, first_by_workers, heats
from distopt.report.table import text, with_interval
from distopt.report.tuning.goal import HOLD
from distopt.report.tuning.recovered import stored_audit
from distopt.runs.health import has_failed
from distopt.runs.results import Run
from distopt.runs.unconverged import describe_health

SHOWN = 8  # lines of evidence
FIRST, MARGIN = "Which optimizer reaches the target first?", "By how much, and is it significant?"
FAILED, TUNED = "What failed?", "Were the optimizers tuned well?"
EQUAL = "Do the runs differ only in their optimizer?"
ALONE = "Undetermined: no two optimizers ran on the same setting."


class Answer(NamedTuple):
    """A question, its answer in one sentence, and lines of evidence."""

    question: str
    sentence: str
    evidence: list[str]


def answers(group: Group, rows: Sequence[Mapping[str, Any]], metric: Metric, split: str) -> list[Answer]:
    """Return the answers of a group of comparable configurations; `rows` are those of the comparison, in order."""
    every = heats(group, rows)
    found = [heat for heat in every if heat.contested] or every
    best = f"Which ends with the {'lowest' if metric.better == 'lower' else 'highest'} {metric.name}?"
    last = "Which is the most accurate in the end?" if metric == ACCURACY else best
    target = float(rows[0]["target"])
    first, evidence = _first(found, rows[0]["metric"], target)
    won, findings = stored_audit(group.runs) or (True, [])  # of final runs that were taken out of an older tuning
    if found[0].contested and not won:
        first, evidence = "Undetermined: the tuning's audit names no winner.", [f"Leading: {first}", *evidence]
    warning = "the audit has findings" if findings else untuned(group)
    unequal = describe_unequal(group.runs)
    confounded = warn_of_group(group) or (unequal and "they also differ in these settings.")
    if any(row[HELD] > row["time_to_target_s"] for row in rows):
        evidence = [*evidence, f"a target reached at time t counts only if it holds until {HOLD:g} t"]
    if coarse := warn_of_resolution(group, rows):
        evidence = [*evidence, coarse]
    return [
        Answer(FIRST, first, evidence),
        Answer(MARGIN, *_margin(found, metric, split)),
        Answer("Does it hold at other worker counts?", *_workers(found)),
        Answer(last, *_final(group, rows, metric, split)),
        Answer(FAILED, *failures(group.runs)),
        *([Answer(TUNED, f"{warning[:1].upper()}{warning[1:]}.", findings)] if warning else []),
        *([Answer(EQUAL, f"No: {confounded}", unequal)] if confounded else []),
    ]


def _first(found: Sequence[Heat], metric: str, target: float) -> tuple[str, list[str]]:
    if np.isnan(target):
        return "Undetermined: no finished run has a value of this metric.", []
    goal = f"{metric} of {target:.4g}"
    wins = Counter(name for heat in found for name in heat.winners).most_common()
    if not wins:
        return f"None: no optimizer reaches and holds a {goal} in more than half of its runs.", []
    lines = [_heat_line(heat) for heat in found]
    if not found[0].contested:
        return ALONE, _short(lines)
    if len(found) == 1:
        return f"{_list(found[0].winners)} {'reaches' if len(wins) == 1 else 'reach'} a {goal} first.", lines
    rest = "".join(f", {name} in {count}" for name, count in wins[1:])
    return f"{wins[0][0]} reaches a {goal} first in {wins[0][1]} of {len(found)} settings{rest}.", _short(lines)


def _heat_line(heat: Heat) -> str:
    where = f"{heat.name}: " if heat.name else ""
    if not heat.decided:
        return f"{where}none reaches it"
    first = heat.entrants[0]
    count = len(first.configuration.seeds)
    median = f", median of {count} seeds" if count > 1 else ""
    caveat = ", though it fell back after first reaching it" if first.row["lost_target"] else ""
    if any(map(has_failed, first.configuration.runs)):
        caveat += f" ({first.row['health']})"
    return f"{where}{_list(heat.winners)} after {_told(HELD, first.row)} s{median}{caveat}"


def _margin(found: Sequence[Heat], metric: Metric, split: str) -> tuple[str, list[str]]:
    raced = [(heat, heat.margin(metric, split)) for heat in found if heat.decided and heat.contested]
    told = [(heat, margin) for heat, margin in raced if not np.isnan(margin["speedup"])]
    if not told:
        return ALONE if not found[0].contested else "Undetermined: there are no times to compare.", []
    margins = [margin for _, margin in told]
    lines = [_margin_line(heat, margin) for heat, margin in told]
    ratios = [margin["speedup"] for margin in margins]
    span = dict.fromkeys("∞" if np.isinf(ratio) else f"{ratio:.3g}" for ratio in (min(ratios), max(ratios)))
    sentence = f"The first is {' to '.join(span)} times as fast as the next"
    sentence = "The first two are equally fast" if {*ratios} == {1} else sentence
    sure = sum(margin["speedup_low"] > 1 for margin in margins)
    pairs = max(margin["seeds"] for margin in margins)
    if pairs < 2:
        return f"{sentence}; testing significance needs several seeds.", _short(lines)
    where = f" in {sure} of {len(told)} settings" if len(told) > 1 else ""
    verdict = f"the interval excludes a tie{where}" if sure else "the interval does not exclude a tie"
    if pairs < FEWEST:
        return f"{sentence}; {pairs} seeds are too few to exclude a tie.", _short(lines)
    return f"{sentence}; {verdict}.", _short(lines)


def _margin_line(heat: Heat, margin: Mapping[str, Any]) -> str:
    where = f"{heat.name}: " if heat.name else ""
    first, second = (each.optimizer for each in heat.entrants[:2])
    return f"{where}{first} is {_told('speedup', margin)} times as fast as {second}"


def _workers(found: Sequence[Heat]) -> tuple[str, list[str]]:
    if not found[0].contested:
        return ALONE, []
    first = first_by_workers(found)
    if len(first) == 1:
        return f"Undetermined: there are only runs with workers={next(iter(first))}.", []
    counts = _list([str(workers) for workers in first])
    winners = {tuple(names) for names in first.values()}
    if winners == {()}:
        return f"Undetermined: none reaches the target with {counts} workers.", []
    if len(winners) == 1:
        (names,) = winners
        return f"Yes: {_list(names)} {'is' if len(names) == 1 else 'are'} first with {counts} workers.", []
    lines = [f"{workers} workers: {_list(names) or 'none reaches the target'}" for workers, names in first.items()]
    return "No: which one is first changes with the number of workers.", _short(lines)


def _final(group: Group, rows: Sequence[Mapping[str, Any]], metric: Metric, split: str) -> tuple[str, list[str]]:
    sign = 1 if metric.better == "lower" else -1
    pairs = zip(group.configurations, rows, strict=True)
    ranked = sorted(
        [(c, row) for c, row in pairs if np.isfinite(row["final"])], key=lambda pair: sign * pair[1]["final"]
    )
    if not ranked:
        return "Undetermined: no run was evaluated to its end.", []
    ranked = [pair for pair in ranked if pair[0].finished] or ranked
    raced = [pair for pair in ranked if any(_rivals(pair[0], c) for c, _ in ranked)]
    best, row = (raced or ranked)[0]
    lines = [f"{_told('final', row)}, mean over seeds"] if row["seeds"] > 1 else []
    other = next(((c, row) for c, row in ranked if _rivals(best, c)), None)
    if other:
        lines.append(f"the best of the other optimizers, {other[0].label}: {_told('final', other[1])}")
        apart = against(measure(best, metric, split), measure(other[0], metric, split), float(row["target"]))
        if np.isfinite(apart["difference"]) and np.isfinite(apart["difference_low"]):
            p_value = text("p_value", apart["p_value"])
            lines.append(f"difference, paired by seed: {with_interval('difference', apart)}, p-value {p_value}")
    return f"{best.label} ends at a {row['metric']} of {text('final', row['final'])}.", lines


def _rivals(one: Configuration, other: Configuration) -> bool:
    """Return whether two optimizers had the same budget, data and workers; windows are their own."""
    own = [{**workload(each), "optimizer.window": None} for each in (one, other)]
    return one.optimizer != other.optimizer and own[0] == own[1]


def _told(column: str, row: Mapping[str, Any]) -> str:
    """Return a value with its interval if it has one."""
    known = np.isfinite(row.get(f"{column}_low", np.nan)) or np.isfinite(row.get(f"{column}_high", np.nan))
    return with_interval(column, row) if known else text(column, row[column])


def failures(runs: Sequence[Run]) -> tuple[str, list[str]]:
    """Return how many runs did not finish, were unstable or learnt nothing, and a line with the cause for each."""
    broken = [run for run in runs if not run.finished]
    unhealthy = [run for run in runs if run.finished and has_failed(run)]
    if not broken and not unhealthy:
        return "Nothing: the only run finished." if len(runs) == 1 else f"Nothing: all {len(runs)} runs finished.", []
    reasons = [f", {run.info['reason']}" if run.info.get("reason") else "" for run in broken]
    lines = [f"{run.folder.name}: {run.status}{reason}" for run, reason in zip(broken, reasons, strict=True)]
    lines += [f"{run.folder.name}: {describe_health(run)}" for run in unhealthy]
    counts = {"did not finish": len(broken), "were unstable or learnt nothing": len(unhealthy)}
    findings = [f"{count} of {len(runs)} runs {what}" for what, count in counts.items() if count]
    return f"{', and '.join(findings)}.", _short(lines)


def _list(names: Sequence[str]) -> str:
    return " and ".join([", ".join(names[:-1]), names[-1]]) if len(names) > 1 else "".join(names)


def _short(lines: list[str]) -> list[str]:
    return lines if len(lines) <= SHOWN else [*lines[: SHOWN - 1], f"and {len(lines) - SHOWN + 1} more"]
