"""Resumes a run that was cut off: in its folder, from its last sound checkpoint, else from its start."""

from collections.abc import Iterable, Mapping
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any, NamedTuple

import jax
import numpy as np
from omegaconf import DictConfig, OmegaConf
from rich.console import Console

from distopt import config as configuration
from distopt.config.identity import continues, list_adjustable
from distopt.config.recorded import changes_budget
from distopt.datasets import Dataset
from distopt.errors import DataError, ResultsError
from distopt.migrations.runs import has_comparable_samples
from distopt.migrations.settings import is_older
from distopt.records import COLUMNS, FINISHED, Checkpoint
from distopt.runner.contents import (
    describe_changed_value,
    find_changed_source,
    find_difference,
    hash_built,
    select_current,
)
from distopt.runner.extension import count_shared_commits, with_budgets_of
from distopt.runner.finished import History, Past
from distopt.runs import checkpoints, trust
from distopt.runs.checkpoint_plan import plan_checkpoints
from distopt.runs.code import copies
from distopt.runs.environment import list_concealed
from distopt.runs.growing_table import read_table
from distopt.runs.identity import (
    SAMPLES,
    Contents,
    describe_change,
    find_changes,
    hash_files,
    list_paths,
    names_code,
    read_contents,
)
from distopt.runs.moved import find_stored_run
from distopt.runs.provenance import code_of
from distopt.runs.recorder import unfinished
from distopt.runs.schema import EXTENDED, INFO, check_mapping
from distopt.schema import Affects, affects
from distopt.schema.run import RELEASE
from distopt.schema.spelling import spell_remedy
from distopt.settings import changed, flat
from distopt.system.files import bundle, formats
from distopt.system.files.bundle import Bundle
from distopt.system.files.lock import Lock, is_free
from distopt.system.files.untrusted import BROKEN, is_access_failure, read_mapping, reason
from distopt.training.plan import loading
from distopt.training.plan.experiment import Experiment

CHANGED = "resumed with other code or library versions"


class Cut(NamedTuple):
    """A run that was cut off, and that this process has locked."""

    folder: Path
    lock: Lock
    info: dict[str, Any]  # entries of `run.json` that stay
    start: Checkpoint | None  # None: no sound checkpoint, it starts over
    problems: list[str]  # a line for each checkpoint that is damaged, and for each change of code
    reason: str  # how it ended
    change: dict[str, Any]  # for its entry in `resumed`: the code that it had so far, if that is another one
    samples: int  # of the commits before `start`
    is_extended: bool = False  # whether a new run with a larger budget continues it, and it stays as it is


def earlier_attempt(config: Mapping[str, Any], console: Console) -> Path | None:
    """Return the unfinished run that a repeated command continues; None: it starts a new one.

    Who edits a model and repeats the command means a new run. A run with a name also resumes after an upgrade.

    Raises:
        ResultsError: the unfinished run of this name began with another version of the user's code or files.
    """
    if (config["resume"] and not changes_budget(config)) or not plan_checkpoints(config).is_on:
        return None
    if config["name"]:
        return _find_named_attempt(config)
    fingerprint, code = configuration.fingerprint(config), code_of(config)
    resumable = History([config["output"]], fingerprint).list_resumable(fingerprint)
    if same := select_current(resumable, config, code):
        told = f"resuming {same.folder}, which has the same settings; for a new run set name or output"
        console.print(told, markup=False, soft_wrap=True, highlight=False)
    elif explanation := explain_new_run(_list_with_checkpoints(config["output"]), config, code):
        console.print(explanation, markup=False, soft_wrap=True, highlight=False)
    return same.folder if same else None


def _find_named_attempt(config: Mapping[str, Any]) -> Path | None:
    folder = Path(config["output"]).absolute() / config["name"]
    if not unfinished(folder):
        return None
    info, stored = _read(folder)
    code_of(config)  # which imports the user's code, and so finds all of its files
    past = Past.of(folder, info)._replace(contents=read_contents(folder, stored, info))
    if key := find_changed_source(past, config):
        resume = spell_remedy("resume", folder)
        way = f"`distopt run {resume}` continues it with its copy" if names_code(key) else "restore that"
        began = f"its unfinished run began with {describe_change(key, config)}"
        raise ResultsError(f"name={config['name']}: {began}; {way}, or choose another name")
    return folder if continues(config, stored, list_concealed(info)) else None


def kept_code(config: DictConfig, console: Console) -> dict[str, Bundle]:
    """Return the copies of the user's code with which the run that `resume` names began; none without `resume`."""
    plain: Any = OmegaConf.to_container(config)
    folder = plain.get("resume")
    if not isinstance(folder, str) or not (plain.get("trust_code") or trust.is_own(Path(folder))):
        return {}
    found = copies(Path(folder), plain)
    for copy in found.values():
        with suppress(*BROKEN):
            paths = {} if copy.checksum else {copy.locate(file): source for file, source in copy.files.items()}
            if edited := next((path for path, source in paths.items() if path.read_bytes() != source), None):
                told = f"{edited.name} has changed; the run continues with its copy in {Path(folder, bundle.FOLDER)}"
                console.print(told, markup=False, soft_wrap=True, highlight=False)
    return found


