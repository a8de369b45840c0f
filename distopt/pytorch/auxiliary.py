"""A loss that a module returns beside its logits. That of a router of `transformers` is trained on, as it is there."""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager, nullcontext
from typing import Any

import torch

ROUTER = "aux_loss"  # its key among the outputs
WEIGHTS = ("router_aux_loss_coef", "aux_loss_coef")  # the names of its weight in a configuration


@contextmanager
def collect_losses(module: torch.nn.Module) -> Iterator[dict[Any, torch.Tensor]]:
    """Collect the scalars that a module returns beside its logits, by their keys."""
    scalars: dict[Any, torch.Tensor] = {}

    def note_scalars(_module: Any, _inputs: Any, outputs: Any) -> None:
        outputs = dict(enumerate(outputs)) if isinstance(outputs, tuple | list) else outputs
        for key, value in outputs.items() if isinstance(outputs, Mapping) else ():
            if isinstance(value, torch.Tensor) and value.ndim == 0 and value.is_floating_point():
                scalars[key] = value

    with nullcontext() if isinstance(module, torch.jit.ScriptModule) else module.register_forward_hook(note_scalars):
        yield scalars


def read_router_weight(module: Any) -> float | None:
    """Return the factor of a router's loss in the loss of a model of `transformers`; None for any other module."""
    if not hasattr(getattr(module, "config", None), "get_text_config"):
        return None
    config = module.config.get_text_config()
    return next((float(getattr(config, name)) for name in WEIGHTS if hasattr(config, name)), None)


def append_router_loss(call: Any, weight: float, module: Any, x: Any) -> torch.Tensor:
    """Return the logits of a call with one more class, whose entries are all the weighted loss of the router."""
    outputs = call(module, x)
    logits = outputs["logits"]
    return torch.cat([logits, torch.zeros_like(logits[..., :1]) + weight * outputs[ROUTER]], dim=-1)
