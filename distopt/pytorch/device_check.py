"""Moves an eager module to a device, and compares what it computes there with what it has computed on the CPU."""

import re
from collections.abc import Sequence
from functools import cache
from typing import Any, NamedTuple
from unittest.mock import patch

import numpy as np
import torch
from torch.overrides import TorchFunctionMode
from torch.utils._pytree import tree_leaves, tree_map_only

from distopt import plugins
from distopt.pytorch import check
from distopt.pytorch.aten.evaluation import Point, Result
from distopt.pytorch.converted import Inputs, Mode, Placement
from distopt.pytorch.executor import Executor
from distopt.pytorch.float16 import Float16Watch
from distopt.system.files.untrusted import reason

DROPOUT = re.compile(r"(feature_)?(alpha_)?dropout(\dd|_)?")
#: functions whose only positional float is a rate of dropout
WITH_DROPOUT = ("scaled_dot_product_attention", "multi_head_attention_forward", "lstm", "gru", "rnn_tanh", "rnn_relu")
METRICS = "loss's metrics"  # which are compared as a buffer of this name
CHANGE = 0.1  # of each parameter, relative to its value; it shows a stale copy, or a write that is lost
BUFFER_FLOOR = 1e-5  # absolute; a running mean after a normalization is 0, and so all rounding error
MISSED_SHARE = 0.25  # of the gradients' change that a device must miss to count as broken
GROWTH = 10  # and by this factor its error must have grown with the change, since rounding alone does not


class Results(NamedTuple):
    """What a module computes in one mode, before and after a change of its parameters."""

    initial: Result
    changed: Result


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


def move_checked(
    executor: Executor, placement: Placement, initial: Inputs, modes: Sequence[Mode], *, accepts_faults: bool
) -> list[str]:
    """Move an executor from the CPU to a device, and return warnings.

    Raises:
        ValueError: it fails there, computes a value that is not finite, misses a change of the parameters, or has
            a fault that is not accepted.
    """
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
        with Float16Watch() as watch:  # as in training: with the device's own draws, and with autocast
            _compute_result(executor, "train", initial)
    except Exception as error:  # the module and the device may fail in any way
        raise ValueError(f"it fails ({reason(error)}){plugins.line_of(error)}") from None
    if watch.faults and not accepts_faults:
        raise ValueError(f"{watch.faults[0]}, or accept that with conversion_check=warn")
    differences: dict[str, float] = {}
    for mode in modes:
        for result, reference in zip(computed[mode], expected[mode], strict=True):
            differences |= _measure_differences(mode, result, reference)
            if broken := [subject for subject, error in differences.items() if np.isinf(error)]:
                raise ValueError(f"its {broken[0]} are not finite, or have another shape than on the CPU")
        if _misses_change(computed[mode], expected[mode]):
            raise ValueError(f"its results in {mode} mode do not follow a change of the parameters")
    if not differences:
        return watch.faults
    subject = max(differences, key=differences.__getitem__)
    warning = (
        f"its {subject} differ from the CPU's by {differences[subject]:.1%}. Rounding causes a few percent in deep "
        "networks; if in doubt, compare a short run with adapter.device=cpu"
    )
    return [*watch.faults, warning]


def _measure_differences(mode: Mode, result: Result, reference: Result) -> dict[str, float]:
    """Return the relative errors beyond the tolerances of a conversion, each by what has it, in words."""
    differences = {}
    for (kind, name), error in check.measure_errors(result, reference, {}, check.GRADIENTS, BUFFER_FLOOR).items():
        subject = METRICS if name == METRICS else kind + (name and f" for {name}")
        differences[f"{subject} in {mode} mode"] = error
    return differences


def _misses_change(device: Results, cpu: Results) -> bool:
    """Return whether a device's outputs ignore a change of the parameters, or its gradients miss much of it."""
    errors = check.measure_errors(device.changed, cpu.changed, {}, check.GRADIENTS, BUFFER_FLOOR)
    wrong_kinds = {kind for kind, _ in errors}
    is_constant, should_be = (np.array_equal(side.initial.outputs, side.changed.outputs) for side in (device, cpu))
    if "outputs" in wrong_kinds and is_constant and not should_be:
        return True
    change = check.measure_gradient_distance(cpu.changed, cpu.initial)
    error_before = check.measure_gradient_distance(device.initial, cpu.initial)
    error_after = check.measure_gradient_distance(device.changed, cpu.changed)
    return "gradients" in wrong_kinds and error_after > max(MISSED_SHARE * change, GROWTH * error_before)


def _compute_results(
    executor: Executor, initial: Inputs, changed: Inputs, modes: Sequence[Mode]
) -> dict[Mode, Results]:
    """Return the results in some modes before and after a change, in float32 and without the device's random draws."""
    with _WithoutDeviceDraws(), patch.object(torch, "set_autocast_enabled"):
        before = {mode: _compute_result(executor, mode, initial) for mode in modes}
        return {mode: Results(before[mode], _compute_result(executor, mode, changed)) for mode in modes}


def _compute_result(executor: Executor, mode: Mode, inputs: Inputs) -> Result:
    outputs, state, ticket = executor.forward(mode, inputs, keep=mode == "train")
    gradients = {}
    if mode == "train":
        computed = executor.backward(ticket, inputs, Point(inputs.x, {}).direction(outputs.shape))
        gradients = {name: np.broadcast_to(computed[name], array.shape) for name, array in inputs.params.items()}
    if isinstance(inputs.x, tuple):  # counts among the metrics would hide an error of the loss
        return Result(outputs[:1], gradients, {**state, METRICS: outputs[1:]})
    return Result(outputs, gradients, state)