def explain_new_run(folders: Iterable[Path], config: Mapping[str, Any], code: str) -> str | None:
    """Return a line about the first of some runs that could be resumed with these settings, but has other inputs."""
    for folder in folders:
        with suppress(ResultsError, *BROKEN):  # a damaged folder is nothing to continue
            if not (unfinished(folder) and checkpoints.exists(folder) and is_free(folder)):
                continue
            info, stored = _read(folder)
            cut = Past.of(folder, info)
            if continues(config, stored, list_concealed(info)) and (difference := find_difference(cut, config, code)):
                line = f"starting a new run, as the unfinished one was computed {difference}"
                way = f"`distopt run {spell_remedy('resume', folder)}` continues it"
                return line if cut.code == code else f"{line}; {way}"
    return None


def _list_with_checkpoints(output: str) -> list[Path]:
    """Return the runs that have a folder for checkpoints, the latest first."""
    return sorted((each.parent for each in Path(output).absolute().glob(f"[!.]*/{checkpoints.FOLDER}")), reverse=True)


def require_same_inputs(experiment: Experiment) -> None:
    """Raise ResultsError if an experiment resumes or replays a run that began with other data or weights."""
    config = experiment.config
    if (folder := find_stored_run(config)) is None:
        return
    try:
        info, stored = read_mapping(folder / "run.json"), read_mapping(folder / "config.yaml")
        past = Past.of(folder, info)
    except BROKEN:  # the trace is a CSV file, or its reader says what is wrong
        return
    data = experiment.problem.dataset
    unreplayed = [key for key in past.environment if not affects(key, Affects.REPLAY)]
    if value := describe_changed_value(past, config, list_adjustable(config) if config["resume"] else unreplayed):
        raise ResultsError(f"{folder}: the run began with {value}; set that again")
    recorded = dict(past.contents)
    if data and not has_comparable_samples(stored, are_in_memory=_is_in_memory(data)):
        recorded.pop(SAMPLES, None)
    for key in find_changes(recorded, hash_built(config, data)):
        if affects(key, Affects.REPLAY) and not names_code(key):
            if config["resume"]:
                raise _another_run(folder, describe_change(key, config))
            raise ResultsError(
                f"{folder}: the run began with {describe_change(key, config)}; restore them to replay it"
            )
    if data and (count := info.get("train_samples")) not in (None, data.size):
        raise _refuse_reading(folder, f"it had {count:,} training samples, and today's reading gives {data.size:,}")


def _is_in_memory(data: Dataset) -> bool:
    return not data.collate and all(isinstance(array, np.ndarray) for array in jax.tree.leaves(data.train))


def require_readable(config: Mapping[str, Any]) -> None:
    """Raise ResultsError if a run of an earlier release resumes, and today's reader refuses its unchanged file."""
    if config["resume"] and is_older(config) and config["dataset"].get("file"):
        try:
            loading.loaded(config)
        except DataError as error:
            raise _refuse_reading(Path(config["resume"]), str(error)) from None


def _refuse_reading(folder: Path, cause: str) -> ResultsError:
    """Return the error for a stored run whose samples cannot be read as they were."""
    remedy = f"to continue its weights, start a new run with {spell_remedy('init_from', folder)}"
    return ResultsError(f"{folder}: the run has read other samples than its data give now: {cause}\n{remedy}")


def pick_up(config: Mapping[str, Any], locks: ExitStack) -> Cut:
    """Take over the run that `resume` names, and lock it until `locks` closes.

    With another budget, `extend` chooses the checkpoint once the experiment is built.

    Raises:
        ResultsError: there is no run, it is still running or has finished, or its settings or data have changed.
    """
    folder, is_extended = Path(config["resume"]), changes_budget(config)
    info, stored = _read(folder)
    lock = Lock(folder)
    locks.callback(lock.release)
    if not (is_extended or unfinished(folder)):
        remedy = "; to train it for longer, add a larger budget" if info["status"] in FINISHED else ""
        raise ResultsError(f"resume={folder}: the run is {info['status']}, there is nothing left to do{remedy}")
    _require_files(folder, config, info.get("contents") or {})
    if not continues(with_budgets_of(config, stored), stored, list_concealed(info)) or _is_edited(config, stored, info):
        raise _another_run(folder, "other settings or data files")
    if is_extended:
        return Cut(folder, lock, {}, None, [], EXTENDED + folder.name, {}, 0, is_extended=True)
    kept: dict[str, Any] = {key: info[key] for key in ("started", "resumed", "fingerprint") if key in info}
    status = "killed" if info.get("status") == "running" else f"{info.get('status')}"
    words = f"the run was {status}" + (f" ({info['reason']})" if info.get("reason") else "")
    return _add_checkpoint(Cut(folder, lock, kept, None, [], words, {}, 0), config, info)


