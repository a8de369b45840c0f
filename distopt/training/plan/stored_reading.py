"""A file that a stored run has read is read in the same way again, whatever today's detection would find."""

from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

from distopt.datasets.spec import FILE_KEYS, DataSpec, InputFile
from distopt.errors import ConfigError
from distopt.runs.moved import find_stored_run
from distopt.system.files import digest
from distopt.system.files.untrusted import BROKEN
from distopt.training.plan import preprocessing, weights


def adopt_stored_reading(spec: DataSpec[Any], config: Mapping[str, Any]) -> DataSpec[Any]:
    """Return a spec whose files have the encodings of the run that it resumes, replays or starts from."""
    if not spec.files:
        return spec
    with suppress(ConfigError, *BROKEN):  # whoever needs a damaged folder or file reports it
        if folder := find_stored_run(config) or _find_source_run(config):
            _, info = preprocessing.recorded(folder)
            spec = spec._replace(files=tuple(_adopt_encoding(file, info) for file in spec.files))
    return spec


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
