"""Answers of a comparison in words: one sentence per question, with the evidence."""

from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

import numpy as np

from distopt.errors import listed
from distopt.metrics.statistics import FEWEST
from distopt.records import ACCURACY, Metric
from distopt.report.comparison.caveats import warn_of_resolution
from distopt.report.comparison.contention import warn_of_sharing
from distopt.report.comparison.grid import identify_workload
from distopt.report.comparison.grouping import Configuration, Group, describe_unequal
from distopt.report.comparison.presets import warn_of_group
from distopt.report.comparison.rows import HELD, against, measure
from distopt.report.comparison.untuned import untuned
from distopt.report.page.race import Heat, find_doubt, find_leaders_by_workers, list_heats
from distopt.report.table import text, with_interval
from distopt.report.tuning.goal import HOLD
from distopt.report.tuning.recovered import stored_audit
from distopt.runs.health import Health, has_failed, read_health
from distopt.runs.results import Run
from distopt.runs.unconverged import describe_health

SHOWN = 8  # lines of evidence
FIRST, MARGIN = "Which optimizer reaches the target first?", "By how much, and is it significant?"
FAILED, TUNED = "What failed?", "Were the optimizers tuned well?"
EQUAL = "Do the runs differ only in their optimizer?"
ALONE = "Undetermined: no two optimizers ran on the same workload."


class Answer(NamedTuple):
    """A question, its answer in one sentence, and lines of evidence."""

    question: str
    sentence: str
    evidence: list[str]


def answers(group: Group, rows: Sequence[Mapping[str, Any]], metric: Metric, split: str) -> list[Answer]:
    """Return the answers of a group of comparable configurations; `rows` are those of the comparison, in order."""
    every = list_heats(group, rows, metric, split)
    found = [heat for heat in every if heat.contested] or every
    best = f"Which ends with the {'lowest' if metric.better == 'lower' else 'highest'} {metric.name}?"
    last = "Which is the most accurate in the end?" if metric == ACCURACY else best
    target = float(rows[0]["target"])
    first, evidence = _name_winner(found, rows[0]["metric"], target)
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
    scaling, scaling_evidence = _compare_worker_counts(found)
    if sharing := warn_of_sharing(group.runs):
        scaling_evidence.append(sharing)
    return [
        Answer(FIRST, first, evidence),
        Answer(MARGIN, *_describe_margin(found)),
        Answer("Does it hold at other worker counts?", scaling, scaling_evidence),
        Answer(last, *_final(group, rows, metric, split)),
        Answer(FAILED, *failures(group.runs)),
        *([Answer(TUNED, f"{warning[:1].upper()}{warning[1:]}.", findings)] if warning else []),
        *([Answer(EQUAL, f"No: {confounded}", unequal)] if confounded else []),
    ]


def _name_winner(heats: Sequence[Heat], metric: str, target: float) -> tuple[str, list[str]]:
    if np.isnan(target):
        return "Undetermined: no finished run has a value of this metric.", []
    goal = f"{metric} of {target:.4g}"
    if not any(heat.decided for heat in heats):
        return f"None: no optimizer reaches and holds a {goal} in more than half of its runs.", []
    lines = _short([_describe_heat(heat) for heat in heats])
    if not heats[0].contested:
        return ALONE, lines
    if len(heats) > 1:
        return _count_wins(heats, goal), lines
    first, *rivals = heats[0].leaders
    if not rivals:
        return f"{first.label} reaches and holds a {goal} first.", lines
    labels = _list([leader.label for leader in (first, *rivals)])
    return f"No winner: {labels} cannot be told apart at a {goal}.", lines


def _count_wins(heats: Sequence[Heat], goal: str) -> str:
    """Return how many workloads each optimizer wins, with its setting if that is the same in all of them."""
    labels: dict[str, list[str]] = {}
    for heat in heats:
        if winner := heat.winner:
            labels.setdefault(winner.optimizer, []).append(winner.label)
    wins: Counter[str] = Counter()
    for optimizer, winning_labels in labels.items():
        name = winning_labels[0] if len(set(winning_labels)) == 1 else optimizer
        wins[name] = len(winning_labels)
    if not wins:
        return f"No winner: no optimizer is clearly first at a {goal}, on any of {len(heats)} workloads."
    (name, count), *others = wins.most_common()
    sentence = f"{name} reaches and holds a {goal} first on {count} of {len(heats)} workloads"
    sentence += "".join(f", {name} on {count}" for name, count in others)
    if undecided := len(heats) - wins.total():
        sentence += f"; there is no winner on {undecided}"
    return f"{sentence}."


def _describe_heat(heat: Heat) -> str:
    where = f"{heat.name}: " if heat.name else ""
    if not heat.decided:
        return f"{where}none reaches it"
    first, *rivals = heat.leaders
    line = where + listed([f"{leader.label} after {_told(HELD, leader.row)} s" for leader in (first, *rivals)], 4)
    if len(first.configuration.seeds) > 1:
        line += f", median of {len(first.configuration.seeds)} seeds"
    if rivals:
        doubts = dict.fromkeys(str(find_doubt(first, rival)) for rival in rivals)
        return f"{line}; {', or '.join(doubts)}"
    if first.row["lost_target"]:
        line += ", though it fell back after first reaching it"
    if any(map(has_failed, first.configuration.runs)):
        line += f" ({first.row['health']})"
    return line


