"""What folders hold for a comparison: tunings with their final runs, and other runs."""

import os
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from distopt.analysis.comparison.concealed import Concealer
from distopt.analysis.goal import has_search_settings
from distopt.analysis.tuning import record
from distopt.analysis.tuning.recovered import recovered
from distopt.analysis.tuning.result import TuningResult, assembled
from distopt.analysis.tuning.stored_study import find_studies, is_of_study, read_study
from distopt.errors import ResultsError
from distopt.runs.results import Run, load_all

Source = Run | TuningResult | str | Path
ONLY_TRIALS = "these are only trials; for their result, repeat the tune, advise or benchmark command that made them"


class Sources(NamedTuple):
    """What was found."""

    runs: Sequence[Run]  # that belong to no tuning
    tunings: Sequence[TuningResult] = ()
    finals: Mapping[Path, Run] = {}  # of the tunings, by folder
    problems: Sequence[str] = ()  # a line for each path that could not be read
    notes: Sequence[str] = ()

    @property
    def every(self) -> list[Run]:
        """All runs that are shown."""
        return [*self.finals.values(), *self.runs]

    @property
    def empty(self) -> bool:
        """Whether there is nothing to show."""
        return not (self.runs or self.tunings)

    def whole(self) -> "Sources":
        """Return itself; raises ResultsError if something could not be read."""
        if self.problems:
            raise ResultsError("\n".join(self.problems))
        return self


def gather(given: Sequence[Source], *, trials: bool = False, read: Callable[[Run], object] = id) -> Sources:
    """Read the tunings, studies and runs at and below some folders. A run that is given by itself is an ordinary run.

    Args:
        given: folders, runs, or results of tunings.
        trials: take all runs of tunings as ordinary runs.
        read: reads the tables that will be needed of a run, so that a damaged one is found now.
    """
    tunings = [] if trials else [each for each in given if isinstance(each, TuningResult)]
    paths = [Path(each) if isinstance(each, TuningResult) else each for each in given if each not in tunings]
    tunings = [part for each in tunings for part in (assembled(each.records) if each.names else [each])]
    folders = [each for each in paths if not isinstance(each, Run)]
    studies = {} if trials else find_studies(folders)
    without_runs = [path for path in studies if not any(Path(path).rglob("run.json"))]
    folders = [path for path in folders if path not in without_runs]
    loaded, problems = load_all([*folders, *filter(Path.is_dir, _finals(tunings))])
    named = {os.path.realpath(path) for path in (*folders, *_finals(tunings))}
    below: dict[Path, list[Run]] = {}
    for run in () if trials else loaded:
        if os.path.realpath(run.folder) not in named and is_of_tuning(run):
            below.setdefault(run.folder.parent, []).append(run)
    records = []
    for folder, own in sorted(below.items()):
        try:
            stored = record.read(folder)
            records += [*recovered(folder, own, stored), *stored]
        except ResultsError as error:
            problems.append(str(error))
    for study in _list_distinct(studies):
        try:
            tunings += assembled(read_study(study, records))
            records = [each for each in records if not is_of_study(each, study)]
        except ResultsError as error:
            problems.append(str(error))
    tunings += assembled(records)
    wanted, inside = {*_finals(tunings)}, {run for own in below.values() for run in own}
    finals = [run for run in loaded if run.folder in wanted]
    hidden = inside - {*finals}
    runs = [each for each in paths if isinstance(each, Run)]
    runs += [run for run in loaded if run not in hidden and run.folder not in wanted]
    notes = [f"{len(hidden):,} runs of trials are not shown; --trials shows them"] if hidden else []
    if hidden and not (runs or tunings):
        runs, notes = loaded, [ONLY_TRIALS]
    elif not trials and (part := next(filter(is_of_tuning, runs), None)):
        notes.append(
            f"single runs count as ordinary ones; for their tuning's target and audit give {part.folder.parent}"
        )
    damaged = {run: told for run in (*finals, *runs) if (told := _damage(run, read))}
    concealer = Concealer([*finals, *runs])
    sound = {run.folder: concealer.conceal_run(run) for run in finals if run not in damaged}
    runs = [concealer.conceal_run(run) for run in runs if run not in damaged]
    return Sources(runs, [*map(concealer.conceal_tuning, tunings)], sound, [*problems, *damaged.values()], notes)


def _list_distinct(studies: Mapping[str | Path, Sequence[Path]]) -> list[Path]:
    """Return each study once, spelt as the folders of its runs are."""
    by_real_path = {os.path.realpath(study): study for own in studies.values() for study in own}
    return list(by_real_path.values())


def _finals(tunings: Sequence[TuningResult]) -> list[Path]:
    records = [record for each in tunings for record in each.records]
    return [path for record in records for label in record.contenders for path in record.finals(label)]


def is_of_tuning(run: Run) -> bool:
    """Return whether a tuning may have made a run: it has no name, and the settings of a search."""
    ordinary = run.config.get("name") or (not has_search_settings(run) and "validation" in [*run.columns["split"]])
    return not ordinary and any((run.folder.parent / name).exists() for name in (record.NAME, record.JOURNAL))


def _damage(run: Run, read: Callable[[Run], object]) -> str | None:
    try:
        read(run)
    except ResultsError as error:
        return str(error)
    return None
