"""What no run can do without, with as few imports as possible; prints the time at which it is done."""

import sys
import time
from contextlib import ExitStack
from typing import Any

HIDDEN, CLASSES, FEATURES, BATCH, WINDOW = 64, 10, 64, 32, 10  # as of `distopt run` on the digits


def compute() -> None:
    """Import JAX, compile the window of a small perceptron with Adam, and compute it once."""
    import jax
    import jax.numpy as jnp
    import optax

    local = optax.adam(1e-3)

    def loss(params: Any, x: Any, y: Any) -> Any:
        (first, b), (second, c) = params
        logits = jax.nn.relu(x @ first + b) @ second + c
        return optax.softmax_cross_entropy_with_integer_labels(logits, y).mean()

    @jax.jit
    def window(params: Any, state: Any, x: Any, y: Any) -> Any:
        def step(carry: Any, batch: Any) -> Any:
            params, state = carry
            updates, state = local.update(jax.grad(loss)(params, *batch), state, params)
            return (optax.apply_updates(params, updates), state), None

        return jax.lax.scan(step, (params, state), (x, y))[0]

    params = [
        (jnp.ones((FEATURES, HIDDEN)), jnp.ones(HIDDEN)),
        (jnp.ones((HIDDEN, CLASSES)), jnp.ones(CLASSES)),
    ]
    x, y = jnp.ones((WINDOW, BATCH, FEATURES)), jnp.zeros((WINDOW, BATCH), int)
    jax.block_until_ready(window(params, local.init(params), x, y))


def with_ray(stack: ExitStack) -> None:
    """Start Ray and an actor that does that."""
    from distopt.launchers.ray.hosts import local_cluster

    class Actor:
        def work(self) -> None:
            compute()

    ray = stack.enter_context(local_cluster.started(2))
    ray.get(ray.remote(Actor).remote().work.remote())


if __name__ == "__main__":
    with ExitStack() as running:
        with_ray(running) if "ray" in sys.argv else compute()
        print(time.time())
