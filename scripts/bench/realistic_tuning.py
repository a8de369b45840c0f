"""A tuning on MNIST beside the arithmetic of its local steps alone: no evaluation, compilation, clock or exchange.

Each side is a new process on one core. The tuning finds no compiled programs.
"""

import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import numpy as np

from scripts.bench import tools
from scripts.bench.tools import Measure

TUNING = (
    "tune launcher=sim dataset=mnist workers=8 optimizer=synchronous,adag,diloco epochs=3 target=0.94 "
    "trials=10 final_seeds=2"
)
SAMPLES, BATCH_SIZE, SIZES = 60_000, 32, (784, 64, 10)
TIMED_STEPS = 10_000


def measure_tuning(data: Path) -> Iterator[Measure]:
    """Yield the processor seconds of the tuning, and of as many steps in one loop."""
    (pairs,) = tools.in_turns(lambda: _time_both(Path(tempfile.mkdtemp(dir=data.parent))))
    ours, plain = zip(*pairs, strict=True)
    yield Measure("processor time of a first tuning on MNIST", "s", ours, "its steps alone in plain JAX", plain)


def _time_both(folder: Path) -> tuple[float, float]:
    ours, _ = tools.time_module(["distopt", *TUNING.split(), f"output={folder}"])
    _, step_s = tools.time_module([__name__])
    return ours, count_steps(folder) * float(step_s)


def count_steps(folder: Path) -> int:
    """Return the local steps of all runs in a folder."""
    from distopt.runs.results import load_all

    runs, _ = load_all([folder])
    return sum(run.summary["samples"] // run.config["batch_size"] for run in runs)


def time_plain_step() -> float:
    """Return the processor seconds of one Adam step of the default MLP, in a compiled loop."""
    import jax
    import optax

    from scripts.tools.plain_training import draw_weights

    adam = optax.adam(1e-3)

    def compute_loss(layers: Any, images: jax.Array, labels: jax.Array) -> jax.Array:
        (hidden, hidden_bias), (last, last_bias) = layers
        logits = jax.nn.relu(images @ hidden + hidden_bias) @ last + last_bias
        return optax.softmax_cross_entropy_with_integer_labels(logits, labels).mean()

    def train(layers: Any, images: jax.Array, labels: jax.Array, batches: jax.Array) -> Any:
        def take_step(before: Any, rows: jax.Array) -> tuple[Any, None]:
            layers, moments = before
            updates, moments = adam.update(jax.grad(compute_loss)(layers, images[rows], labels[rows]), moments)
            return (optax.apply_updates(layers, updates), moments), None

        return jax.lax.scan(take_step, (layers, adam.init(layers)), batches)[0]

    random = np.random.default_rng(0)
    images, labels = random.random((SAMPLES, SIZES[0]), np.float32), random.integers(SIZES[-1], size=SAMPLES)
    batches = random.integers(SAMPLES, size=(TIMED_STEPS, BATCH_SIZE))
    arguments = jax.block_until_ready(jax.device_put((draw_weights(0, SIZES), images, labels, batches)))
    compiled = jax.jit(train).lower(*arguments).compile()
    began = time.process_time()
    jax.block_until_ready(compiled(*arguments))
    return (time.process_time() - began) / TIMED_STEPS


if __name__ == "__main__":
    print(time_plain_step())