def _is_edited(config: Mapping[str, Any], stored: Mapping[str, Any], info: Mapping[str, Any]) -> bool:
    """Return whether a run's `config.yaml` no longer has its fingerprint, as far as that can be recomputed."""
    if is_older(stored) or list_concealed(info):
        return False
    adjustable = {key: value for key, value in flat(stored).items() if key in list_adjustable(stored)}
    as_begun = changed(with_budgets_of(config, stored), adjustable)
    return bool(configuration.fingerprint(as_begun) != info.get("fingerprint"))


def extend(cut: Cut, longer: Experiment) -> Cut:
    """Return a run with the last checkpoint that an experiment with a larger budget shares; raises ResultsError."""
    from distopt.runs import results  # imports pandas

    run = results.load(cut.folder)
    cut = _add_checkpoint(cut, longer.config, run.info, count_shared_commits(longer, run))
    if cut.start is None:
        warning = f"the longer run passes through no checkpoint of {cut.folder.name}, so training starts over"
        return cut._replace(problems=[*cut.problems, warning])
    earlier = [entry for entry in run.info.get("resumed", []) if entry.get("update", 0) <= cut.start.update]
    return cut._replace(info={"resumed": earlier})


def _add_checkpoint(cut: Cut, config: Mapping[str, Any], info: Mapping[str, Any], commits: int | None = None) -> Cut:
    """Return a run with its last sound checkpoint, of those that follow at most so many commits."""
    try:
        tables = {name: read_table(cut.folder / f"{name}.arrow") for name in COLUMNS}
    except BROKEN as error:
        if is_access_failure(error):
            raise ResultsError(f"resume={cut.folder}: a table cannot be read ({reason(error)}); try again") from None
        raise ResultsError(f"resume={cut.folder}: a table is damaged ({reason(error)}); start a new run") from None
    rows = {name: table.num_rows for name, table in tables.items() if table is not None}
    run = {"seed": config["seed"], "fingerprint": info["fingerprint"]}
    start, problems = checkpoints.latest(cut.folder, run, rows, commits)
    if start is None:
        return cut._replace(problems=problems)
    problems += [warning for warning in info.get("warnings", []) if warning.startswith(CHANGED)]
    change: dict[str, Any] = {}
    if info.get("code") != (code := code_of(config)):
        change = {"previous": {key: info.get(key) for key in ("code", "versions", "git")}}
        problems = [problem for problem in problems if not problem.startswith(CHANGED)]
        problems.append(_describe_code_change(config, start.update, f"code {info.get('code')}, now {code}"))
    table = tables["commits"]
    samples = sum(table["samples"][: start.rows["commits"]].to_pylist()) if table else 0
    return cut._replace(start=start, problems=problems, change=change, samples=samples)


def _describe_code_change(config: Mapping[str, Any], update: int, codes: str) -> str:
    doubt = "the result may differ from that of an uninterrupted run"
    if not is_older(config):
        return f"{CHANGED} after update {update} ({codes}): {doubt}"
    releases = f"release {config['release']}, now {RELEASE}"
    return f"{CHANGED} after update {update} ({releases}): {doubt}; the changelog lists the corrected results"


def _require_files(folder: Path, config: Mapping[str, Any], recorded: Contents) -> None:
    """Raise ResultsError unless the files of a configuration are there, with the contents that its run recorded."""
    paths, current = list_paths(config), hash_files(config)
    for key in find_changes(recorded, current):
        if key in current:
            raise _another_run(folder, describe_change(key, config))
        if key in paths:
            raise ResultsError(
                f"resume={folder}: {key}={paths[key]} is missing; add {key}= with the path that it has now"
            )


def _read(folder: Path) -> tuple[dict[str, Any], dict[str, Any]]:
    """Return `run.json` and `config.yaml`; raises ResultsError."""
    try:
        info, stored = read_mapping(folder / "run.json"), read_mapping(folder / "config.yaml")
    except BROKEN as error:
        words = f"run.json or config.yaml cannot be read ({reason(error)})"
        raise ResultsError(f"resume={folder}: {words}; start a new run") from None
    formats.require_known("run", info.get("schema"), folder / "run.json", "schema")
    check_mapping(folder / "run.json", info, INFO)
    return info, stored


def _another_run(folder: Path, what: str) -> ResultsError:
    return ResultsError(
        f"resume={folder}: the run began with {what}: its rest would be another run; bring them back, or start a new "
        "run in another folder"
    )