def _describe_margin(heats: Sequence[Heat]) -> tuple[str, list[str]]:
    if not heats[0].contested:
        return ALONE, []
    if not any(heat.decided for heat in heats):
        return "Undetermined: there are no times to compare.", []
    won = [heat for heat in heats if heat.winner]
    if not won:
        return "Undetermined: there is no winner.", []
    margins = [heat.measure_margin() for heat in won]
    lines = _short([_describe_speedup(heat, margin) for heat, margin in zip(won, margins, strict=True)])
    ratios = [margin["speedup"] for margin in margins]
    span = dict.fromkeys("∞" if np.isinf(ratio) else f"{ratio:.3g}" for ratio in (min(ratios), max(ratios)))
    sentence = f"The first is {' to '.join(span)} times as fast as the next"
    seeds = max(margin["seeds"] for margin in margins)
    if seeds < 2:
        return f"{sentence}; testing significance needs several seeds.", lines
    if seeds < FEWEST:
        return f"{sentence}; {seeds} seeds are too few to exclude a tie.", lines
    significant = sum(margin["speedup_low"] > 1 for margin in margins)
    where = f" on {significant} of {len(heats)} workloads" if len(heats) > 1 else ""
    return f"{sentence}; the interval excludes a tie{where}.", lines


def _describe_speedup(heat: Heat, margin: Mapping[str, Any]) -> str:
    where = f"{heat.name}: " if heat.name else ""
    first, second = heat.entrants[:2]
    return f"{where}{first.label} is {_told('speedup', margin)} times as fast as {second.label}"


def _compare_worker_counts(heats: Sequence[Heat]) -> tuple[str, list[str]]:
    if not heats[0].contested:
        return ALONE, []
    leaders = find_leaders_by_workers(heats)
    if len(leaders) == 1:
        return f"Undetermined: there are only runs with workers={next(iter(leaders))}.", []
    counts = _list([str(workers) for workers in leaders])
    if not any(leaders.values()):
        return f"Undetermined: none reaches the target with {counts} workers.", []
    always_leading = sorted(set.intersection(*map(set, leaders.values())))
    if always_leading and all(len(names) == 1 for names in leaders.values()):
        return f"Yes: {always_leading[0]} is first with {counts} workers.", []
    lines = [f"{workers} workers: {_list(names) or 'none reaches the target'}" for workers, names in leaders.items()]
    if always_leading:
        verb = "is" if len(always_leading) == 1 else "are"
        return f"Undetermined: {_list(always_leading)} {verb} first or tied with {counts} workers.", _short(lines)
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
    sentence = f"{best.label} ends at a {row['metric']} of {text('final', row['final'])}"
    if other:
        lines.append(f"the best of the other optimizers, {other[0].label}: {_told('final', other[1])}")
        apart = against(measure(best, metric, split), measure(other[0], metric, split), float(row["target"]))
        if np.isfinite(apart["difference"]) and np.isfinite(apart["difference_low"]):
            p_value = text("p_value", apart["p_value"])
            lines.append(f"difference, paired by seed: {with_interval('difference', apart)}, p-value {p_value}")
        if text("final", other[1]["final"]) == text("final", row["final"]):
            sentence += f", and so does {other[0].label}"
        elif apart["difference_low"] <= 0 <= apart["difference_high"]:
            sentence += f", which is not significantly better than {other[0].label}"
    return f"{sentence}.", lines


def _rivals(one: Configuration, other: Configuration) -> bool:
    """Return whether two optimizers had the same budget, data and workers; windows are their own."""
    return one.optimizer != other.optimizer and identify_workload(one) == identify_workload(other)


def _told(column: str, row: Mapping[str, Any]) -> str:
    """Return a value with its interval if it has one."""
    known = np.isfinite(row.get(f"{column}_low", np.nan)) or np.isfinite(row.get(f"{column}_high", np.nan))
    return with_interval(column, row) if known else text(column, row[column])


def failures(runs: Sequence[Run]) -> tuple[str, list[str]]:
    """Return how many runs did not finish, failed or ended past their best, and a line with the cause for each."""
    broken = [run for run in runs if not run.finished]
    unhealthy = [run for run in runs if run.finished and has_failed(run)]
    past_best = [run for run in runs if read_health(run) is Health.PAST_BEST]
    if not broken and not unhealthy and not past_best:
        return "Nothing: the only run finished." if len(runs) == 1 else f"Nothing: all {len(runs)} runs finished.", []
    reasons = [f", {run.info['reason']}" if run.info.get("reason") else "" for run in broken]
    lines = [f"{run.folder.name}: {run.status}{reason}" for run, reason in zip(broken, reasons, strict=True)]
    lines += [f"{run.folder.name}: {describe_health(run)}" for run in unhealthy + past_best]
    counts = {
        "did not finish": len(broken),
        "were unstable or learnt nothing": len(unhealthy),
        "ended past their best": len(past_best),
    }
    findings = [f"{count} of {len(runs)} runs {what}" for what, count in counts.items() if count]
    return f"{', and '.join(findings)}.", _short(lines)


def _list(names: Sequence[str]) -> str:
    return " and ".join([", ".join(names[:-1]), names[-1]]) if len(names) > 1 else "".join(names)


def _short(lines: list[str]) -> list[str]:
    return lines if len(lines) <= SHOWN else [*lines[: SHOWN - 1], f"and {len(lines) - SHOWN + 1} more"]
