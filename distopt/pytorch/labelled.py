"""Calls a PyTorch module with its labels. Its loss leaves a graph as one more class of its logits."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

import numpy as np
import torch

from distopt.adapters.labelling import LabelledPass, Labelling, split_outputs
from distopt.pytorch.executor import without_compiler
from distopt.pytorch.modules import Wrapped, to_numpy
from distopt.records import Kind
from distopt.system import randomness


def call_with_labels(labelling: Labelling, kind: Kind, arrange: Callable[[Any], Any], module: Any, pair: Any) -> Any:
    """Return the logits, with the loss as the last class. Only a language model gets its labels in evaluation too."""
    x, y = arrange(pair[0]), pair[1].contiguous()
    logits, loss = None, None
    if module.training or (kind == "tokens" and labelling.returns_logits):
        logits, loss = split_outputs(labelling.call(module, x, y, torch), x, kind)
    if logits is None or not labelling.returns_logits:
        with _evaluating(module):
            logits, _ = split_outputs(module(x), x, kind)
    if logits is None:
        raise ValueError("it returns no logits")
    column = torch.zeros_like(logits[..., :1])
    return torch.cat([logits, column + loss if module.training else column], dim=-1)


@contextmanager
def _evaluating(module: torch.nn.Module) -> Iterator[None]:
    """Keep a second call within a step from changing statistics, and from dropping units."""
    training = [layer for layer in module.modules() if layer.training]
    for layer in training:
        layer.training = False
    try:
        yield
    finally:
        for layer in training:
            layer.training = True


def differentiate_loss(
    make: Callable[[], Any], kind: Kind, labelling: Labelling, x: np.ndarray, y: np.ndarray
) -> LabelledPass:
    """See `labelling.Differentiate`. The module is built anew, since a call may change it."""
    shapes: list[tuple[int, ...]] = []

    def call(module: Any, pair: Any) -> torch.Tensor:
        logits, loss = split_outputs(labelling.call(module, pair[0], pair[1], torch), pair[0], kind)
        shapes.append(() if logits is None else tuple(logits.shape))
        return torch.zeros(1) if loss is None else loss.reshape(1)

    with randomness.seed_globals(0), without_compiler(), torch.enable_grad():
        wrapped = Wrapped(make(), call)
        loss = wrapped.train()((torch.tensor(x).contiguous(), torch.tensor(y)))
        if loss.requires_grad:
            with wrapped.keep_on_device():
                loss.backward()
    gradient = [to_numpy(each.grad.to_dense()) for each in wrapped.parameters() if each.grad is not None]
    return LabelledPass(shapes[0], loss.item(), gradient)
