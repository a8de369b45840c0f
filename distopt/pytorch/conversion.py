"""From a PyTorch module that takes a batch to its exported and checked graphs, or else to what runs it eagerly."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from typing import Any, NamedTuple

import jax
import numpy as np
import torch

from distopt import plugins
from distopt.adapters import binding, layouts
from distopt.adapters.settings import Adapter
from distopt.plugins.process_group import refuse_process_group
from distopt.pytorch import aten, auxiliary, check, device_check, eager, export, modules
from distopt.pytorch.converted import ConversionError, Converted, Inputs, Mode, Placement
from distopt.pytorch.counters import provide_counters
from distopt.pytorch.executor import Executor, without_compiler
from distopt.pytorch.fallback import Trial
from distopt.pytorch.float16 import Float16Watch
from distopt.pytorch.modules import Call, OutputTrace, Wrapped, held, to_numpy
from distopt.pytorch.progress import report_progress
from distopt.pytorch.records import ArrayIndex, ArraySpec, BatchLimit, DataSignature, ExportedModule
from distopt.pytorch.variables import list_variables
from distopt.system import randomness
from distopt.system.files.untrusted import reason
from distopt.system.late_changes import COUNTERS
from distopt.tasks.backend import Arrays


class ModuleSource(NamedTuple):
    """How to build a module, and a batch that it takes.

    Parameters that do not require a gradient, or never get one, are frozen. They and all constant buffers are those
    of seed 0 in every run.
    """

    make: Callable[[], Any]
    call: Call
    x: Any
    user_code: tuple[Any, ...] = ()  # that `call` runs besides the module
    room: tuple[str, ...] = ()  # the late changes for which it has room
    builds_late: bool = False  # whether its first forward pass adds parameters

    @classmethod
    def of(cls, make: Callable[[], Any], call: Call, x: Any, adapter: Adapter) -> ModuleSource:
        """Return the source of a user's module."""
        return cls(make, call, x, room=adapter.late_changes)

    @property
    def reads_counters(self) -> bool:
        """Whether the module is known to use one."""
        return COUNTERS in self.room

    def learn_from(self, called: Wrapped) -> "ModuleSource":
        """Return the source whose modules have all the parameters of one that has been evaluated."""
        has_more = any(name not in called.constructed for name, _ in called.module.named_parameters())
        return self._replace(builds_late=has_more)

    @contextmanager
    def seed_generators(self, seed: int = 0) -> Iterator[None]:
        """Seed the global generators for a block."""
        with randomness.seed_globals(seed):
            torch.manual_seed(seed)  # also of GPUs
            yield

    def construct(self) -> Wrapped:
        """Return a new module that has not been called, drawn from the generators as they are."""
        module = self.make()
        provide_counters(module, are_read=self.reads_counters)
        return Wrapped(module, self.call, *self.user_code)

    def build(self, seed: int = 0) -> Wrapped:
        """Return a new module with all its parameters."""
        with self.seed_generators(seed):
            return self.construct().materialized(self.x, always=self.builds_late)

    def draw_initial(self, first: Arrays, seed: int) -> Arrays:
        """Return the arrays of a seed, given those of seed 0."""
        if seed == 0:
            return first
        with self.seed_generators(seed):
            wrapped = self.construct()
            is_incomplete = not first.keys() <= list_variables(wrapped.module).keys()  # `forward` registers the rest
            variables = list_variables(wrapped.materialized(self.x, always=is_incomplete).module)
        drawn = {name: variables[name].read() for name in first if name in variables}
        return {name: drawn.get(name, array).astype(array.dtype, copy=False) for name, array in first.items()}


class PreparedModule(NamedTuple):
    """A module that is ready to train, and its evaluation in PyTorch."""

    converted: Converted
    evaluate: Callable[[Any], np.ndarray]  # of a batch
    is_random_in_eval: bool


