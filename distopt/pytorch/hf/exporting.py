"""Writes a fine-tuned Hugging Face model: whole, or its LoRA adapter alone in peft's format."""

import gc
from collections import Counter
from dataclasses import replace
from pathlib import Path
from typing import Any

import peft
import torch
from peft.tuners.lora import LoraLayer
from safetensors.torch import load_file

from distopt.errors import listed
from distopt.pytorch.hf import loading
from distopt.pytorch.hf.export_check import check_export, compute_reference
from distopt.pytorch.hf.layout import LOADING, WEIGHTS
from distopt.records import Kind
from distopt.system.files import hub

PROBLEM_TYPES = {
    "classes": "single_label_classification",
    "labels": "multi_label_classification",
    "numbers": "regression",
}


def export(
    settings: loading.Settings,
    folder: Path,
    shape: list[int],
    classes: int,
    kind: Kind,
    labels: list[str] | None,
    template: str | None,
    adapter: bool,
) -> None:
    """Replace the weights in a folder by the model, with its tokenizer or image processor. Raises ValueError.

    Args:
        settings: of the group `model`.
        folder: holds the trained `state_dict`.
        shape: of a sample.
        classes: outputs of the model.
        kind: of the data.
        labels: the names of a classifier's outputs.
        template: the chat template that it was trained with.
        adapter: write only what was trained, and how it is loaded.
    """
    loaded = loading.model(settings, classes, kind)
    changed, config = _assign(loaded.module, load_file(folder / WEIGHTS)), loaded.module.config
    (folder / WEIGHTS).unlink()
    reference = compute_reference(loaded.module, shape, kind)
    reader = loading.tokenizer(settings) if loading.vocabulary(config) else loading.processor(settings)
    head: dict[str, Any] = {} if kind == "tokens" else {"num_labels": classes, "problem_type": PROBLEM_TYPES[kind]}
    if kind != "tokens" and loading.vocabulary(config):
        reader.pad_token_id = head["pad_token_id"] = config.pad_token_id
    if labels:
        head |= {"id2label": dict(enumerate(labels)), "label2id": {name: i for i, name in enumerate(labels)}}
    if template:
        own = reader.chat_template
        reader.chat_template = own | {"default": template} if isinstance(own, dict) else template
    config.update(head)
    reader.save_pretrained(folder)
    if adapter:
        _adapter(loaded, changed, settings, kind).save_pretrained(folder, save_embedding_layers=False)
        (folder / "README.md").unlink(missing_ok=True)  # peft's blank model card would replace the user's
        (folder / LOADING).write_text(_loading(settings, loading.auto(config, kind).__name__, head), encoding="utf-8")
    elif loaded.adapted:
        _untie_weights(loaded.module)
        loaded.adapted.merge_and_unload().save_pretrained(folder)
    else:
        loaded.module.save_pretrained(folder)
    del loaded  # to hold one copy of the model at a time
    gc.collect()
    check_export(folder, reference, settings, head, adapter=adapter)


def _untie_weights(module: Any) -> None:
    """Give each layer its own weights if an adapter is on a tied one, as merging it would change the other layer too.

    A configuration has one flag for all its ties, so all are undone together.
    """
    uses = Counter(id(parameter) for layer in module.modules() for parameter in layer.parameters(recurse=False))
    adapted = [layer.get_base_layer() for layer in module.modules() if isinstance(layer, LoraLayer)]
    if all(uses[id(parameter)] == 1 for layer in adapted for parameter in layer.parameters()):
        return
    for layer in module.modules():
        for name, parameter in list(layer.named_parameters(recurse=False)):
            if uses[id(parameter)] > 1:
                setattr(layer, name, torch.nn.Parameter(parameter.detach().clone()))
    module.config.tie_word_embeddings = False
    module.config.get_text_config().tie_word_embeddings = False


def _assign(module: Any, arrays: dict[str, torch.Tensor]) -> set[str]:
    """Copy arrays into a module by their plain names, and return the names of those that differed."""
    changed = set()
    for name, tensor in module.state_dict().items():
        if (array := arrays.get(plain := loading.plain(name))) is not None and not (tensor == array).all():
            tensor.copy_(array)
            changed.add(plain)
    return changed


def _adapter(loaded: loading.Loaded, changed: set[str], settings: loading.Settings, kind: Kind) -> Any:
    """Return peft's model with all that differs from the pretrained one.

    Besides adapters, that may be a head and the statistics of batch normalization, which peft saves as whole modules.
    """
    module = loaded.module
    frozen = {loading.plain(name) for name, each in module.named_parameters() if not each.requires_grad}
    if replaced := sorted(frozen & changed - {*loaded.fresh}):
        raise ValueError(f"init_from has replaced its frozen {listed(replaced, 3)}; export it without --adapter")
    others = [name for name in (*changed, *loaded.fresh) if ".lora_" not in name]
    body = f"{module.base_model_prefix}."
    whole = sorted({(name.rpartition(".") if name.startswith(body) else name.partition("."))[0] for name in others})
    for layer in (each for name in whole for each in module.get_submodule(name).modules()):
        if isinstance(layer, LoraLayer):  # peft adapts no module that it saves whole
            layer.merge()
    arrays = {loading.plain(name): tensor for name, tensor in module.state_dict().items() if ".lora_" in name}
    task = "CAUSAL_LM" if kind == "tokens" else "SEQ_CLS" if loading.vocabulary(module.config) else None
    config = replace(loaded.adapted.active_peft_config, task_type=task, modules_to_save=whole or None)
    found = peft.get_peft_model(base := loaded.adapted.unload(), config)
    _assign(base, arrays)
    config = found.active_peft_config
    config.base_model_name_or_path, config.revision = settings["id"], loading.revision(settings).get("revision")
    return found


def _loading(settings: loading.Settings, auto: str, head: dict[str, Any]) -> str:
    """Return the lines of Python that load an adapter."""
    given = loading.revision(settings) | head | ({"ignore_mismatched_sizes": True} if head else {})
    arguments = "".join(f", {key}={value!r}" for key, value in given.items() if key != "label2id")
    base = "peft.PeftConfig.from_pretrained(folder).base_model_name_or_path"
    return (
        f"name = {base if hub.is_folder(settings) else repr(settings['id'])}\n"
        f"base = transformers.{auto}.from_pretrained(name, dtype='float32'{arguments})\n"
        "model = peft.PeftModel.from_pretrained(base, folder)"
    )
