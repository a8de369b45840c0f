"""The jobs that need transformers: describe, convert and export a model. Each writes its result into a folder."""

import json
import sys
import warnings
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import numpy as np
import transformers
from safetensors.numpy import save_file

from distopt.errors import ConfigError
from distopt.pytorch.conversion import convert_module
from distopt.pytorch.converted import ConversionError
from distopt.pytorch.hf import loading
from distopt.pytorch.hf.describing import describe
from distopt.pytorch.hf.exporting import export
from distopt.pytorch.hf.layout import OWN, PROBLEM, RESULT, WEIGHTS
from distopt.pytorch.records import DataSignature, dump_module
from distopt.records import Kind
from distopt.system.files import digest
from distopt.system.files.untrusted import reason
from distopt.system.terminal import say

Settings = Mapping[str, Any]


def main(given: str) -> None:
    """Do the job that `jobs.run` describes; what is wrong with the model goes into its folder."""
    job, settings, folder, arguments = json.loads(given)
    verbosity = transformers.logging.get_verbosity()
    transformers.logging.set_verbosity_error()
    try:
        with warnings.catch_warnings(action="ignore"):
            jobs: dict[str, Any] = {"describe": describe, "convert": convert, "export": export}
            jobs[job](settings, Path(folder), **arguments)
    except (ConfigError, ValueError) as error:
        told = str(error) if isinstance(error, ConfigError) else f"model.id={settings['id']}: {error}"
        Path(folder, PROBLEM).write_text(told, encoding="utf-8")
    finally:
        transformers.logging.set_verbosity(verbosity)


def convert(settings: Settings, folder: Path, shape: list[int], classes: int, kind: Kind) -> None:
    """Write a model's graphs and arrays. The pretrained ones lie beside the folder, once for all conversions."""
    say(f"{settings['id']}: loading and converting it, once for these settings", file=sys.stderr, flush=True)
    loaded = loading.model(settings, classes, kind)
    tokens, call = loading.vocabulary(loaded.module.config), loading.call(loaded.module.config, kind)
    try:
        found = convert_module(lambda: loaded.module, DataSignature(tuple(shape), classes, kind), call, tokens)
    except ConversionError as error:
        (folder / RESULT).write_text(json.dumps({"obstacle": error.obstacle}), encoding="utf-8")
        return
    assert found.initial is not None
    arrays = {loading.plain(name): array for name, array in {**found.frozen, **found.initial(0)}.items()}
    module = loading.rename_arrays(found.module, loaded.fresh)
    saved = sorted({*module.arrays.state_dict.values()} - {*loaded.fresh})
    content = digest.of_arrays([np.array(saved), *(arrays[name].ravel() for name in saved)])
    shared = f"weights-{content[:24]}.safetensors"
    if not (folder.parent / shared).exists():
        _save({name: arrays[name] for name in saved}, folder / WEIGHTS).rename(folder.parent / shared)
    _save({name: array for name, array in arrays.items() if name not in saved}, folder / OWN)
    files = dict.fromkeys(arrays, OWN) | dict.fromkeys(saved, f"../{shared}")
    (folder / RESULT).write_text(json.dumps({"module": dump_module(module), "files": files}), encoding="utf-8")


def _save(arrays: dict[str, np.ndarray], file: Path) -> Path:
    from safetensors import SafetensorError

    try:
        save_file(arrays, file)
    except SafetensorError as error:
        raise ConfigError(f"{file}: cannot be written ({reason(error)}); set XDG_CACHE_HOME to another place") from None
    return file
