"""The findings on the trials of a search; `analysis.audit` has those on its final runs."""

from collections.abc import Iterator, Mapping, Sequence
from itertools import product

import numpy as np

from distopt.analysis.evidence import Finals
from distopt.analysis.findings import EDGE, Finding
from distopt.analysis.goal import GROWTH, HOLD, SPAN, Goal
from distopt.analysis.tuning.tuned import Tuned, by_label
from distopt.analysis.verdicts import Verdict
from distopt.errors import listed
from distopt.schema.costs import TIME

CLEAR = 1.25  # ratio of times from which a method has lost to its special case
GROSS = 2.0  # the same for a loss in a single search
DISAGREE = 1.5  # ratio of the slowest search's time to the fastest one's
UNEVEN = 2.0  # ratio of the trials that searches made, from which they cannot have been allowed equally many
UNEQUAL_TIME = Finding(
    "unequal", None, "runs had equal samples, not equal time; with a schedule, set schedule.length and stop.seconds"
)
#: by contender and inner optimizer: the keys that its search could set, each with its list of values or else empty
InnerSpaces = Mapping[str, Mapping[str, Mapping[str, str]]]


def audit_trials(searches: Sequence[Tuned], goal: Goal, min_rounds: Mapping[str, int]) -> list[Finding]:
    """Return the findings; `min_rounds` are the contenders', by label."""
    grouped = by_label(searches)
    findings = audit_goal(searches, goal)
    if goal.target is not None and goal.axis == TIME and not goal.equal:
        findings.append(UNEQUAL_TIME)
    for label, own in grouped.items():
        findings += _find_edges(label, own)
        facts = (*_of_search(own, goal, min_rounds[label]), *_special(own, grouped, goal), *_repeats(own, goal))
        findings += [Finding(kind, label, words) for kind, words in facts]
    return findings


def audit_goal(searches: Sequence[Tuned], goal: Goal) -> list[Finding]:
    """Return the findings on a goal that is too easy, or that trials miss or lose again."""
    findings = [Finding(kind, None, words) for kind, words in _of_goal(searches, goal)]
    for label, own in by_label(searches).items():
        if count_exploded_trials([search for search in own if not search.has_scored], goal):
            findings.append(Finding("unstable", label, "trials reach the target and then become unstable"))
    return findings


def compare_trials(tunings: Sequence[tuple[Sequence[Tuned], Mapping[str, int]]]) -> list[Finding]:
    """Return a finding for each contender that was allowed fewer trials than one of another tuning in its table.

    Args:
        tunings: the searches of each, and the trials that were allowed by label. Where these were not recorded, the
            longest search stands for them; it may have ended early, or have added special cases.
    """
    allowed, recorded = dict[str, int](), set[str]()
    for searches, trials in tunings:
        longest = max(len(search.trials) for search in searches)
        allowed |= {search.label: trials.get(search.label, longest) for search in searches}
        recorded |= {search.label for search in searches} & trials.keys()
    favoured = max(allowed, key=allowed.__getitem__)
    most, findings = allowed[favoured], []
    for label, count in allowed.items():
        if 0 < count < most and ({label, favoured} <= recorded or UNEVEN * count <= most):
            words = f"unequal numbers of trials: it had {count}, and {favoured} had {most}; tune it with trials={most}"
            findings.append(Finding("trials", label, words))
    return findings


def compare_spaces(spaces: InnerSpaces) -> Iterator[Finding]:
    """Yield a finding for each contender whose inner optimizer had less freedom than the same one of a rival."""
    for label in spaces:
        narrower: dict[str, list[str]] = {}
        for rival, inner in product(spaces, spaces[label]):
            own, of_rival = spaces[label][inner], spaces[rival].get(inner, {})
            if keys := [key for key in of_rival if own.get(key) not in ("", of_rival[key])]:
                narrower.setdefault(rival, keys)
        for rival, keys in list(narrower.items())[:1]:
            fact = f"unequal search spaces: {rival} could try other values of {listed(keys)}"
            yield Finding("trials", label, f"{fact}; give all methods the same values, or none")


def count_exploded_trials(searches: Sequence[Tuned], goal: Goal) -> int:
    """Return how many trials have a run that reached the target, and has no score because it is unstable."""
    if goal.target is None:
        return 0
    target_cost = goal.sign * goal.target
    trials = [trial for search in searches for trial in search.trials]
    return sum(
        any(run.has_exploded and goal.sign * run.best <= target_cost for run in trial.scores) for trial in trials
    )


