"""Common layers, converted from PyTorch: the forward and backward pass beside eager PyTorch's. Needs the extra `hf`.

Each layer follows a linear one that widens a few features, so that it gets its input in the layout of a network, and
computes that input's gradient. Both sides take SGD steps on one thread, in turns; their processor time counts.
"""

import json
import os
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import numpy as np

from scripts.bench.tools import Measure

FEATURES = 4
IMAGES, SEQUENCES = (32, FEATURES, 32, 32), (16, 64, FEATURES)  # shapes of a batch
CHANNELS, WIDTH, VOCABULARY = 32, 128, 8192
STEPS, TURNS, RATE = 4, 6, 1e-6  # the first turn compiles
#: the class in `torch.nn` and its arguments, by the shape of the batch and the layer's title
LAYERS: dict[str, tuple[tuple[int, ...], str, dict[str, Any]]] = {
    "the first layer alone, for images": (IMAGES, "Identity", {}),
    "3×3 convolution": (IMAGES, "Conv2d", {"kernel_size": 3, "padding": 1}),
    "strided convolution": (IMAGES, "Conv2d", {"kernel_size": 3, "padding": 1, "stride": 2}),
    "1×1 convolution": (IMAGES, "Conv2d", {"kernel_size": 1}),
    "depthwise convolution": (IMAGES, "Conv2d", {"kernel_size": 3, "padding": 1, "groups": CHANNELS}),
    "transposed convolution": (IMAGES, "ConvTranspose2d", {"kernel_size": 2, "stride": 2}),
    "batch normalization": (IMAGES, "BatchNorm2d", {"num_features": CHANNELS}),
    "group normalization": (IMAGES, "GroupNorm", {"num_groups": 4, "num_channels": CHANNELS}),
    "instance normalization": (IMAGES, "InstanceNorm2d", {"num_features": CHANNELS, "affine": True}),
    "layer normalization": (SEQUENCES, "LayerNorm", {"normalized_shape": WIDTH}),
    "max pooling": (IMAGES, "MaxPool2d", {"kernel_size": 2}),
    "overlapping max pooling": (IMAGES, "MaxPool2d", {"kernel_size": 3, "stride": 2, "padding": 1}),
    "average pooling": (IMAGES, "AvgPool2d", {"kernel_size": 2}),
    "global average pooling": (IMAGES, "AdaptiveAvgPool2d", {"output_size": 1}),
    "attention": (SEQUENCES, "MultiheadAttention", {"embed_dim": WIDTH, "num_heads": 4, "batch_first": True}),
    "embedding": (SEQUENCES, "Embedding", {"num_embeddings": VOCABULARY, "embedding_dim": WIDTH}),
    "LSTM": (SEQUENCES, "LSTM", {"input_size": WIDTH, "hidden_size": WIDTH, "batch_first": True}),
    "GRU": (SEQUENCES, "GRU", {"input_size": WIDTH, "hidden_size": WIDTH, "batch_first": True}),
}


def measure_layers(data: Path) -> Iterator[Measure]:
    """Measure each layer."""
    command = [sys.executable, "-m", __name__]
    done = subprocess.run(command, stdout=subprocess.PIPE, check=True, env=os.environ | {"PJRT_NPROC": "1"})
    for title, (ours, theirs) in json.loads(done.stdout).items():
        yield Measure(title, "ms", ours, "eager PyTorch", theirs)


def build_module(title: str) -> tuple[Any, Any]:
    """Return a module that ends in a layer, and its batch."""
    import torch
    from torch import nn

    shape, name, arguments = LAYERS[title]
    layer = getattr(nn, name)(*[CHANNELS] * 2 * name.startswith("Conv"), **arguments)
    if isinstance(layer, nn.Embedding):
        return layer, torch.randint(VOCABULARY, shape[:2])
    first = nn.Conv2d(FEATURES, CHANNELS, 1) if shape == IMAGES else nn.Linear(FEATURES, WIDTH)
    if isinstance(layer, nn.MultiheadAttention):
        layer.register_forward_pre_hook(lambda _, x, __: (x * 3, {"need_weights": False}), with_kwargs=True)
    return nn.Sequential(first, layer), torch.randn(shape)


def prepare_sides(title: str) -> tuple[Callable[[], object], Callable[[], object]]:
    """Return the functions that take `STEPS` steps, in distopt and in PyTorch."""
    import jax
    import torch

    from distopt.pytorch import aten, export
    from distopt.pytorch.modules import Wrapped, held, to_numpy
    from distopt.training.plan.kernels import rewritten
    from distopt.training.plan.program_cache import without_copies

    torch.set_num_threads(1)
    torch.set_flush_denormal(True)  # as XLA does
    module, x = build_module(title)
    wrapped = Wrapped(module, lambda module, x: module(x))
    exported = export.exported(wrapped, x[:2], training=True)
    arrays = {name: to_numpy(tensor) for name, tensor in held(module).items()} | exported.constants
    params = {name: arrays.pop(name) for name, _ in module.named_parameters()}
    optimizer = torch.optim.SGD(module.parameters(), RATE)

    def compute_loss(params: Any, batch: Any) -> Any:
        outputs, _ = aten.run(exported.graph, params | arrays, batch, None)
        return (outputs * outputs).mean()

    def step(params: Any, batch: Any) -> tuple[Any, Any]:
        loss, gradient = rewritten(jax.value_and_grad(compute_loss))(params, batch)
        return jax.tree.map(lambda weights, slope: weights - RATE * slope, params, gradient), loss

    def step_in_pytorch() -> None:
        for _ in range(STEPS):
            optimizer.zero_grad()
            outputs = wrapped(x)
            (outputs * outputs).mean().backward()
            optimizer.step()

    steps = jax.jit(lambda params, batches: jax.lax.scan(step, params, batches), compiler_options=without_copies())
    inputs = jax.device_put((params, np.stack([to_numpy(x)] * STEPS)))
    return lambda: jax.block_until_ready(steps(*inputs)), step_in_pytorch


def time_layer(title: str) -> list[list[float]]:
    """Return the processor milliseconds of a step in each turn, in distopt and in PyTorch."""
    sides, seconds = prepare_sides(title), np.zeros((TURNS, 2))
    for turn, side in np.ndindex(seconds.shape):
        began = time.process_time()
        sides[side]()
        seconds[turn, side] = (time.process_time() - began) / STEPS
    milliseconds: list[list[float]] = (1e3 * seconds[1:].T).tolist()
    return milliseconds


if __name__ == "__main__":
    from distopt.system import process

    process.set_up()
    print(json.dumps({title: time_layer(title) for title in LAYERS}))
