"""A file that a stored run has read is read in the same way again, whatever today's detection would find."""

from collections.abc import Callable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

from distopt.datasets.spec import FILE_KEYS, DataSpec, InputFile
from distopt.datasets.tabular.options import TableOptions
from distopt.errors import ConfigError
from distopt.migrations.preprocessing import hashed_few_samples, left_doubts, trusted_quotes
from distopt.runs.moved import find_stored_run
from distopt.system.files import digest
from distopt.system.files.untrusted import BROKEN
from distopt.training.plan import preprocessing, weights


def adopt_stored_reading(spec: DataSpec[Any], config: Mapping[str, Any]) -> DataSpec[Any]:
    """Return a spec whose files have the encodings of the run that it resumes, replays or starts from.

    A run that it resumes or replays also keeps its samples.
    """
    spec = spec._replace(settles_doubts=not _continues(config, left_doubts))
    spec = spec._replace(hashes_widely=not _continues(config, hashed_few_samples))
    if not isinstance(spec.options, TableOptions):
        return spec
    with suppress(ConfigError, *BROKEN):  # whoever needs a damaged folder or file reports it
        resumed = find_stored_run(config)
        if folder := resumed or _find_source_run(config):
            stored_config, info = preprocessing.recorded(folder)
            spec = spec._replace(files=tuple(_adopt_encoding(file, info) for file in spec.files))
            if resumed and trusted_quotes(stored_config) and _find_stored_key(spec.file, info):
                spec = spec.with_options(trusts_quotes=True)
    return spec


def _continues(config: Mapping[str, Any], is_such: Callable[[Mapping[str, Any]], bool]) -> bool:
    """Return whether a configuration resumes or replays a run of some kind; a stored replay does both."""
    for folder in filter(None, (config.get("resume"), config.get("launcher", {}).get("trace"))):
        with suppress(*BROKEN):
            stored_config, _ = preprocessing.recorded(Path(folder).expanduser())
            if stored_config and is_such(stored_config):
                return True
    return False


def _find_source_run(config: Mapping[str, Any]) -> Path | None:
    """Return the folder of the run whose preprocessing the data inherit."""
    if config.get("init_from") and not config.get("refit_preprocessing"):
        return weights.file_of(config["init_from"]).parent
    return Path(config["teacher"]).expanduser() if config.get("teacher") else None


def _adopt_encoding(file: InputFile, info: Mapping[str, Any]) -> InputFile:
    key = _find_stored_key(file, info)
    charset = info.get("detected", {}).get(key, {}).get("encoding")
    return file._replace(charset=charset) if isinstance(charset, str) and charset != "raw" else file


def _find_stored_key(file: InputFile, info: Mapping[str, Any]) -> str | None:
    """Return the key, such as `validation_file`, by which a run has read a file of this content."""
    contents = info.get("contents") or {}
    for key in (file.key, *FILE_KEYS):
        if contents.get(f"dataset.{key}") == digest.of_file(file.path):
            return key
    return None