def convert_module(
    make: Callable[[], Any],
    data: DataSignature,
    call: Call,
    vocabulary: int = 0,
    execution: str = "converted",
    room: tuple[str, ...] = (),
) -> Converted:
    """Prepare a module whose `call` is known; `vocabulary` is that of a classifier of tokens. Raises ValueError."""
    source = ModuleSource(make, call, modules.make_example(data, vocabulary), room=room)
    with source.seed_generators():
        wrapped = source.construct()
        try:
            outputs = modules.trace_outputs(wrapped, source.x)
            layouts.require_outputs(outputs.shape, source.x.shape, data.classes, data.kind)
        except Exception as error:  # code of others may fail in any way
            problems = {layouts.SAME: reason(error) + plugins.line_of(error)}
            raise ValueError(layouts.explain_misfit(data.shape, data.classes, data.kind, problems)) from None
    remedy = "name the model's class or a function that loads it, and "
    return prepare_predictor(source.learn_from(wrapped), wrapped, outputs, data, execution, remedy)


def prepare_predictor(
    source: ModuleSource, wrapped: Wrapped, outputs: OutputTrace, data: DataSignature, execution: str, remedy: str = ""
) -> Converted:
    """Prepare a module that returns logits, as `prepare_module` does. `remedy` precedes that of a fault."""
    has_router_loss = outputs.router_weight is not None
    if outputs.router_weight is not None:
        wrapped.call = partial(auxiliary.append_router_loss, source.call, outputs.router_weight)
        source = source._replace(call=wrapped.call)
    converted = prepare_module(source, wrapped, data, execution).converted
    with source.seed_generators(), without_compiler(), auxiliary.collect_losses(wrapped.module) as losses:
        trained = eager.collect_training_nodes(wrapped, source.x)
    for key, loss in losses.items():
        if loss.requires_grad and loss.grad_fn not in trained:
            cause = f"its output [{key!r}] is not added to the loss"
            converted = converted.with_faults(f"{cause}; to train with it, {remedy}{binding.FUNCTION}")
    return converted.replace_fields(has_router_loss=has_router_loss)


def prepare_module(
    source: ModuleSource, wrapped: Wrapped, data: DataSignature, execution: str, obstacle: str | None = None
) -> PreparedModule:
    """Export a module, or else prepare its eager execution; raises ValueError.

    Args:
        source: of the module.
        wrapped: the module with seed 0.
        data: that it is trained on.
        execution: the setting `adapter.execution`.
        obstacle: to an export, if one is known.
    """
    for name, parameter in wrapped.module.named_parameters():
        if parameter.is_complex():
            raise ValueError(f"its parameter {name} is complex; store it as real pairs, and use torch.view_as_complex")
    if source.reads_counters:
        obstacle = obstacle or "it uses batch_idx, global_step or current_epoch"
    if execution != "eager" and not obstacle:
        try:
            return _prepare_graphs(source, wrapped, data, is_exact=execution == "auto")
        except ValueError as error:
            obstacle = str(error)
        except Exception as error:  # the exporter and the operators may fail in any way
            refuse_process_group(error)
            obstacle = f"its conversion fails with {type(error).__name__}: {reason(error)}"
    if execution == "converted":
        raise ConversionError(str(obstacle))
    return _prepare_eager(source, wrapped, data, obstacle if execution == "auto" else None)


def _prepare_graphs(source: ModuleSource, wrapped: Wrapped, data: DataSignature, *, is_exact: bool) -> PreparedModule:
    """Export and check a module. Raises ValueError with the obstacle, which with `is_exact` is any difference."""
    with report_progress(wrapped.module, "running it in PyTorch"), Float16Watch() as watch:
        checked = check.Check(wrapped, source.x, source.build)
    if is_exact and checked.side_effect:
        raise ValueError(checked.side_effect)
    if not checked.trained:
        raise ValueError(modules.NO_GRADIENT)

    weights = {name: to_numpy(tensor) for name, tensor in held(wrapped.module).items()}
    two_samples = jax.tree.map(lambda field: torch.cat([field, field])[:2], source.x)
    exported = {}
    for mode in check.MODES:
        with report_progress(wrapped.module, f"exporting its graph in {mode} mode"):
            exported[mode] = export.exported(wrapped, two_samples, training=mode == "train")
    in_eval, in_training = exported["eval"], exported["train"]
    arrays = weights | in_eval.constants | in_training.constants
    limit = min(in_eval.branches + in_eval.chunks + in_training.branches + in_training.chunks, default=None)
    batch_limit = BatchLimit(limit.size, limit.cause) if limit else None

    with report_progress(wrapped.module, "checking its graphs against PyTorch"):
        module = ExportedModule(
            data=data,
            arrays=_index_arrays(wrapped, weights, checked.trained, list(in_training.graph["mutations"])),
            activation_size=in_eval.largest,
            differences=checked.find_differences(exported, arrays, batch_limit),
            batch_limit=batch_limit,
            train_graph=in_training.graph,
            eval_graph=in_eval.graph,
            single_sample_warning=checked.warn_of_single_samples(),
            synchronized_layers=modules.list_synchronized_layers(wrapped),
        )
    if is_exact and module.differences:
        raise ValueError(module.differences[0])
    initial, frozen = _split_frozen(arrays, module.arrays)
    converted = Converted(module, frozen, partial(source.draw_initial, initial)).with_faults(*watch.faults)
    return PreparedModule(converted, partial(eager.outputs, wrapped, training=False), aten.draws(in_eval.graph))


