"""FedAvg as one compiled function per round, which records nothing: `python -m scripts.bench.peers.plain_jax ROW`."""

import sys
import time
from collections.abc import Callable
from typing import Any

import jax
import numpy as np

from scripts.bench.peers.work import BATCH, CLASSES, ROWS, SGD_RATE, TRAIN, Result, Work, arrays, report, steady_rate

AT_ONCE = 10  # clients, whose replicas then stay in the cache


def initial() -> Any:
    """Return the parameters of the small MLP."""
    hidden, output = np.split(np.random.default_rng(0).normal(0, 64**-0.5, (64, 64 + CLASSES)), [64], axis=1)
    return jax.device_put({"w1": hidden, "b1": np.zeros(64), "w2": output, "b2": np.zeros(CLASSES)})


def loss(params: Any, x: Any, y: Any) -> Any:
    """Return its mean cross-entropy."""
    logits = jax.nn.relu(x @ params["w1"] + params["b1"]) @ params["w2"] + params["b2"]
    return -(jax.nn.log_softmax(logits) * jax.nn.one_hot(y, CLASSES)).sum() / len(y)


def timed(work: Work, one_round: Callable[[Any], Any]) -> None:
    """Train with a function from the global model to the next one, and report the run."""
    params, times, data = initial(), [], arrays(work)
    for _ in range(work.steps // work.window):
        params = jax.block_until_ready(one_round(params))
        times.append(time.perf_counter())
    final = float(jax.jit(loss)(params, data["validation_x"], data["validation_y"]))
    report(Result(steady_rate(work, times), sum(leaf.size for leaf in params.values()), final))


@jax.jit
def _round(center: Any, data: Any, rows: jax.Array) -> Any:
    def step(params: Any, batch: jax.Array) -> tuple[Any, None]:
        gradient = jax.grad(loss)(params, data["train_x"][batch], data["train_y"][batch])
        return {name: params[name] - SGD_RATE * gradient[name] for name in params}, None

    ends = jax.lax.map(lambda batches: jax.lax.scan(step, center, batches)[0], rows, batch_size=AT_ONCE)
    return {name: each.mean(axis=0) for name, each in ends.items()}


def simulate(work: Work) -> None:
    """Train with all clients in every round."""
    data, rng, each = jax.device_put(arrays(work)), np.random.default_rng(0), TRAIN // work.workers
    first, shape = each * np.arange(work.workers)[:, None, None], (work.workers, work.window, BATCH)
    timed(work, lambda center: _round(center, data, first + rng.integers(each, size=shape)))


if __name__ == "__main__":
    simulate(ROWS[sys.argv[1]])
