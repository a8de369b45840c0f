"""Converts a PyTorch module with `torch.export`, and checks the result against PyTorch; needs the extra `torch`."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

import numpy as np
import torch

from distopt.adapters import aten
from distopt.adapters.pytorch import check, export
from distopt.adapters.pytorch.modules import Call, Wrapped, example, held, laid_out, to_numpy
from distopt.errors import listed
from distopt.records import Kind
from distopt.tasks.converted import Arrays, Converted

CHECKED = 4  # samples of the check; of a text, one block


def convert(
    make: Callable[[], Any],
    shape: tuple[int, ...],
    classes: int,
    kind: Kind,
    tokens: int = 0,
    call: Call | None = None,
    progress: Callable[[str], None] = lambda words: None,
    channels: str | None = "auto",
    strict: bool = True,
) -> Converted:
    """Return the conversion of what `make` returns; a run's seed is PyTorch's when its initial weights are made.

    Parameters that do not require a gradient, or never get one, are frozen. They and all constant buffers are those
    of seed 0 in every run.

    Args:
        make: builds the module.
        shape: of one sample.
        classes: outputs of a sample, or of a position of a text.
        kind: of the data.
        tokens: the size of the vocabulary, if a classifier's samples are tokens.
        call: how it is called; None: with the samples alone, in the first layout that it can take.
        progress: is told each step.
        strict: refuse a module that fails the check; otherwise the description lists its `differences`.
        channels: the setting `adapter.channels`.

    Raises:
        ValueError: with the cause and remedy, if it does not suit the data, cannot be converted, or fails the check.
    """
    x = example(shape, 1 if kind == "tokens" else CHECKED, classes if kind == "tokens" else tokens)
    with _seeded(0):
        wrapped, layout, warnings = laid_out(make, x, classes, kind, call, channels)
    weights = {name: to_numpy(tensor) for name, tensor in held(wrapped.module).items()}
    modes = ("eval", "train")
    checked = check.Check(wrapped, x)
    if not (trained := checked.trained):
        raise ValueError("no parameter gets a gradient; unfreeze some")
    progress("exporting its graphs")
    exported = {mode: export.exported(wrapped, torch.cat([x, x])[:2], training=mode == "train") for mode in modes}
    graphs = {mode: each.graph for mode, each in exported.items()}
    if lacking := [*dict.fromkeys(name for graph in graphs.values() for name in aten.unsupported(graph))]:
        raise ValueError(f"its ATen operator {listed(lacking)} is not supported; replace the layer that uses it")
    arrays = weights | exported["eval"].constants | exported["train"].constants
    progress("checking them against PyTorch")
    findings = checked.findings(exported, arrays)
    if strict and findings["differences"]:
        raise ValueError(findings["differences"][0])
    state = [*graphs["train"]["mutations"]]
    frozen = {name: array for name, array in arrays.items() if name not in (*trained, *state)}
    description = graphs | findings | _described(wrapped, weights, trained, state)
    description |= {"largest": exported["eval"].largest, "shape": [*shape], "classes": classes, "kind": kind}
    called, first = wrapped.call, {name: weights[name] for name in (*trained, *state)}

    def initial(seed: int) -> Arrays:
        if seed == 0:
            return first
        with _seeded(seed):
            tensors = held(Wrapped(make(), called).materialized(x).module)
        return {name: to_numpy(tensors[name]) for name in first}

    converted = Converted(description, frozen, initial)
    return converted if call else converted.noting(*warnings, input=layout)


def _described(wrapped: Wrapped, weights: Arrays, trained: list[str], state: list[str]) -> dict[str, Any]:
    """Return what `Converted.description` says of a module's arrays."""
    own = {id(tensor): name for name, tensor in held(wrapped.module).items()}
    saved = wrapped.module.state_dict(keep_vars=True)
    parameters = [name for name, _ in wrapped.module.named_parameters() if weights[name].dtype == np.float32]
    return {
        "params": {name: [weights[name].shape, weights[name].dtype.name] for name in trained},
        "state": {name: [weights[name].shape, weights[name].dtype.name] for name in state},
        "rounded": [name for name in parameters if name not in (*trained, *state)],
        "names": {key: own[id(tensor)] for key, tensor in saved.items() if id(tensor) in own},
        "fresh": [],
    }


@contextmanager
def _seeded(seed: int) -> Iterator[None]:
    with torch.random.fork_rng(devices=[]):
        torch.manual_seed(seed)
        yield
