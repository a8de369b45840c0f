"""All runs of a study; what is finished is found in its folder and not repeated."""

import hashlib
import json
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from rich.console import Console

from distopt.config import fingerprint, validate
from distopt.errors import ResultsError, listed
from distopt.files import formats
from distopt.files.atomic import write_atomically
from distopt.files.untrusted import BROKEN, read_mapping, reason
from distopt.runner.finished import History
from distopt.runner.sweep import duration
from distopt.runs.provenance import code_of
from distopt.study.plan import Study, Workload
from distopt.study.transfer import offered
from distopt.tuning import notes, outcome
from distopt.tuning.audit import Finding, audit
from distopt.tuning.goal import Goal
from distopt.tuning.protocol import Tuning, retune, tune
from distopt.tuning.tuned import Tuned

DERIVED = ("target", "within", "horizon", "equal")  # the parts of a goal that only a tuning finds


class Result(NamedTuple):
    """What was found on a workload."""

    workload: Workload
    goal: Goal  # with the target, also if that was derived
    tuned: list[Tuned]  # every search of every contender
    sources: tuple[str, ...] = ()  # the workloads whose best settings these have tried

    @property
    def group(self) -> frozenset[str]:
        """The workloads whose searches are not independent of these, with its own."""
        return frozenset((self.workload.name, *self.sources))

    @property
    def findings(self) -> list[Finding]:
        """What speaks against it."""
        return audit(self.tuned, self.goal, {each.label: each.min_rounds for each in self.workload.contenders})


def carry_out(study: Study, console: Console, *, any_code: bool = False) -> Iterator[Result]:
    """Tune on every workload, and yield what each of them gives.

    A finished workload is kept in `searches/NAME.json`, from which the study resumes without the folders of its runs.
    When a group of `transfer` is complete, its workloads are yielded again, with the results that replace the first.

    Args:
        study: what to tune.
        console: shows a line per trial.
        any_code: also resume from workloads that another version of the code computed.

    Raises:
        ConfigError: no optimizer suits a workload.
        Interrupted: the runs were interrupted; they go on when this is called again.
    """
    names, done = study.asked.workloads, dict[str, Result]()
    for i, name in enumerate(names, start=1):
        console.rule(f"{name}, workload {i} of {len(names)}", align="left", style="dim")
        workload, path = study.workload(name), study.output / "searches" / f"{name}.json"
        marks = _marks(workload)
        result = _stored(path, workload, marks, any_code=any_code)
        if result is None:
            result = Result(workload, *tune(workload.contenders, workload.settings, workload.goal, console))
            _store(study, path, result, marks)
        done[name] = result
        yield result
        group = next((each for each in study.asked.transfer if name in each and {*each} <= {*done}), ())
        for member in group:
            others = [done[other] for other in group if other != member]
            yield _transferred(study, done[member], others, console, any_code=any_code)


def _transferred(study: Study, own: Result, others: Sequence[Result], console: Console, *, any_code: bool) -> Result:
    """Return a workload's result after its searches have tried the best settings of other workloads."""
    workload, sources = own.workload, tuple(each.workload.name for each in others)
    console.rule(f"{workload.name}, transfer from {listed(sources)}", align="left", style="dim")
    more = [offered(workload, each, [(other.workload, other.tuned) for other in others]) for each in own.tuned]
    marks = _marks(workload) | {"transfer": _hashed([[each.portable for each in own.tuned], more])}
    path = study.output / "searches" / "transfer" / f"{workload.name}.json"
    result = _stored(path, workload, marks, any_code=any_code)
    if result is None:
        tuning = retune(workload.contenders, workload.settings, Tuning(own.goal, own.tuned), more, console)
        result = Result(workload, *tuning)
        _store(study, path, result, marks, own.tuned)
    return result._replace(sources=sources)


def _marks(workload: Workload) -> dict[str, str]:
    """Return hashes of all that was asked for on a workload, and of the code that computes it."""
    every = [variant for each in workload.contenders for variant in (each, *each.variants)]
    configs = [validate(each.config()) for each in every]
    spaces = [(each.label, sorted(each.space.items()), each.includes) for each in every]
    told = {
        "asked": (spaces, [*map(fingerprint, configs)], workload.settings._replace(processes=1)),
        "code": [*map(code_of, configs)],
    }
    return {key: _hashed(value) for key, value in told.items()}


def _hashed(value: object) -> str:
    return hashlib.sha256(json.dumps(value).encode()).hexdigest()[:16]


def _stored(path: Path, workload: Workload, marks: dict[str, str], *, any_code: bool) -> Result | None:
    try:
        kept = read_mapping(path) if path.exists() else {}
        if any(kept.get(key) != mark for key, mark in marks.items() if key != "code" or not any_code):
            return None
        goal = workload.goal._replace(**{key: kept["goal"][key] for key in DERIVED})
        return Result(workload, goal, [Tuned.from_json(each) for each in kept["searches"]])
    except BROKEN as error:
        raise ResultsError(f"{path}: cannot be read ({reason(error)}); remove it to repeat the workload") from None


def _store(study: Study, path: Path, result: Result, marks: dict[str, str], replaced: Sequence[Tuned] = ()) -> None:
    """Write a result, and its audit into the folders of its final runs and of those that it replaces."""
    rows = outcome.table(result.tuned, result.goal)
    winner, verdict = outcome.verdict_of(rows, result.findings, result.workload.settings.searches)
    notes.write(outcome.final_folders([*result.tuned, *replaced]), winner, verdict, result.findings)
    path.parent.mkdir(parents=True, exist_ok=True)
    formats.stamp_folder("study", study.output)
    goal = {key: getattr(result.goal, key) for key in DERIVED}
    kept = marks | {"goal": goal, "searches": [each.portable for each in result.tuned]}
    write_atomically(path, json.dumps(kept, separators=(",", ":")).encode())


def cost(study: Study) -> str:
    """Return in words about how many runs a study takes, how long they take if that is known, and how many are there.

    Fewer are made where an optimizer cannot run, or a search ends early; more for special cases, transfer and a derived
    target. Those that are there tell the time; some of them may have other settings.
    """
    names = study.asked.workloads
    needed = sum(study.settings(name).runs * study.most(name) for name in names)
    history = History(study.output / name for name in names)
    words = f"about {needed:,} runs"
    if history.mean is None:
        return f"{words}; the first ones will tell how long they take"
    whole = duration(history.mean * needed / study.settings(next(iter(names))).processes)
    return f"{words}, about {whole} for all; its folder has {history.made:,}"
