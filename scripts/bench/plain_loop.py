"""The limit for launchers: a jitted scan over the steps of a window, with the data on the device."""

import time
from functools import partial

import jax
import jax.numpy as jnp
import optax

from distopt import config
from distopt.datasets.dataset import whole
from distopt.training import building
from distopt.training.plan.kernels import rewritten
from distopt.training.plan.program_cache import without_copies


def measure(overrides: list[str], data: str, windows: int) -> float:
    """Return gradient steps per second of one worker without any exchange, compilation excluded.

    Args:
        overrides: model, batch size, window and local optimizer of the run to compare with.
        data: an .npz file, for `dataset=npz`.
        windows: windows to time.
    """
    named = any(override.startswith("dataset=") and override != "dataset=npz" for override in overrides)
    source = [] if named else ["dataset=npz", f"dataset.file={data}"]
    plain = config.validate(config.compose([*source, "stop.updates=1", "workers=1", *overrides]))
    run = building.build(plain)
    assert run.problem.dataset is not None
    samples = jax.device_put(whole(run.problem.dataset.train))
    params, state = run.problem.model.init(jax.random.key(0))

    gradient = jax.grad(lambda params, batch: run.problem.model.loss(params, state, batch, None)[0])

    @partial(jax.jit, compiler_options=without_copies())
    def window(params: optax.Params, local: optax.OptState, indices: jax.Array) -> tuple[optax.Params, optax.OptState]:
        def step(carry: tuple, index: jax.Array) -> tuple[tuple, None]:
            params, local = carry
            batch = jax.tree.map(lambda array: array[index], samples)
            g = rewritten(gradient)(params, batch)
            updates, local = run.method.local.update(g, local, params)
            return (optax.apply_updates(params, updates), local), None

        return jax.lax.scan(step, (params, local), indices)[0]

    local = run.method.local.init(params)
    shape = (windows + 1, run.budget.window, run.budget.batch_size)
    indices = jax.random.randint(jax.random.key(1), shape, 0, run.problem.dataset.size, jnp.int32)
    carry = jax.block_until_ready(window(params, local, indices[0]))
    began = time.perf_counter()
    for i in range(windows):
        carry = window(*carry, indices[i + 1])
    jax.block_until_ready(carry)
    return windows * run.budget.window / (time.perf_counter() - began)
