"""Runs a module in eager PyTorch as a pure function of parameters, state, batch and seed.

All workers of a process take turns with one module. Each call finds it as it was built, with that worker's arrays in
it and with freshly seeded generators, so nothing passes from one call to the next. Each training step is observed,
and a `Guard` judges what it has changed besides the state.
"""

import sys
import threading
import time
from collections.abc import Collection, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext
from functools import partial
from typing import Any, NamedTuple

import jax
import numpy as np
import torch

from distopt.errors import listed
from distopt.pytorch import devices, side_effects
from distopt.pytorch.converted import Inputs, Mode, Placement
from distopt.pytorch.eager import EXPECTED, OperatorMode
from distopt.pytorch.guard import FLAGS, Expectations, Guard, LostChangeError
from distopt.pytorch.modules import Wrapped, held, to_numpy
from distopt.pytorch.observer import Observer
from distopt.pytorch.variables import list_variables
from distopt.rules.unused import USED_ZERO
from distopt.system import randomness
from distopt.system.late_changes import CHANGED, FRACTION, LateChangeError
from distopt.system.terminal import say
from distopt.tasks.backend import Arrays
from distopt.tasks.parameter_writes import list_writes

FORWARD, BACKWARD = 0, 1  # random streams of a step
DROPOUT = ("native_dropout", "bernoulli_", "bernoulli")
#: arguments by their names in ATen: of fused attention, of cuDNN's recurrent layers, and of any batch normalization
REPLACED = {"dropout_p": 0.0, "dropout": 0.0, "momentum": 1.0, "exponential_average_factor": 1.0}


class _Graph(NamedTuple):
    """A forward pass that waits for its backward pass."""

    ticket: int
    outputs: torch.Tensor
    seconds: float  # that it took


class _Statistics(OperatorMode):
    """Turns dropout off, and makes the running statistics those of the batch."""

    def __torch_dispatch__(self, func: Any, types: Any, args: Any = (), kwargs: Any = None) -> Any:
        name = func.__name__.partition(".")[0]
        if name in DROPOUT:
            return EXPECTED[name](*args)
        if name != "_cudnn_init_dropout_state":  # whose result cuDNN keeps for later calls with dropout
            args = [REPLACED.get(each.name, value) for each, value in zip(func._schema.arguments, args, strict=False)]
        return func(*args, **(kwargs or {}))


