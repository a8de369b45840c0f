"""What the data need to know of a Hugging Face model: its tokenizer or image processor, and its sizes."""

import json
from pathlib import Path
from typing import Any

import numpy as np
import torch
import transformers
from PIL import Image

from distopt.pytorch.hf import loading
from distopt.pytorch.hf.layout import RESULT

CLASSIFIERS = ("ForSequenceClassification", "ForImageClassification")


def describe(settings: loading.Settings, folder: Path) -> None:
    """Write the description; the model's weights are not downloaded. Raises ValueError."""
    config = loading.config(settings)
    found = _of_text(settings, config.get_text_config()) if loading.vocabulary(config) else _of_images(settings, config)
    with torch.device("meta"):
        model = transformers.AutoModel.from_config(config, trust_remote_code=False)
    positions = getattr(getattr(model, "embeddings", None), "position_embeddings", None)
    if "context" in found and isinstance(positions, torch.nn.Embedding) and positions.padding_idx is not None:
        found["context"] = min(found["context"], positions.num_embeddings - positions.padding_idx - 1)  # as in RoBERTa
    found |= {"parameters": model.num_parameters(), "labels": _labels(config)}
    (folder / RESULT).write_text(json.dumps(found), encoding="utf-8")


def _of_text(settings: loading.Settings, config: Any) -> dict[str, Any]:
    tokenizer = loading.tokenizer(settings)
    backend, template = tokenizer.backend_tokenizer, tokenizer.chat_template or ""
    backend.no_truncation()
    backend.no_padding()
    if len(tokenizer) > config.vocab_size:
        raise ValueError(f"its tokenizer has {len(tokenizer):,} tokens, and the model only {config.vocab_size:,}")
    limits = getattr(config, "max_position_embeddings", None), tokenizer.model_max_length
    ends = tokenizer.eos_token_id, tokenizer.sep_token_id, tokenizer.pad_token_id, 0
    end = next(each for each in ends if each is not None)
    return {
        "tokenizer": backend.to_str(),
        "vocabulary": config.vocab_size,
        "context": min(filter(None, limits)),
        "end": end,
        "start": _start(tokenizer),
        "template": template.get("default", "") if isinstance(template, dict) else template,
        "special": sorted({"eos_token": backend.id_to_token(end), **tokenizer.special_tokens_map}.items()),
    }


def _of_images(settings: loading.Settings, config: Any) -> dict[str, Any]:
    """Processors normalize in many ways, so mean and deviation are read off a black and a white image."""
    processor, mode = loading.processor(settings), "L" if getattr(config, "num_channels", 3) == 1 else "RGB"
    probes = Image.new(mode, (64, 48), "black"), Image.new(mode, (48, 64), "white")
    black, white = (np.moveaxis(np.asarray(processor(each)["pixel_values"][0], float), 0, -1) for each in probes)
    if black.shape != white.shape:
        raise ValueError("its image processor gives images of different sizes; set do_resize and do_center_crop in it")
    low, high = black.min(axis=(0, 1)), white.max(axis=(0, 1))
    normalization = {"mean": (low / (low - high)).tolist(), "std": (1 / (high - low)).tolist()}
    return {"settings": processor.to_json_string(), "shape": black.shape, **normalization}


def _start(tokenizer: Any) -> list[int]:
    """Return the special tokens that a tokenizer puts before a text."""
    found = tokenizer("a", return_special_tokens_mask=True)
    return [*found.input_ids[: [*found.special_tokens_mask, 0].index(0)]]


def _labels(config: Any) -> list[str]:
    """Return the names of the outputs of a pretrained classifier; none for another model."""
    if not any(name.endswith(CLASSIFIERS) for name in config.architectures or ()):
        return []
    return [str(config.id2label.get(i, f"LABEL_{i}")) for i in range(max(config.id2label, default=-1) + 1)]
