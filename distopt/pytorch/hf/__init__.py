"""Pretrained Hugging Face models; needs the extra `hf`. A conversion is cached, so that later runs import no torch."""

import json
import zlib
from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any
from weakref import WeakValueDictionary

import numpy as np

from distopt.adapters.settings import DEFAULT, Adapter
from distopt.errors import ConfigError
from distopt.pytorch.converted import ConversionError, Converted
from distopt.pytorch.hf import jobs
from distopt.pytorch.hf.layout import RESULT
from distopt.pytorch.records import parse_module
from distopt.records import Kind
from distopt.schema.choices import packaged
from distopt.settings import TEXT, Check, flat, list_of, number, one_of, or_null, problem, whole
from distopt.system.files import hub, memory
from distopt.system.files.untrusted import BROKEN, in_words, reason
from distopt.tasks.alignment import aligned
from distopt.tasks.backend import Arrays

NAMES = or_null(list_of(TEXT, "a list of names", least=1))
CHECKS: Mapping[str, Check] = {
    "id": TEXT._replace(words="a name on the hub, such as distilbert/distilgpt2, or a folder"),
    "revision": or_null(Check("a branch, tag or commit", lambda value: TEXT.accepts(value) or whole().accepts(value))),
    "task": or_null(one_of("causal_lm", "classification")),
    "freeze": NAMES,
    "lora.rank": or_null(whole(1, 4096)),
    "lora.alpha": or_null(number(0, above=True)),
    "lora.dropout": number(0, 1, below=True),
    "lora.targets": NAMES,
}
COPIES = 3  # of the float32 weights while converting: PyTorch's, JAX's, and their gradients
_loaded: "WeakValueDictionary[tuple[Path, str], np.ndarray]" = WeakValueDictionary()


def check_settings(settings: Mapping[str, Any]) -> list[str]:
    """Return all problems with the group `model`, without reading a file."""
    given, defaults = flat(settings), flat(packaged("model/hf")["model"])
    problems = [f"model.{key}: no such key; model=hf has {', '.join(CHECKS)}" for key in given if key not in defaults]
    problems += filter(None, (problem(f"model.{key}", given.get(key), check) for key, check in CHECKS.items()))
    idle = [key for key in CHECKS if key.startswith("lora.") and given.get(key) != defaults[key]]
    if idle and given.get("lora.rank") is None:
        problems.append(f"model.{idle[0]}={given.get(idle[0])}: has no effect without LoRA; add model.lora.rank=8")
    return problems


def described(settings: Mapping[str, Any], adapter: Adapter = DEFAULT) -> dict[str, Any]:
    """Return a model's number of `parameters`, and the fields of its `Tokenizer` or image `Processor`."""
    pinned = hub.pinned(settings)
    source = {key: pinned[key] for key in hub.SOURCE}
    found = {key: _hashable(value) for key, value in _result(jobs.cached("describe", source)).items()}
    found |= {"model": settings["id"], "task": settings["task"], "labels": found["labels"] * adapter.id2label}
    if "tokenizer" in found:
        template = None if adapter.chat_template is None else found["template"] * adapter.chat_template
        return found | {"start": found["start"] * adapter.bos, "template": template}
    if settings["task"] == "causal_lm":
        raise ConfigError(f"model.task=causal_lm: {settings['id']} classifies images; leave it out")
    return found | {"model": pinned["id"], "revision": pinned["revision"]}


def _hashable(value: Any) -> Any:
    return (*map(_hashable, value),) if isinstance(value, list) else value


def converted(
    settings: Mapping[str, Any], shape: tuple[int, ...], classes: int, kind: Kind, adapter: Adapter
) -> Converted:
    """Return the conversion of a model for some data, or what runs it eagerly; raises ConfigError."""
    pinned = hub.pinned(settings)
    source = {key: pinned[key] for key in (*hub.SOURCE, "freeze", "lora")}
    if adapter.execution == "eager":
        return _prepare_eager(source, shape, classes, kind, adapter, None)
    job = {"shape": shape, "classes": classes, "kind": kind}
    folder = jobs.cached("convert", source, job, before=lambda: _require_memory(pinned))
    result = _result(folder)
    if obstacle := result.get("obstacle"):
        if adapter.execution == "converted":
            raise ConfigError(f"model.id={settings['id']}: {ConversionError(obstacle)}")
        return _prepare_eager(source, shape, classes, kind, adapter, obstacle)
    module = parse_module(result["module"])
    files = {name: folder / file for name, file in result["files"].items()}
    started = [*module.arrays.params, *module.arrays.state]

    def initial(seed: int) -> Arrays:
        return _redraw_fresh({name: _array(files[name], name) for name in started}, module.arrays.fresh, seed)

    return Converted(module, {name: _array(file, name) for name, file in files.items() if name not in started}, initial)


def _prepare_eager(
    source: Mapping[str, Any], shape: tuple[int, ...], classes: int, kind: Kind, adapter: Adapter, obstacle: str | None
) -> Converted:
    hub.require_extra()
    from distopt.pytorch.hf import eager

    prepared, first = eager.prepare(source, shape, classes, kind, adapter.late_changes)
    initial = partial(_redraw_fresh, first, prepared.module.arrays.fresh)
    return replace(prepared, initial=initial).replace_fields(obstacle=obstacle)


def _redraw_fresh(arrays: Arrays, fresh: Sequence[str], seed: int) -> Arrays:
    return {name: _redrawn(array, name, seed) if name in fresh else array for name, array in arrays.items()}


def _require_memory(settings: Mapping[str, Any]) -> None:
    parameters = described(settings)["parameters"]
    if (needed := COPIES * 4 * parameters) > (free := memory.free()):
        raise ConfigError(
            f"model.id={settings['id']}: converting its {parameters:,} parameters needs {in_words(needed)} of memory, "
            f"and {in_words(free)} are free; choose a smaller model or a larger machine"
        )


def _redrawn(array: np.ndarray, name: str, seed: int) -> np.ndarray:
    """Return a new draw of an array whose entries are independent and identically distributed: a permutation."""
    return np.random.default_rng([seed, zlib.crc32(name.encode())]).permuted(array)


def _array(file: Path, name: str) -> np.ndarray:
    """Return an array of the cache, which all conversions of a model share."""
    from safetensors import SafetensorError, safe_open

    if (found := _loaded.get(key := (file.resolve(), name))) is None:
        try:
            with safe_open(file, "numpy") as arrays:
                _loaded[key] = found = aligned(arrays.get_tensor(name))
        except (SafetensorError, *BROKEN) as error:
            raise _damaged(file, error) from None
    return found


def _result(folder: Path) -> Any:
    try:
        return json.loads((file := folder / RESULT).read_bytes())
    except BROKEN as error:
        raise _damaged(file, error) from None


def _damaged(file: Path, error: BaseException) -> ConfigError:
    return ConfigError(f"model=hf: {file} cannot be read ({reason(error)}); remove {jobs.root()} to convert it again")