def _prepare_eager(source: ModuleSource, wrapped: Wrapped, data: DataSignature, obstacle: str | None) -> PreparedModule:
    trial = Trial(source.build, source.x, source.room)
    records, expected, known_faults = trial.records, trial.expected, trial.faults  # `load` must not hold the trial
    arrays = {**trial.arrays, **records}
    index = _index_arrays(wrapped, arrays, trial.trained, [*trial.state, *records])
    module = trial.describe_module(data, index, obstacle)
    initial, frozen = _split_frozen(arrays, index)
    params = {name: initial[name] for name in index.params}
    state = {name: initial[name] for name in index.state}
    inputs = Inputs(params, state, jax.tree.map(to_numpy, source.x), np.zeros(2, np.uint32))
    modes: list[Mode] = ["train", "eval", "statistics"] if module.running_statistics else ["train", "eval"]

    def draw_initial(seed: int) -> Arrays:
        return {**source.draw_initial({name: a for name, a in initial.items() if name not in records}, seed), **records}

    def load(
        frozen: Arrays,
        threads: int,
        placement: Placement | None = None,
        *,
        is_strict: bool = True,
        source: Any = source,
    ) -> Executor:
        """See `Converted.load`; `source` may call the same module in another way."""
        executor = Executor(source.build(), source.x, list(state), frozen, threads)
        if placement:
            accepts_faults = not is_strict or bool(known_faults)
            warnings = device_check.move_checked(executor, placement, inputs, modes, accepts_faults=accepts_faults)
            executor.warnings = [warning for warning in warnings if warning not in known_faults]
        executor.guard_steps(expected, is_strict=is_strict)
        return executor

    converted = Converted(module, frozen, draw_initial, load=load).with_faults(*known_faults)
    converted = converted.replace_fields(synchronized_layers=modules.list_synchronized_layers(wrapped))
    converted = converted.noting(*(f"{type(wrapped.module).__name__}: {warning}" for warning in trial.warnings))
    return PreparedModule(converted, trial.evaluate, module.is_random_in_eval)


def _split_frozen(arrays: Arrays, index: ArrayIndex) -> tuple[Arrays, Arrays]:
    """Return the arrays that training changes, and the others."""
    changing = {name: arrays[name] for name in (*index.params, *index.state)}
    return changing, {name: array for name, array in arrays.items() if name not in changing}


def _index_arrays(wrapped: Wrapped, arrays: Arrays, trained: list[str], state: list[str]) -> ArrayIndex:
    names_by_id = {id(tensor): name for name, tensor in held(wrapped.module).items() if name in arrays}
    state_dict = {}
    for key, tensor in wrapped.module.state_dict(keep_vars=True).items():
        if id(tensor) in names_by_id:
            state_dict[key] = names_by_id[id(tensor)]
    frozen_params = []
    for name, _ in wrapped.module.named_parameters():
        if name in arrays and arrays[name].dtype == np.float32 and name not in trained and name not in state:
            frozen_params.append(name)

    def describe_arrays(names: list[str]) -> dict[str, ArraySpec]:
        return {name: ArraySpec(arrays[name].shape, arrays[name].dtype.name) for name in names}

    return ArrayIndex(describe_arrays(trained), describe_arrays(state), frozen_params, state_dict)
