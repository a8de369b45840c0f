"""Finds attention whose mask is the causal one, whatever the batch and the weights.

While they are exported, the models of transformers spell that mask out. Told that attention is causal, a fused kernel
reads no mask, and skips half of the scores.
"""

from typing import Any

import torch
from torch.fx.node import map_arg

from distopt.pytorch.aten.attention import DROPOUT, MASK

ATTENTION = torch.ops.aten.scaled_dot_product_attention.default


class Variable(Exception):
    """A value depends on the samples, the module's arrays or chance."""


def replace_causal_masks(graph: torch.fx.Graph) -> None:
    """Give such nodes `is_causal` in place of their masks."""
    values: dict[torch.fx.Node, Any] = {}
    for node in graph.find_nodes(op="call_function", target=ATTENTION):
        if len(node.args) <= MASK or node.args[MASK] is None:
            continue
        try:
            mask = _evaluate(node.args[MASK], values)
        except Variable:
            continue
        queries, keys = (operand.meta["val"].shape[-2] for operand in node.args[:2])
        if _is_causal(mask, queries, keys):
            dropout = node.args[DROPOUT] if len(node.args) > DROPOUT else 0.0
            node.args = (*node.args[:MASK], None, dropout, True)


def _evaluate(node: Any, values: dict[torch.fx.Node, Any]) -> Any:
    """Return the value of a node for the batch size of the example; raises Variable."""
    if node in values:
        return values[node]
    if node.target is torch.ops.aten.sym_size.int:
        return node.meta["val"].node.hint
    if node.op != "call_function" or torch.Tag.nondeterministic_seeded in getattr(node.target, "tags", ()):
        raise Variable
    arguments, keywords = map_arg((node.args, node.kwargs), lambda operand: _evaluate(operand, values))
    values[node] = node.target(*arguments, **keywords)
    return values[node]


def _is_causal(mask: torch.Tensor, queries: Any, keys: Any) -> bool:
    if not (isinstance(queries, int) and isinstance(keys, int)):  # attention over the samples of a batch
        return False
    allowed = torch.ones(queries, keys, dtype=torch.bool).tril()
    if mask.dtype == torch.bool:
        return bool((mask == allowed).all())
    return bool(torch.where(allowed, mask == 0, mask <= torch.finfo(mask.dtype).min).all())