def _of_goal(searches: Sequence[Tuned], goal: Goal) -> Iterator[tuple[str, str]]:
    name = goal.metric.name
    scores = [score for each in searches for trial in each.trials for score in trial.scores]
    reached = [goal.sign * each.best for each in scores if np.isfinite(each.best)]
    if not reached:
        return
    best = goal.sign * min(reached)
    level, what = (best, f"the best {name}, {best:.4g},") if goal.target is None else (goal.target, "the target")
    untrained = float(np.nanmedian([each.first for each in scores])), "the untrained model"
    baselines = [each for each in (goal.trivial, untrained) if each and goal.sign * level >= goal.sign * each[0]]
    for value, predictor in baselines[:1]:
        remedy = "raise the budget" if goal.target is None else "set a harder target"
        yield "trivial", f"{what} is no better than {predictor} ({name} {value:.4g}); {remedy}"
    if goal.target is None:
        return
    if not any(search.has_scored for search in searches):
        cause = f"nobody reached the target: the best {name} was {best:.4g}"
        if goal.sign * best <= goal.sign * goal.target:
            rule = f"no setting kept the target from a time t until {HOLD} t with enough of its seeds"
            if count_exploded_trials(searches, goal):
                rule = "no setting that reached the target was stable for the whole budget"
            cause = f"the target did not hold: the best {name} was {best:.4g}, but {rule}"
        yield "unreached", f"{cause}; ease it, or raise the budget"
    if goal.axis != TIME:
        return
    if not baselines and any(goal.value(each.final) <= GROWTH * goal.earliest for each in searches):
        yield (
            "trivial",
            f"the target is reached at the first evaluation, after 1/{SPAN} of the budget; lower the budget",
        )


def _edges(own: Sequence[Tuned]) -> str:
    values: dict[str, list[str]] = {}
    for key, value in dict.fromkeys(edge for search in own for edge in search.edges.items()):
        values.setdefault(key, []).append(value)
    return ", ".join(f"{key}={' or '.join(found)}" for key, found in values.items())


def _find_edges(label: str, own: Sequence[Tuned]) -> list[Finding]:
    """Return a finding if most searches have ended on an edge."""
    if 2 * sum(bool(search.edges) for search in own) <= len(own):
        return []
    keys = dict.fromkeys(key for search in own for key in search.edges)
    return [Finding("edge", label, EDGE.format(_edges(own)), tuple(keys))]


def _of_search(own: Sequence[Tuned], goal: Goal, min_rounds: int) -> Iterator[tuple[str, str]]:
    trials = [trial for each in own for trial in each.trials]
    if 2 * (failed := sum(trial.failed for trial in trials)) > len(trials):
        how = "failed" if goal.target is None else "failed or missed the target"
        yield "failed", f"{failed} of {len(trials)} trials {how}, so it may do better; give ranges in which it learns"
    runs = [score for each in own for score in each.final or each.default if score.ending != "failed"]
    if runs and (rounds := float(np.median([score.rounds for score in runs]))) < min_rounds:
        yield "rounds", f"its runs have {rounds:.0f} rounds, and the method needs about {min_rounds}; raise the budget"


def _special(own: Sequence[Tuned], grouped: Mapping[str, Sequence[Tuned]], goal: Goal) -> Iterator[tuple[str, str]]:
    """Yield the contenders that beat this one with a setting that it could have taken itself."""
    for label in dict.fromkeys(label for each in own for label in each.included):
        pairs = [
            (a, b) for a, b in zip(own, grouped[label], strict=True) if b.final and a.included.get(label) == b.chosen
        ]
        if 2 * sum(_lost(a, b, goal) for a, b in pairs) > len(own):
            mine, theirs = (float(np.median([goal.value(pair[i].final) for pair in pairs])) for i in (0, 1))
            yield "special", f"it loses to its special case {label} ({mine:.4g} against {theirs:.4g})"
        elif goal.target is not None:
            times = [(goal.value(a.final), goal.value(b.final), a.search + 1) for a, b in pairs]
            cap = SPAN * goal.earliest or np.inf  # a miss proves no more than this
            lost = [f"{a:.4g} against {b:.4g} in search {i}" for a, b, i in times if min(a, cap) > GROSS * b]
            if lost:
                yield "special", f"it loses to its special case {label} ({listed(lost)})"


def _lost(one: Tuned, other: Tuned, goal: Goal) -> bool:
    mine, theirs = goal.value(one.final), goal.value(other.final)
    if goal.target is not None:
        return mine > CLEAR * theirs
    if not np.isfinite([mine, theirs]).all():
        return bool(np.isfinite(theirs))
    own = Finals([dict(enumerate(score.value for score in one.final))], goal.sign)
    of_other = Finals([dict(enumerate(score.value for score in other.final))], goal.sign)
    return own.compare(of_other).verdict is Verdict.BEHIND


def _repeats(own: Sequence[Tuned], goal: Goal) -> Iterator[tuple[str, str]]:
    """Yield a finding if the searches differ by more than a factor, or for last values by more than their seeds."""
    values = sorted(goal.value(each.final) for each in own)
    low, high = values[0], values[-1]
    if low == high:
        return
    if goal.target is None and np.isfinite(values).all():
        ends = [goal.interval([score.value for score in each.final]) for each in own]
        differ = max(each.low for each in ends) > min(each.high for each in ends)
    else:
        differ = goal.target is None or high > DISAGREE * low
    if differ:
        yield "repeats", f"its searches disagree ({listed(f'{value:.4g}' for value in values)})"
