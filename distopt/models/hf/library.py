"""The jobs that need transformers: describe, convert and export a model. Each writes its result into a folder."""

import json
import sys
import warnings
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import numpy as np
import torch
import transformers
from safetensors.numpy import load_file, save_file

from distopt.adapters.pytorch import convert as convert_module
from distopt.errors import ConfigError
from distopt.files import digest
from distopt.files.untrusted import reason
from distopt.models.hf import loading
from distopt.models.hf.layout import OWN, PROBLEM, RESULT, WEIGHTS
from distopt.records import Kind

Settings = Mapping[str, Any]
PROBLEM_TYPES = {
    "classes": "single_label_classification",
    "labels": "multi_label_classification",
    "numbers": "regression",
}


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


def describe(settings: Settings, folder: Path) -> None:
    """Write the tokenizer and the sizes of a model; its weights are not downloaded."""
    config, tokenizer = loading.config(settings), loading.tokenizer(settings)
    text, backend = config.get_text_config(), tokenizer.backend_tokenizer
    backend.no_truncation()
    backend.no_padding()
    with torch.device("meta"):
        parameters = transformers.AutoModel.from_config(config, trust_remote_code=False).num_parameters()
    if len(tokenizer) > text.vocab_size:
        raise ValueError(f"its tokenizer has {len(tokenizer):,} tokens, and the model only {text.vocab_size:,}")
    limits = getattr(text, "max_position_embeddings", None), tokenizer.model_max_length
    found = {"tokenizer": backend.to_str(), "vocabulary": text.vocab_size, "context": min(filter(None, limits))}
    ends = tokenizer.eos_token_id, tokenizer.sep_token_id, tokenizer.pad_token_id, 0
    found |= {"end": next(each for each in ends if each is not None), "parameters": parameters}
    found |= {"start": _start(tokenizer), "labels": _labels(config)}
    (folder / RESULT).write_text(json.dumps(found), encoding="utf-8")


def _start(tokenizer: Any) -> list[int]:
    """Return the special tokens that a tokenizer puts before a text."""
    found = tokenizer("a", return_special_tokens_mask=True)
    return [*found.input_ids[: [*found.special_tokens_mask, 0].index(0)]]


def _labels(config: Any) -> list[str]:
    """Return the names of the outputs of a pretrained text classifier; none for another model."""
    if not any(name.endswith("ForSequenceClassification") for name in config.architectures or ()):
        return []
    return [str(config.id2label.get(i, f"LABEL_{i}")) for i in range(max(config.id2label, default=-1) + 1)]


def convert(settings: Settings, folder: Path, shape: list[int], classes: int, kind: Kind) -> None:
    """Write a model's graphs and arrays. The pretrained ones lie beside the folder, once for all conversions."""

    def progress(words: str) -> None:
        print(f"{settings['id']}: {words}", file=sys.stderr, flush=True)

    progress("loading and converting it, once for these settings")
    loaded = loading.model(settings, classes, kind)
    tokens, call = loaded.module.config.get_text_config().vocab_size, loading.CALLS[kind == "tokens"]
    found = convert_module(lambda: loaded.module, tuple(shape), classes, kind, tokens, call, progress, strict=False)
    assert found.initial is not None
    arrays = {loading.plain(name): array for name, array in {**found.frozen, **found.initial(0)}.items()}
    told = json.loads(loading.plain(json.dumps(found.description))) | {"fresh": loaded.fresh}
    saved = sorted({*told["names"].values()} - {*loaded.fresh})
    content = digest.of_arrays([np.array(saved), *(arrays[name].ravel() for name in saved)])
    shared = f"weights-{content[:24]}.safetensors"
    if not (folder.parent / shared).exists():
        _save({name: arrays[name] for name in saved}, folder / WEIGHTS).rename(folder.parent / shared)
    _save({name: array for name, array in arrays.items() if name not in saved}, folder / OWN)
    told["files"] = dict.fromkeys(arrays, OWN) | dict.fromkeys(saved, f"../{shared}")
    (folder / RESULT).write_text(json.dumps(told), encoding="utf-8")


def export(settings: Settings, folder: Path, classes: int, kind: Kind, labels: list[str] | None) -> None:
    """Replace the weights in a folder by the whole model, adapters merged, with its configuration and tokenizer."""
    loaded, arrays = loading.model(settings, classes, kind), load_file(folder / WEIGHTS)
    (folder / WEIGHTS).unlink()
    for name, tensor in loaded.module.state_dict().items():
        if (array := arrays.get(loading.plain(name))) is not None:
            tensor.copy_(torch.from_numpy(array))
    module, tokenizer = loaded.merged(), loading.tokenizer(settings)
    if kind != "tokens":
        module.config.problem_type = PROBLEM_TYPES[kind]
        tokenizer.pad_token_id = module.config.pad_token_id
    if labels:
        module.config.id2label, module.config.label2id = dict(enumerate(labels)), {a: i for i, a in enumerate(labels)}
    module.save_pretrained(folder)
    tokenizer.save_pretrained(folder)


def _save(arrays: dict[str, np.ndarray], file: Path) -> Path:
    from safetensors import SafetensorError

    try:
        save_file(arrays, file)
    except SafetensorError as error:
        raise ConfigError(f"{file}: cannot be written ({reason(error)}); make room, or set XDG_CACHE_HOME") from None
    return file
