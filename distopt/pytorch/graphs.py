"""The task of a PyTorch module, which runs as converted graphs or eagerly."""

from collections.abc import Mapping
from typing import Any

import jax
import jax.numpy as jnp

from distopt.adapters import make_task
from distopt.adapters.settings import DEFAULT, Adapter
from distopt.pytorch import aten
from distopt.pytorch.backend import ConvertedBackend, EagerBackend
from distopt.pytorch.callbacks import EagerFunctions
from distopt.pytorch.converted import Converted
from distopt.pytorch.records import ArraySpec, EagerModule, ExportedModule
from distopt.records import BYTES
from distopt.rules import Params
from distopt.tasks import Key, ModelState, Task, tokens
from distopt.tasks.backend import Backend
from distopt.tasks.fields import Structure
from distopt.tasks.own_loss import fixed_key, own_task
from distopt.tasks.returned_loss import pass_labels

ROUTER_LOSS = "router:loss"  # in the model state


class GraphFunctions:
    """A module's graphs as pure functions; `arrays` are its parameters and frozen weights."""

    def __init__(self, module: ExportedModule) -> None:
        self._module = module
        self.running = aten.running_statistics(module.train_graph)

    def call(self, arrays: Params, state: ModelState, x: Any, key: Key) -> tuple[Any, ModelState]:
        """Return the outputs and the new state; without a key in evaluation mode."""
        drawing = fixed_key(x) if key is None and self._module.loss else key
        graph = self._module.eval_graph if key is None else self._module.train_graph
        outputs, changed = aten.run(graph, {**state, **arrays}, x, drawing)
        return outputs, state | {name: changed[name] for name in state.keys() & changed.keys()}

    def compute_statistics(self, arrays: Params, state: ModelState, x: Any) -> ModelState:
        """Return the state with the running statistics of one batch."""
        _, changed = aten.run(self._module.train_graph, {**state, **arrays}, x, None, fresh=True)
        return state | {name: changed[name] for name in self.running}


def graph_task(converted: Converted, adapter: Adapter = DEFAULT) -> Task:
    """Make the task. Its `init` gives zeros of the right shapes: a run starts from `converted.initial`."""
    module, data = converted.module, converted.module.data
    functions: EagerFunctions | GraphFunctions
    if isinstance(module, EagerModule):
        functions = EagerFunctions(converted, module, adapter.threads, adapter.is_strict)
        backend: Backend = EagerBackend(converted, functions.place)
    else:
        functions, backend = GraphFunctions(module), ConvertedBackend(converted)
    beside = {ROUTER_LOSS: ArraySpec((), "float32")} if module.has_router_loss else {}

    def cast_samples(x: Any) -> Any:
        if module.takes_labels:
            return cast_inputs(x[0]), x[1]
        return cast_inputs(x)

    def cast_inputs(x: Any) -> Any:
        return x.astype(jax.dtypes.canonicalize_dtype(data.dtype)) if data.dtype else x

    def init(key: jax.Array) -> tuple[Params, ModelState]:
        return _make_zeros(module.arrays.params), _make_zeros({**module.arrays.state, **beside})

    def select_own(state: ModelState) -> ModelState:
        return {name: state[name] for name in module.arrays.state}

    def call(params: Params, state: ModelState, x: Any, key: Key) -> tuple[Any, ModelState]:
        if not (module.has_router_loss or module.takes_labels):
            return functions.call(params, state, cast_samples(x), key)
        outputs, after = functions.call(params, select_own(state), cast_samples(x), key)
        logits, loss = outputs[..., :-1], outputs[..., -1].ravel()[0].astype(jnp.float32)
        return ((logits, loss), after) if module.takes_labels else (logits, after | {ROUTER_LOSS: loss})

    def statistics(params: Params, state: ModelState, x: jax.Array) -> ModelState:
        return state | functions.compute_statistics(params, select_own(state), cast_samples(x))

    refresh = statistics if functions.running else None
    if module.loss:
        task = own_task(init, call, refresh, data.kind, module.loss.structure, module.loss.terms)
        task = task._replace(evaluation_only=module.loss.evaluation_only)
    else:
        task = make_task(init, call, data.shape, data.kind, None, None, refresh)
        task = task._replace(rounded=()) if data.dtype else task
    if module.takes_labels:
        task = pass_labels(task, call, refresh, data.kind, Structure.usual(data.shape, data.classes, data.kind))
    fitting_samples = tokens.NUMBERS // module.activation_size
    task = task._replace(
        at_once=max(1, min(task.at_once, fitting_samples, converted.limit - 1)),
        show=task.show if data.classes == BYTES else None,
        own_backend=backend,
        auxiliary=ROUTER_LOSS if module.has_router_loss else task.auxiliary,
    )
    task = task.with_call(converted.call)
    return task.holding(converted.frozen).noting(*module.warnings, **module.notes).with_faults(*module.faults)


def _make_zeros(specs: Mapping[str, ArraySpec]) -> dict[str, jax.Array]:
    return {name: jnp.zeros(spec.shape, spec.dtype) for name, spec in specs.items()}
