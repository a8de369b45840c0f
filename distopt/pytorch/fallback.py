"""Prepares a module for eager execution: trial calls show which state it keeps, what it costs, and its layout.

A trial cannot reach every branch. So all parameters that require a gradient train, and all small buffers are state.
The same `Observer` then watches every step of the run, which starts again if it needs room for more.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from typing import Any, NamedTuple

import jax
import numpy as np
import torch
from torch.nn.attention import SDPBackend, sdpa_kernel

from distopt import plugins
from distopt.errors import listed
from distopt.plugins.process_group import refuse_process_group
from distopt.pytorch import eager, side_effects
from distopt.pytorch.converted import Inputs
from distopt.pytorch.executor import FORWARD, Executor, without_compiler
from distopt.pytorch.float16 import Float16Watch
from distopt.pytorch.guard import FLAGS, Expectations, are_close
from distopt.pytorch.modules import NO_GRADIENT, Wrapped, to_numpy
from distopt.pytorch.observer import Observer
from distopt.pytorch.records import ArrayIndex, DataSignature, EagerModule
from distopt.pytorch.sketch import sketch_layout
from distopt.pytorch.survey import Survey
from distopt.pytorch.variables import Variable, is_assigned, is_variable, list_assigned, list_variables
from distopt.system import randomness
from distopt.system.files.untrusted import reason
from distopt.system.late_changes import CHANGED, FRACTION, IDLE, LEARNT, TOGGLED, select_names
from distopt.system.torch_devices import keep_on_cpu
from distopt.tasks.backend import Arrays
from distopt.tasks.parameter_writes import name_write

SMALL = 2**16  # entries up to which a buffer is state, although no trial has changed it
SEEDS = np.arange(6, dtype=np.uint32).reshape(3, 2)  # of the training steps of a trial
BATCHES = "num_batches_tracked"
UNSEEDED = (
    "two equal steps give different outputs, so runs cannot be repeated or replayed: it draws from a generator that no "
    "seed reaches, or keeps state outside the module, which workers then share"
)


class _ForwardPass(NamedTuple):
    """What a call in one mode has shown."""

    survey: Survey
    output_shape: tuple[int, ...]
    activation: str  # see `Survey.find_activation`
    is_random: bool


@dataclass
class _Observed:
    """What passes in training mode have done, by name."""

    touched: set[str] = field(default_factory=set)  # written or assigned, even if the values are the same as before
    toggled: set[str] = field(default_factory=set)  # parameters whose `requires_grad` has changed
    built: set[str] = field(default_factory=set)  # new parameters, or their layers
    idle: set[str] = field(default_factory=set)  # parameters that some pass has not used

    def note_pass(self, observer: Observer, wrapped: Wrapped, outputs: torch.Tensor) -> None:
        changes = observer.find_changes()
        self.touched.update(changes.written, changes.assigned)
        self.toggled.update(changes.toggled)
        self.built.update(changes.built)
        used = {id(leaf) for leaf in eager.collect_leaves(outputs)}
        self.idle.update(name for name, parameter in wrapped.module.named_parameters() if id(parameter) not in used)


class Trial:
    """Runs a module as a script would, and then as workers will. Raises ValueError if it fails.

    Args:
        build: returns the module, always with the same weights.
        x: a batch.
        room: the late changes that earlier attempts have shown.

    Attributes:
        arrays: the initial parameters, buffers and state.
        trained: the names of the parameters that train.
        state: the names of the buffers, frozen parameters and attributes that each worker has for itself.
        records: the initial values of further state, which records what steps do to the trained parameters.
        expected: what the `Guard` needs to know.
        warnings: of the model.
        faults: for which a run is refused.
    """

    def __init__(self, build: Callable[[], Wrapped], x: Any, room: Sequence[str] = ()) -> None:
        self._build, self._x = build, x
        self._wrapped = wrapped = build()
        self._generators = side_effects.list_generators(wrapped)
        self._variables = variables = list_variables(wrapped.module)
        self.trained = [name for name, each in wrapped.module.named_parameters() if each.requires_grad]
        if not self.trained:
            raise ValueError(NO_GRADIENT)
        batch = jax.tree.map(lambda field: field.numpy(), x)
        self._batches = [batch, side_effects.another(batch), batch]
        self.arrays = {name: variable.read() for name, variable in variables.items() if _fits_array(variable)}

        flags = {name: parameter.requires_grad for name, parameter in wrapped.module.named_parameters()}
        observed = _Observed()
        self.warnings: list[str] = []
        self.state: list[str] = []

        with Float16Watch() as watch:
            self._outputs = self._observe_steps(observed)
        if not (isinstance(x, tuple) or np.isfinite(self._outputs[0]).all()):  # a loss is checked apart
            raise ValueError("its outputs in train mode are not finite; check its initial weights")
        self._eval_pass = self._survey(training=False)
        self._train_pass = self._survey(training=True)
        written = self._eval_pass.survey.written | self._train_pass.survey.written
        changed = [name for name in self.arrays if name in written or self._has_changed(name)]
        self._differences = self._choose_state([name for name in changed if name not in self.trained])
        counters = [name for name in self.state if name in changed and self._is_counter(name)]
        self.records: dict[str, np.ndarray] = {}
        added = self._make_room(observed, room, flags, changed)
        self.faults = watch.faults
        if observed.built:
            self.faults.append(f"it builds {listed(sorted(observed.built), 3)} in training; do that in its constructor")
            self._differences = []  # which follow from that

        self._statistics = [name for name in self.state if self._is_statistic(name)]
        read_in_evaluation = select_names(room, LEARNT)
        learnable = [name for name in self.state if self._is_learnable(name) or name in read_in_evaluation]
        touched = {*changed, *observed.touched, *added, *read_in_evaluation}
        private = {name for name in learnable if not (counters or name in touched or is_assigned(wrapped.module, name))}
        self._learnt = [name for name in learnable if name not in private]
        idle = {*observed.idle, *observed.toggled, *select_names(room, IDLE)}
        self._idle = [name for name in self.trained if name in idle]
        private |= {name for name in self.state if name not in (*self._learnt, *self._statistics)}
        self.expected = Expectations(private, {*changed} - {*self.state}, bool(self._idle), room)
        with self._running(SEEDS[0], training=True), _without_fused_kernels():
            self._layout = sketch_layout(wrapped, x, self.trained)
        self._multiplies_samples = self._sums_over_samples()
        kept = {*self.trained, *self.state}
        self.arrays = {name: a for name, a in self.arrays.items() if name in kept or not variables[name].is_attribute}

    def _observe_steps(self, observed: _Observed) -> list[np.ndarray]:
        """Take the first steps of a script, and return their outputs."""
        observer, outputs = Observer(self._wrapped.module), []
        for batch, seed in zip(self._batches, SEEDS, strict=True):
            with self._running(seed, training=True):
                output = self._wrapped(jax.tree.map(torch.tensor, batch))
            observed.note_pass(observer, self._wrapped, output)
            outputs.append(to_numpy(output.detach()))
        return outputs

    def _is_counter(self, name: str) -> bool:
        """Return whether a variable that has changed is a single whole number."""
        value = self._variables[name].read()
        return value.size == 1 and value.dtype.kind != "b" and value.item() % 1 == 0 and self._is_learnable(name)

    def _make_room(
        self, observed: _Observed, room: Sequence[str], flags: dict[str, bool], changed: list[str]
    ) -> list[str]:
        """Train the parameters that get unfrozen, extend the state by all else that changes, and return that."""
        observed.toggled.update(name for name in select_names(room, TOGGLED) if name in flags)
        self.trained = [name for name, flag in flags.items() if flag or name in observed.toggled]
        self.state = [name for name in self.state if name not in self.trained]
        late = select_names(room, CHANGED)
        lacking = [name for name in self.arrays if name in late and name not in (*self.trained, *self.state)]
        added = [name for name in lacking if np.isfinite(self.arrays[name]).all()]
        self.state += added
        for name in select_names(room, FRACTION):
            if name in self.state:
                self.arrays[name] = self.arrays[name].astype(np.float32)
        for name in self.trained:
            if name in changed or name in observed.touched or name in late:
                self.records[name_write(name)] = np.zeros_like(self.arrays[name])
        if observed.toggled:
            self.records[FLAGS] = np.array([flags[name] for name in sorted(self.trained)])
        return added

    def describe_module(self, data: DataSignature, arrays: ArrayIndex, obstacle: str | None) -> EagerModule:
        """Return what the trial has shown."""
        batch_size = len(jax.tree.leaves(self._x)[0])
        in_eval, in_training = self._eval_pass, self._train_pass
        return EagerModule(
            data=data,
            arrays=arrays,
            activation_size=max(1, in_eval.survey.largest // batch_size),
            differences=self._differences,
            obstacle=obstacle,
            output_shape=in_training.output_shape,
            layout=self._layout.parameters,
            running_statistics=self._statistics,
            learnt_state=self._learnt,
            idle_params=self._idle,
            multiplies_samples=self._multiplies_samples,
            eval_flops=in_eval.survey.forward_flops // batch_size,
            train_flops=(in_training.survey.forward_flops + in_training.survey.backward_flops) // batch_size,
            is_random_in_eval=in_eval.is_random,
            eval_activation=in_eval.activation,
            train_activation=in_training.activation,
        )

    def evaluate(self, batch: Any) -> np.ndarray:
        """Return the outputs for a batch in evaluation mode, always with the same random numbers."""
        return self._call(batch, SEEDS[0], training=False)

    @contextmanager
    def _running(self, seed: np.ndarray, *, training: bool) -> Iterator[None]:
        try:
            with randomness.borrowed(self._generators) as seed_all, torch.set_grad_enabled(training):
                seed_all(*seed.tolist(), FORWARD)
                self._wrapped.train(training)
                with without_compiler():
                    yield
        except Exception as error:  # code of others may fail in any way
            refuse_process_group(error)
            mode = "training" if training else "evaluation"
            raise ValueError(f"it fails in {mode} mode ({reason(error)}){plugins.line_of(error)}") from None

    def _call(self, batch: Any, seed: np.ndarray, *, training: bool = True) -> np.ndarray:
        with self._running(seed, training=training):
            return to_numpy(self._wrapped(jax.tree.map(torch.tensor, batch)).detach())

    def _survey(self, *, training: bool) -> _ForwardPass:
        """Watch a forward pass, and in training mode try the backward pass."""
        survey = Survey(self._wrapped.module)
        batch = jax.tree.map(torch.clone, self._x)
        with self._running(SEEDS[0], training=training), _without_fused_kernels():
            before = [generator.state() for generator in self._generators]
            with survey:
                self._wrapped.train(not training).train(training)  # which may merge weights
                outputs = self._wrapped(batch)
            is_random = before != [generator.state() for generator in self._generators]
            if training and outputs.requires_grad:
                with keep_on_cpu():
                    outputs.sum().backward()
                self._wrapped.zero_grad()
        if training and not outputs.requires_grad:
            raise ValueError(NO_GRADIENT)
        return _ForwardPass(survey, tuple(outputs.shape), survey.find_activation(outputs), is_random)

    def _sums_over_samples(self) -> bool:
        """Return whether in evaluation a matrix product sums over the samples, as attention may."""
        doubled = jax.tree.map(lambda field: torch.cat([field, field]), self._x)
        survey = Survey(self._wrapped.module)
        with suppress(ValueError), self._running(SEEDS[0], training=False), _without_fused_kernels(), survey:
            self._wrapped(doubled)
        pairs = zip(survey.summed_sizes, self._eval_pass.survey.summed_sizes, strict=False)
        return any(size == 2 * before for size, before in pairs)

    def _has_changed(self, name: str) -> bool:
        variable = self._variables[name]
        return not (is_variable(variable.value) and variable.read().tobytes() == self.arrays[name].tobytes())

    def _is_statistic(self, name: str) -> bool:
        """Return whether a buffer holds running statistics, also of a layer that no trial has reached."""
        return name in self._train_pass.survey.running or self._is_of_norm(name, "running_mean", "running_var")

    def _is_of_norm(self, name: str, *keys: str) -> bool:
        path, _, key = name.rpartition(".")
        return key in keys and isinstance(
            self._wrapped.module.get_submodule(path), torch.nn.modules.batchnorm._NormBase
        )

    def _is_learnable(self, name: str) -> bool:
        """Return whether a variable is anything but what batch normalization keeps for itself."""
        return not (self._is_statistic(name) or self._is_of_norm(name, BATCHES))

    def _choose_state(self, changed: list[str]) -> list[str]:
        """Set `state`, so that separate calls give what consecutive ones did; return what keeps them from it."""
        variables, parameters = self._variables, dict(self._wrapped.module.named_parameters())
        carried = [name for name in changed if self._keeps_shape(name)]
        for name in carried:  # a number that starts as 0 may continue as a float
            self.arrays[name] = self.arrays[name].astype(variables[name].read().dtype)
        buffers = [name for name in self.arrays if name not in parameters and not variables[name].is_attribute]
        small = [name for name in buffers if name not in changed and _fits_state(variables[name], self.arrays[name])]
        assigned = [name for name in list_assigned(self._wrapped.module, carried) if name in self.arrays]
        small += [name for name in assigned if name not in changed and _fits_state(variables[name], self.arrays[name])]
        choices = [[*carried, *small], [name for name in (*carried, *small) if not variables[name].is_attribute]]
        agreeing = next((state for state in choices if self._agrees(state)), None)
        self.state = choices[0] if agreeing is None else agreeing

        def call(batch: Any) -> np.ndarray:
            return self._call(batch, SEEDS[0])

        places = [(variables[name].space, variables[name].key) for name in self.state]
        if shared := side_effects.find_state(self._wrapped, call, self._batches[0], places):
            return [f"its forward pass changes {shared}, of which workers cannot have their own copies"]
        if agreeing is not None:
            return []
        if self._take_steps(self.state)[0].tobytes() != self._take_steps(self.state)[0].tobytes():
            self.warnings.append(UNSEEDED)
            return []
        return [
            "its outputs depend on earlier calls, through a parameter or through state that is no number or tensor of "
            "a fixed shape, and workers cannot keep that"
        ]

    def _keeps_shape(self, name: str) -> bool:
        variable = self._variables[name]
        return is_variable(variable.value) and np.shape(variable.value) == self.arrays[name].shape

    def _take_steps(self, names: Sequence[str]) -> list[np.ndarray]:
        """Return the outputs of the trial's steps, as a worker with some state computes them."""
        constant = {name: array for name, array in self.arrays.items() if not self._variables[name].is_attribute}
        params, outputs = {name: constant.pop(name) for name in self.trained}, []
        state: Arrays = {name: self.arrays[name] for name in names}
        frozen = {name: array for name, array in constant.items() if name not in state}
        executor = Executor(self._build(), self._x, names, frozen, torch.get_num_threads())
        for batch, seed in zip(self._batches, SEEDS, strict=True):
            output, state, _ = executor.forward("train", Inputs(params, state, batch, seed))
            outputs.append(output)
        return outputs

    def _agrees(self, names: Sequence[str]) -> bool:
        try:
            outputs = self._take_steps(names)
        except Exception:  # the module may fail in any way if it keeps one attribute, and loses another
            return False
        return all(map(are_close, outputs, self._outputs, strict=True))


def _fits_array(variable: Variable) -> bool:
    """Return whether a variable can be read as an array; a Python integer may be too large."""
    return not isinstance(variable.value, int) or abs(variable.value) < 2**31


def _fits_state(variable: Variable, array: np.ndarray) -> bool:
    """Return whether a variable is small, and can be saved and loaded as state."""
    is_exact = array.dtype.kind == "f" or (array.dtype.kind in "iub" and np.array_equal(array, variable.value))
    return bool(array.size <= SMALL and is_exact and np.isfinite(array).all())


@contextmanager
def _without_fused_kernels() -> Iterator[None]:
    """Let attention and recurrent layers show their matrix products."""
    mkldnn, attention = torch.backends.mkldnn, torch.backends.mha
    before = mkldnn.enabled, attention.get_fastpath_enabled()
    mkldnn.enabled = False
    attention.set_fastpath_enabled(False)
    try:
        with sdpa_kernel(SDPBackend.MATH):
            yield
    finally:
        mkldnn.enabled = before[0]
        attention.set_fastpath_enabled(before[1])
