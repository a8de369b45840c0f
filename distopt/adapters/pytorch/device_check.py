"""Moves an eager module to a device, and compares what it computes there with what it has computed on the CPU."""

import re
from collections.abc import Sequence
from functools import cache
from typing import Any
from unittest.mock import patch

import numpy as np
import torch
from torch.overrides import TorchFunctionMode
from torch.utils._pytree import tree_leaves, tree_map_only

from distopt import plugins
from distopt.adapters.aten.evaluation import Point, Result
from distopt.adapters.pytorch import check
from distopt.adapters.pytorch.executor import Executor
from distopt.system.files.untrusted import reason
from distopt.tasks.converted import Inputs, Mode, Placement

DROPOUT = re.compile(r"(feature_)?(alpha_)?dropout(\dd|_)?")
#: functions whose only positional float is a rate of dropout
WITH_DROPOUT = ("scaled_dot_product_attention", "multi_head_attention_forward", "lstm", "gru", "rnn_tanh", "rnn_relu")
METRICS = "loss's metrics"  # which are compared as a buffer of this name
CHANGE = 0.1  # of each parameter, relative to its value; it shows a stale copy, or a write that is lost


class _WithoutDeviceDraws(TorchFunctionMode):
    """Turns dropout off, and draws all else on the CPU, since expected values would tie, as in `argsort(rand(n))`.

    It works above ATen, where all devices have the same functions.
    """

    def __torch_function__(self, func: Any, types: Any, args: Any = (), kwargs: Any = None) -> Any:
        name, kwargs = getattr(func, "__name__", ""), kwargs or {}
        if DROPOUT.fullmatch(name):
            return args[0] if args else kwargs["input"]
        if name in WITH_DROPOUT:
            args = [0.0 if isinstance(value, float) else value for value in args]
            return func(*args, **kwargs | ({"dropout_p": 0.0} if "dropout_p" in kwargs else {}))
        if not _draws(name):
            return func(*args, **kwargs)
        tensors = [leaf for leaf in tree_leaves((args, kwargs)) if isinstance(leaf, torch.Tensor)]
        device = kwargs.get("device") or (tensors[0].device if tensors else "cpu")
        host_args, host_kwargs = tree_map_only(torch.Tensor, torch.Tensor.cpu, (args, kwargs))
        drawn = func(*host_args, **host_kwargs | ({"device": "cpu"} if "device" in kwargs else {}))
        written = args[0] if name.endswith("_") else kwargs.get("out")
        return (
            tree_map_only(torch.Tensor, lambda each: each.to(device), drawn)
            if written is None
            else written.copy_(drawn)
        )


@cache
def _draws(name: str) -> bool:
    """Return whether a function of PyTorch draws random numbers; ATen declares it of those that it has."""
    packet: Any = getattr(torch.ops.aten, name, None)
    overloads = [getattr(packet, each) for each in packet.overloads()] if hasattr(packet, "overloads") else []
    is_declared = any(torch.Tag.nondeterministic_seeded in overload.tags for overload in overloads)
    return is_declared or name.startswith(("gumbel_softmax", "fractional_max_pool"))


def move_checked(executor: Executor, placement: Placement, initial: Inputs, modes: Sequence[Mode]) -> None:
    """Move an executor from the CPU to a device; raises ValueError if it fails there, or computes something else."""
    rng = np.random.default_rng(0)
    scaled = {
        name: array * (1 + CHANGE * rng.standard_normal(array.shape, np.float32))
        for name, array in initial.params.items()
    }
    changed = initial._replace(params={**scaled, **check.open_gates(initial.params)})
    try:
        try:
            expected = _compute_results(executor, initial, changed, modes)
        except Exception:  # it may reject the weights of opened gates
            changed = initial._replace(params=scaled)
            expected = _compute_results(executor, initial, changed, modes)
        executor.move(placement._replace(precision="highest"))
        computed = _compute_results(executor, initial, changed, modes)
        executor.precision = placement.precision
        _compute_result(executor, "train", initial)  # as in training: with the device's own draws, and with autocast
    except Exception as error:  # the module and the device may fail in any way
        raise ValueError(f"it fails ({reason(error)}){plugins.line_of(error)}") from None
    for when, result in computed.items():
        for (kind, name), distance in check.measure_errors(result, expected[when], {}, check.GRADIENTS).items():
            what, which = (METRICS, "") if name == METRICS else (kind, name and f" for {name}")
            raise ValueError(f"its {what} {when} differ from the CPU's by {distance:.1%}{which}")


def _compute_results(executor: Executor, initial: Inputs, changed: Inputs, modes: Sequence[Mode]) -> dict[str, Result]:
    """Return the results in some modes before and after a change, in float32 and without the device's random draws."""
    points = {"": initial, " after a change of the parameters": changed}
    with _WithoutDeviceDraws(), patch.object(torch, "set_autocast_enabled"):
        return {
            f"in {mode} mode{when}": _compute_result(executor, mode, inputs)
            for when, inputs in points.items()
            for mode in modes
        }


def _compute_result(executor: Executor, mode: Mode, inputs: Inputs) -> Result:
    outputs, state, ticket = executor.forward(mode, inputs, keep=mode == "train")
    gradients = {}
    if mode == "train":
        computed = executor.backward(ticket, inputs, Point(inputs.x, {}).direction(outputs.shape))
        gradients = {name: np.broadcast_to(computed[name], array.shape) for name, array in inputs.params.items()}
    if isinstance(inputs.x, tuple):  # counts among the metrics would hide an error of the loss
        return Result(outputs[:1], gradients, {**state, METRICS: outputs[1:]})
    return Result(outputs, gradients, state)
