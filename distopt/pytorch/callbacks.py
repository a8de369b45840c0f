"""Calls a module that runs eagerly from JAX's programs: one callback for its forward pass, and one for its backward."""

from collections.abc import Callable
from functools import partial
from typing import Any

import jax
import jax.numpy as jnp
import numpy as np
from jax.experimental.buffer_callback import buffer_callback

from distopt.pytorch.converted import Converted, Inputs, Mode, Placement
from distopt.pytorch.records import EagerModule
from distopt.rules import Params
from distopt.system import model_errors
from distopt.tasks import Key, ModelState
from distopt.tasks.own_loss import fixed_key


class EagerFunctions:
    """A module as pure functions. Its random numbers follow from the key; in evaluation, from the batch."""

    def __init__(self, converted: Converted, module: EagerModule, threads: int, is_strict: bool) -> None:
        assert converted.load is not None, "`origin.task_of` builds the module in every process"
        self._load = partial(converted.load, converted.frozen, threads, is_strict=is_strict)
        self._executor = self._on_cpu = self._load()
        self._module = module
        self.running = module.running_statistics

        def run_forward(*inputs: Any) -> Any:
            outputs, state, ticket = self._forward("train", *inputs, keep=True)
            return (outputs, state), (ticket, inputs)

        def run_backward(kept: Any, cotangents: Any) -> Any:
            ticket, inputs = kept
            return self._backward(ticket, inputs, cotangents[0]), None, None, None

        self._train = jax.custom_vjp(lambda *inputs: self._forward("train", *inputs)[:2])
        self._train.defvjp(run_forward, run_backward)

    def place(self, placement: Placement | None) -> list[str]:
        """Compute on a device from now on, also in compiled programs, and return warnings; None: on the CPU."""
        self._executor = self._load(placement) if placement else self._on_cpu
        return list(self._executor.warnings)

    def call(self, arrays: Params, state: ModelState, x: Any, key: Key) -> tuple[jax.Array, ModelState]:
        """Return the outputs and the new state; without a key in evaluation mode, which has no gradient."""
        params = self._select_trained(arrays)
        if key is None:
            return self._forward("eval", params, state, x, self._derive_seed(x))[0], state
        outputs, after = self._train(params, jax.lax.stop_gradient(state), x, jax.random.key_data(key))
        return outputs, after

    def compute_statistics(self, arrays: Params, state: ModelState, x: Any) -> ModelState:
        """Return the state with the running statistics of one batch."""
        _, after, _ = self._forward("statistics", self._select_trained(arrays), state, x, self._derive_seed(x))
        return state | {name: after[name] for name in self.running}

    def _select_trained(self, arrays: Params) -> Params:
        """Leave out the frozen weights, which the module holds itself."""
        return {name: arrays[name] for name in self._module.arrays.params}

    def _derive_seed(self, x: Any) -> jax.Array:
        if not self._module.is_random_in_eval:
            return jnp.zeros(2, jnp.uint32)
        return jax.random.bits(fixed_key(jax.tree.leaves(x)), (2,))

    def _forward(
        self, mode: Mode, params: Params, state: ModelState, x: Any, seed: jax.Array, *, keep: bool = False
    ) -> Any:
        """Return outputs, state and the ticket of the autograd graph; see `Executor.forward`."""
        shape = self._module.output_shape
        if self._module.loss is None:
            shape = [*jax.tree.leaves(x)[0].shape[: len(shape) - 1], shape[-1]]
        results = (
            jax.ShapeDtypeStruct(shape, jnp.float32),
            {} if mode == "eval" else state,
            jax.ShapeDtypeStruct((), jnp.int32),
        )

        def compute(inputs: Inputs) -> Any:
            outputs, after, ticket = self._executor.forward(mode, inputs, keep=keep)
            if list(outputs.shape) != list(shape):
                raise ValueError(f"the module's outputs have the shape {outputs.shape} instead of {tuple(shape)}")
            return outputs, {} if mode == "eval" else after, ticket

        return _call_host(compute, results, Inputs(params, state, x, seed))

    def _backward(self, ticket: jax.Array, inputs: tuple[Any, ...], cotangent: jax.Array) -> Params:
        return _call_host(lambda *given: self._executor.backward(*given), inputs[0], ticket, Inputs(*inputs), cotangent)


def _call_host(function: Callable[..., Any], like: Any, *arguments: Any) -> Any:
    """Call a function of NumPy arrays whose results have the shapes of `like`, or can be broadcast to them.

    It reads and writes JAX's buffers where they are, so the program must run on the CPU; see `Task.choose_backend`.
    """
    shapes = jax.tree.map(lambda leaf: jax.ShapeDtypeStruct(leaf.shape, leaf.dtype), like)

    def fill(_: Any, results: Any, *given: Any) -> None:
        try:
            computed = function(*jax.tree.map(np.asarray, given))
            for result, value in zip(jax.tree.leaves(results), jax.tree.leaves(computed), strict=True):
                np.asarray(result)[...] = value
        except BaseException as error:  # JAX passes on only the text of an error
            raise model_errors.wrap_error(error) from None

    return buffer_callback(fill, shapes, vmap_method="sequential")(*arguments)
