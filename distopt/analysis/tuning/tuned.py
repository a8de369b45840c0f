"""The result of one search, as plain values that pass between processes and into files."""

import math
from collections.abc import Iterable, Mapping, Sequence
from pathlib import PurePath
from typing import Any, NamedTuple

from distopt.analysis.goal import Goal, Score
from distopt.analysis.labels import Known
from distopt.schema.overrides import NO_OVERRIDES, Overrides

SEARCHES = 1_000_000  # offset of the seeds of each repetition


class Trial(NamedTuple):
    """A setting with its runs, one per seed."""

    setting: Overrides
    scores: tuple[Score, ...]

    @property
    def failed(self) -> bool:
        """Whether a run diverged, failed, or missed the target in the whole budget."""
        return any(each.ending in ("failed", "missed") for each in self.scores)


class Tuned(NamedTuple):
    """One search of one contender."""

    label: str
    search: int  # the number of the repetition, from 0
    trials: tuple[Trial, ...] = ()
    default: tuple[Score, ...] = ()  # of the trial with the untuned defaults, unless a pruner dropped it
    chosen: Overrides | None = None  # None: no trial ended with a value
    final: tuple[Score, ...] = ()  # of the chosen setting, with other seeds and on other held-out samples
    samples: int = 0  # drawn in all runs but the final ones
    edges: Overrides = NO_OVERRIDES  # the chosen overrides beyond which valid values were not tried
    included: Mapping[str, Overrides] = {}  # by label, the best setting of each contender that is a special case of it
    added: tuple[Score, ...] = ()  # final runs with the next seeds, which stop once the target has held

    @property
    def reported(self) -> tuple[Score, ...]:
        """All runs that rank the chosen setting."""
        return self.final + self.added

    @property
    def seeds(self) -> int:
        """The number of those runs; a re-timed time has none."""
        return sum(score.ending != "re-timed" for score in self.reported)

    @property
    def finished(self) -> bool:
        """Whether there is a choice, and none of the runs that report it failed."""
        return self.chosen is not None and all(each.ending != "failed" for each in self.final)

    @property
    def scores(self) -> tuple[Score, ...]:
        """The runs by which the setting was chosen."""
        return next((trial.scores for trial in self.trials if trial.setting == self.chosen), ())

    @property
    def has_scored(self) -> bool:
        """Whether most runs of the chosen trial have a score, or most final runs; else the search has missed."""
        return _are_mostly_scored(self.scores) or _are_mostly_scored(self.final)

    @property
    def portable(self) -> "Tuned":
        """The same without the folders of its runs."""
        trials = tuple(trial._replace(scores=_bare(trial.scores)) for trial in self.trials)
        return self._replace(
            trials=trials, default=_bare(self.default), final=_bare(self.final), added=_bare(self.added)
        )

    @property
    def stored(self) -> "Tuned":
        """The same with only the names of the folders of its final runs, so that it can be moved with them."""
        final = tuple(each._replace(folder=each.folder and PurePath(each.folder).name) for each in self.final)
        return self.portable._replace(final=final)

    def list_best_first(self, goal: Goal) -> list[Trial]:
        """Return the chosen trial, which more seeds may have decided, and then the others from the best on."""
        return sorted(ranked(self.trials, goal), key=lambda trial: trial.setting != self.chosen)

    @classmethod
    def from_json(cls, stored: list[Any], labels: Known) -> "Tuned":
        """Return the search that JSON has turned into lists, and its label into one of the texts of `labels`."""
        found = cls(*stored)
        return found._replace(
            label=labels[found.label],
            trials=tuple(Trial(Overrides.parse(setting), _scores(scores)) for setting, scores in found.trials),
            chosen=None if found.chosen is None else Overrides.parse(found.chosen),
            default=_scores(found.default),
            final=_scores(found.final),
            added=_scores(found.added),
            edges=Overrides.parse(found.edges),
            included={label: Overrides.parse(setting) for label, setting in found.included.items()},
        )


def _are_mostly_scored(runs: Sequence[Score]) -> bool:
    return 2 * sum(math.isfinite(run.value) for run in runs) > len(runs)


def _bare(scores: Iterable[Score]) -> tuple[Score, ...]:
    return tuple(each._replace(folder=None) for each in scores)


def _scores(stored: Iterable[Any]) -> tuple[Score, ...]:
    return tuple(Score(*each) for each in stored)


def find_median_score(scores: Sequence[Score], goal: Goal) -> Score:
    """Return the run that stands for some runs of one setting; of two in the middle, the better one."""
    ordered = sorted(scores, key=lambda score: goal.worse(score.value, 0.0))
    return ordered[(len(ordered) - 1) // 2]


def ranked(trials: Iterable[Trial], goal: Goal) -> list[Trial]:
    """Return trials from the best to the worst; of equal ones the earlier comes first."""
    return sorted(trials, key=lambda trial: goal.cost(trial.scores))


def find_nearest_miss(trials: Iterable[Trial], goal: Goal) -> Overrides | None:
    """Return the setting that reports a search in which no trial holds the target; None if all have collapsed."""
    for trial in ranked(trials, goal):
        if all(math.isfinite(run.last) and not run.unstable for run in trial.scores):
            return trial.setting
    return None


def by_label(found: Iterable[Tuned]) -> dict[str, list[Tuned]]:
    """Return the searches of each contender."""
    grouped: dict[str, list[Tuned]] = {}
    for each in found:
        grouped.setdefault(each.label, []).append(each)
    return grouped
