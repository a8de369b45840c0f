"""The calls of users' models up to 0.12, which stored them only in words, and up to 0.3 not at all."""

import re
from collections.abc import Mapping
from typing import Any

#: the arguments that got the data's sizes up to 0.3, whatever their defaults
FIRST_SIZES = (
    *("classes", "num_classes", "n_classes", "num_labels", "outputs", "num_outputs", "n_outputs", "out_features"),
    *("out_dim", "output_dim", "out_size", "output_size", "dout", "d_out", "vocab_size", "vocabulary"),
    *("inputs", "num_inputs", "n_inputs", "in_features", "n_features", "in_dim", "input_dim", "in_size"),
    *("input_size", "din", "d_in", "in_channels", "shape", "input_shape", "kind"),
    *("context", "context_length", "block_size", "seq_len", "max_len", "max_seq_len"),
)
ARGUMENT = re.compile(r"(\w+)=")  # as in `config.vocab_size=256 instead of 50304, in_channels=1`


def recover_call(info: Mapping[str, Any]) -> dict[str, Any]:
    """Return the fields of a `ModuleCall` that a `run.json` tells."""
    if "adapter" not in info:
        return {"sizes": list(FIRST_SIZES), "loss": "logits", "is_standardized": True}
    notes = info["adapter"]
    loss = notes.get("evaluation", "own") if "reduction" in notes else "logits"
    return {"sizes": ARGUMENT.findall(notes.get("arguments", "")), "loss": loss, "is_standardized": True}