class Executor:
    """A module that has not run yet, apart from the call that sizes lazy layers.

    Args:
        wrapped: the module.
        example: a batch, for the types of its fields.
        state: the buffers and attributes that each worker has for itself, `FLAGS`, and pending writes to parameters.
        frozen: values for other parameters and buffers.
        threads: of PyTorch's operators. Their number changes the rounding, so it does not follow the machine.
    """

    def __init__(self, wrapped: Wrapped, example: Any, state: Sequence[str], frozen: Arrays, threads: int = 1) -> None:
        self._wrapped, self._threads = wrapped, threads
        self._dtypes = jax.tree.map(lambda field: field.dtype, example)
        self._variables, self._writes = list_variables(wrapped.module), list_writes(dict.fromkeys(state))
        self._state = [name for name in state if name != FLAGS and name not in self._writes]
        self._frozen, self._switches = frozen, _list_switches(wrapped)
        self._guard: Guard | None = None
        self._outputs: torch.Tensor | None = None  # of the step that the guard is judging, until the module runs again
        for name, array in frozen.items():
            if not np.array_equal(to_numpy(self._variables[name].value), array):  # else 64 bits stay
                self._variables[name].write(array)
        self._generators = side_effects.list_generators(wrapped)
        self._remember_module(frozen)
        self.precision: str | None = None  # the setting `matmul_precision`, on a device other than the CPU
        self.warnings: list[str] = []  # of the check on such a device
        self._turn = threading.Condition(randomness.LOCK)
        self._pending: _Graph | None = None
        self._tickets = 0

    def _remember_module(self, frozen: Collection[str]) -> None:
        tensors = held(self._wrapped.module)
        self._constants = {name: (tensor, tensor._version) for name, tensor in tensors.items() if name in frozen}
        self._observer = Observer(self._wrapped.module)

    def guard_steps(self, expected: Expectations, *, is_strict: bool) -> None:
        """From now on, let a step whose change the run would lose raise ValueError, or else warn of the first one."""
        self._guard, self._is_strict = Guard(self._variables, self._frozen, expected, self._replay), is_strict

    def move(self, placement: Placement) -> None:
        """Move the module from the CPU to a device, where its frozen weights then stay."""
        self._observer.restore()
        del self._observer  # its references would hinder the move
        self._wrapped.device, self.precision = devices.open_device(placement.device), placement.precision
        with self._turn:
            devices.move_module(self._wrapped.module, self._wrapped.device)
        self._generators += devices.list_generators(self._wrapped.device)
        self._remember_module(self._constants)

    def forward(self, mode: Mode, inputs: Inputs, *, keep: bool = False) -> tuple[np.ndarray, Arrays, int]:
        """Return the outputs, the new state, and a ticket with which `backward` finds the autograd graph of `keep`."""
        with self._turn:
            self._wait_for_backward()
            began = time.perf_counter()
            self._outputs = self._run(mode, inputs)
            after = self._read_state(inputs)
            if self._guard and mode == "train":
                self._verify_step(self._guard, inputs, after)
            outputs = self._run(mode, inputs) if self._outputs is None else self._outputs
            self._outputs = None
            self._tickets = self._tickets % (2**31 - 1) + 1
            if keep:
                self._pending = _Graph(self._tickets, outputs, time.perf_counter() - began)
            return to_numpy(outputs.detach()), after, self._tickets

    def backward(self, ticket: Any, inputs: Inputs, cotangent: np.ndarray) -> dict[str, Any]:
        """Return the gradients, which are 0 only for unused parameters; see `distopt.rules.unused`.

        If another call came between, the forward pass is repeated.
        """
        with self._turn:
            if self._pending and self._pending.ticket == ticket:
                outputs, self._pending = self._pending.outputs, None
                self._turn.notify_all()
            else:
                self._wait_for_backward()
                outputs = self._run("train", inputs)
            if outputs.requires_grad:
                with self._isolated(inputs.seed, BACKWARD), self._wrapped.keep_on_device():
                    outputs.backward(torch.tensor(cotangent, dtype=outputs.dtype, device=outputs.device))
            if self._guard:
                missing = [name for name in inputs.params if self._variables[name].value.grad is None]
                self._guard.verify_gradients(missing)
            gradients = {}
            for name in inputs.params:
                parameter = self._variables[name].value
                gradients[name] = 0.0 if parameter.grad is None else _read_gradient(parameter.grad)
                parameter.grad = None
            return gradients

    def _verify_step(self, guard: Guard, inputs: Inputs, after: Arrays) -> None:
        try:
            guard.verify_step(self._observer.find_changes(), inputs, after)
        except LostChangeError as error:
            if self._is_strict:
                raise ValueError(f"{error}, or accept that with conversion_check=warn") from None
            say(f"warning: {error}", file=sys.stderr, flush=True)
            self._guard = None

    def _wait_for_backward(self) -> None:
        """Let another thread finish its step, but wait no longer than it would take to repeat its forward pass."""
        if self._pending:
            self._turn.wait_for(lambda: self._pending is None, self._pending.seconds)
        self._pending = None

    def _run(self, mode: Mode, inputs: Inputs) -> torch.Tensor:
        self._observer.restore()
        for name in self._state:
            self._variables[name].write(inputs.state[name])
        pending = {parameter: inputs.state[name] for name, parameter in self._writes.items() if mode == "train"}
        for name, array in inputs.params.items():
            self._variables[name].write(array + pending[name] if name in pending else array)
        if FLAGS in inputs.state:
            for name, flag in zip(sorted(inputs.params), inputs.state[FLAGS].tolist(), strict=True):
                self._variables[name].value.requires_grad_(flag)
        if self._guard and mode == "train":
            self._observer.mark()
        return self._call(mode, inputs)

    def _replay(self, first: tuple[Mode, Inputs], *later: tuple[Mode, Inputs]) -> np.ndarray | None:
        """See `guard.Replay`."""
        self._outputs = None  # so that only one autograd graph takes memory
        try:
            outputs = self._run(*first).detach()
            for mode, inputs in later:
                outputs = self._call(mode, inputs).detach()
        except Exception:  # the module may fail in any way, on a made-up batch or for lack of an attribute
            return None
        return to_numpy(outputs)

    def _call(self, mode: Mode, inputs: Inputs) -> torch.Tensor:
        to_tensor = partial(torch.tensor, device=self._wrapped.device)
        batch = jax.tree.map(lambda field, dtype: to_tensor(field, dtype=dtype), inputs.x, self._dtypes)
        with self._isolated(inputs.seed, FORWARD), torch.set_grad_enabled(mode != "eval"):
            self._set_training(mode != "eval")
            with _Statistics() if mode == "statistics" else nullcontext():
                outputs: torch.Tensor = self._wrapped(batch)
            devices.finish_draws(self._wrapped.device)
        self._require_constants()
        return outputs

    def _set_training(self, is_training: bool) -> None:
        if self._switches is None:
            self._wrapped.train(is_training)
            return
        for attributes, may_train in self._switches:
            attributes["training"] = is_training and may_train

    def _require_constants(self) -> None:
        """Raise LateChangeError if the module has changed what all workers share."""
        changed = []
        for name, (tensor, version) in self._constants.items():
            variable = self._variables[name]
            if tensor._version != version or not (variable.value is tensor or variable.is_cache):
                changed.append(name)
        if changed:
            cause = f"changes {listed(changed, 3)}, which was constant before training, and so is shared"
            raise LateChangeError(cause, [name + CHANGED for name in changed])

    def _read_state(self, inputs: Inputs) -> Arrays:
        state = {name: self._read_variable(name, inputs.state[name]) for name in self._state}
        for name, parameter in self._writes.items():
            state[name] = self._variables[parameter].read() - inputs.params[parameter]
        if FLAGS in inputs.state:
            state[FLAGS] = np.array([self._variables[name].value.requires_grad for name in sorted(inputs.params)])
        return state

    def _read_variable(self, name: str, before: np.ndarray) -> np.ndarray:
        after = self._variables[name].read()
        if after.dtype.kind == "f" and before.dtype.kind != "f" and (after % 1).any():
            raise LateChangeError(f"makes a fraction of the integer {name}", [name + FRACTION])
        if after.shape == before.shape:
            return after
        if self._variables[name].is_cache:  # which the next call fills again
            return before
        raise ValueError(f"the module changes the shape of {name} from {before.shape} to {after.shape}")

    @contextmanager
    def _isolated(self, seed: np.ndarray, stream: int) -> Iterator[None]:
        """Seed all generators and set the number of threads, for the duration of a block."""
        threads, device = torch.get_num_threads(), self._wrapped.device
        on_device = nullcontext() if device.type == "cpu" else devices.activate_device(device, self.precision)
        if threads != self._threads:
            torch.set_num_threads(self._threads)
        try:
            with on_device, randomness.borrowed(self._generators) as seed_all, without_compiler():
                seed_all(*seed.tolist(), stream)
                yield
        finally:
            if threads != self._threads:
                torch.set_num_threads(threads)


def _list_switches(wrapped: Wrapped) -> list[tuple[dict[str, Any], bool]] | None:
    """Return the attributes of each layer, and whether it trains; None if some layer's `train` does more than that.

    Setting them directly saves a small module a twentieth of its step.
    """
    layers = dict(wrapped.module.named_modules())
    if any(getattr(layer.train, "__func__", None) is not torch.nn.Module.train for layer in layers.values()):
        return None
    return [(layer.__dict__, name not in wrapped.eval_layers) for name, layer in layers.items()]


def _read_gradient(tensor: torch.Tensor) -> np.ndarray:
    gradient = tensor.to_dense().numpy(force=True)
    may_be_zero = gradient.size and gradient.item(0) == gradient.item(gradient.size // 2) == gradient.item(-1) == 0
    if may_be_zero and gradient.max() == gradient.min():
        gradient.flat[0] = USED_ZERO
    return gradient


def without_compiler() -> AbstractContextManager[Any]:
    """Ignore `torch.compile`, whose kernels depend on the batches that a process has seen."""
    return torch.compiler.set_stance("force_eager") if "torch._dynamo" in sys.modules else nullcontext()
