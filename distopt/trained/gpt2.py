"""The built-in GPT as a folder that `transformers` loads as GPT-2. Writing it needs neither that nor PyTorch."""

import json
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import numpy as np
from safetensors.numpy import save_file

from distopt.models.gpt import NORM_EPSILON
from distopt.models.pipeline import STACK
from distopt.records import BYTES
from distopt.runs.results import Run
from distopt.trained import folders
from distopt.trained.metadata import describe_export
from distopt.trained.saved import Saved

#: GPT-2's modules of a layer, and their weights here. Its `Conv1D` stores (inputs, outputs), as Flax does.
MODULES = {
    "ln_1": "LayerNorm_0/scale",
    "attn.c_attn": "Dense_0/kernel",
    "attn.c_proj": "Dense_1/kernel",
    "ln_2": "LayerNorm_1/scale",
    "mlp.c_fc": "Dense_2/kernel",
    "mlp.c_proj": "Dense_3/kernel",
}
HEAD = "Dense_0/kernel"  # unless it is tied to the embedding


def export_gpt2(saved: Saved, params: Mapping[str, np.ndarray], path: str | Path | None) -> Path:
    """Write a run's GPT with these parameters, and return the folder."""
    settings = saved.run.config["model"]
    target = folders.choose_folder(saved, path, adapter=False)
    with folders.filling(target) as folder:
        save_file(make_state_dict(params, settings["layers"]), folder / "model.safetensors", {"format": "pt"})
        for name, content in make_tokenizer(len(params["positions"])).items() if has_tokenizer(saved.run) else ():
            (folder / name).write_text(content, encoding="utf-8")
        (folder / "config.json").write_text(json.dumps(make_config(params, settings), indent=2))
        (folder / folders.METADATA).write_text(json.dumps(describe_export(saved), indent=2))
    return target


def has_tokenizer(run: Run) -> bool:
    """Return whether a run's tokens are bytes, as `predict` takes them; it knows no other tokenizer."""
    return bool(run.info.get("classes") == BYTES)


def make_tokenizer(context: int) -> dict[str, str]:
    """Return the files of a GPT-2 tokenizer without merges and special tokens, whose ids are the bytes of UTF-8."""
    hidden = [byte for byte in range(BYTES) if byte == ord(" ") or not chr(byte).isprintable()]
    vocabulary = {chr(BYTES + hidden.index(byte) if byte in hidden else byte): byte for byte in range(BYTES)}
    settings = {"tokenizer_class": "GPT2Tokenizer", "model_max_length": context, "clean_up_tokenization_spaces": False}
    no_special_tokens = dict.fromkeys(("bos_token", "eos_token", "unk_token"))
    return {
        "vocab.json": json.dumps(vocabulary),
        "merges.txt": "#version: 0.2\n",
        "tokenizer_config.json": json.dumps(settings | no_special_tokens, indent=2),
    }


def make_state_dict(params: Mapping[str, np.ndarray], layers: int) -> dict[str, np.ndarray]:
    """Return the arrays of `GPT2LMHeadModel`. Its biases are zero, since the GPT has none."""
    weights = {"ln_f": params["LayerNorm_0/scale"]}
    for layer in range(layers):
        for module, name in MODULES.items():
            stack = params.get(f"{STACK}/{name}")
            weights[f"h.{layer}.{module}"] = params[f"layer{layer}/{name}"] if stack is None else stack[layer]
    arrays = {"transformer.wte.weight": params["embedding/embedding"], "transformer.wpe.weight": params["positions"]}
    for module, weight in weights.items():
        arrays[f"transformer.{module}.weight"] = weight
        arrays[f"transformer.{module}.bias"] = np.zeros(weight.shape[-1], weight.dtype)
    if HEAD in params:
        arrays["lm_head.weight"] = params[HEAD].T
    return {name: np.ascontiguousarray(array) for name, array in arrays.items()}


def make_config(params: Mapping[str, np.ndarray], settings: Mapping[str, Any]) -> dict[str, Any]:
    """Return the arguments of `GPT2Config`, given the group `model`."""
    dropout = float(settings.get("dropout", 0))
    return {
        "model_type": "gpt2",
        "architectures": ["GPT2LMHeadModel"],
        "vocab_size": len(params["embedding/embedding"]),
        "n_positions": len(params["positions"]),
        "n_embd": settings["width"],
        "n_layer": settings["layers"],
        "n_head": settings["heads"],
        "activation_function": "gelu_new",  # the approximation by tanh
        "layer_norm_epsilon": NORM_EPSILON,
        "embd_pdrop": dropout,
        "resid_pdrop": dropout,
        "attn_pdrop": 0.0,
        "tie_word_embeddings": HEAD not in params,
        "bos_token_id": None,  # a run does not know the tokenizer of its token files
        "eos_token_id": None,
    }
