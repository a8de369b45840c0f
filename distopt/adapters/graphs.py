"""The task of a PyTorch module, which runs as converted graphs or eagerly."""

from collections.abc import Mapping
from typing import Any

import jax
import jax.numpy as jnp

from distopt.adapters import aten, make_task
from distopt.adapters.callbacks import EagerModule
from distopt.records import BYTES
from distopt.rules import Params
from distopt.tasks import Key, ModelState, Task
from distopt.tasks.converted import Converted
from distopt.tasks.fields import Structure
from distopt.tasks.own_loss import Items, Term, fixed_key, own_task
from distopt.tasks.tokens import NUMBERS


class GraphModule:
    """A module's graphs as pure functions; `arrays` are its parameters and frozen weights."""

    def __init__(self, description: Mapping[str, Any]) -> None:
        self._description = description
        self.running = aten.running_statistics(description["train"])

    def call(self, arrays: Params, state: ModelState, x: Any, key: Key) -> tuple[Any, ModelState]:
        """Return the outputs and the new state; without a key in evaluation mode."""
        drawing = fixed_key(x) if key is None and self._description.get("terms") else key
        graph = self._description["eval" if key is None else "train"]
        outputs, changed = aten.run(graph, {**state, **arrays}, x, drawing)
        return outputs, state | {name: changed[name] for name in state.keys() & changed.keys()}

    def compute_statistics(self, arrays: Params, state: ModelState, x: Any) -> ModelState:
        """Return the state with the running statistics of one batch."""
        _, changed = aten.run(self._description["train"], {**state, **arrays}, x, None, fresh=True)
        return state | {name: changed[name] for name in self.running}


def graph_task(converted: Converted, threads: int = 1) -> Task:
    """Make the task. Its `init` gives zeros of the right shapes: a run starts from `converted.initial`."""
    told = converted.description
    module = EagerModule(converted, threads) if converted.is_eager else GraphModule(told)
    terms = [Term(name, Items(*items), *rest) for name, items, *rest in told.get("terms", ())]

    def typed(x: Any) -> Any:
        return x.astype(jax.dtypes.canonicalize_dtype(told["dtype"])) if "dtype" in told else x

    def init(key: jax.Array) -> tuple[Params, ModelState]:
        params, state = ({name: jnp.zeros(*like) for name, like in told[part].items()} for part in ("params", "state"))
        return params, state

    def call(params: Params, state: ModelState, x: Any, key: Key) -> tuple[Any, ModelState]:
        return module.call(params, state, typed(x), key)

    def statistics(params: Params, state: ModelState, x: jax.Array) -> ModelState:
        return module.compute_statistics(params, state, typed(x))

    refresh = statistics if module.running else None
    if terms:
        task = own_task(init, call, refresh, converted.kind, Structure.from_json(told["structure"]), terms)
        task = task._replace(evaluation_only=tuple(told["evaluation_only"]))
    else:
        task = make_task(init, call, tuple(told["shape"]), converted.kind, None, None, refresh)
        task = task._replace(rounded=()) if "dtype" in told else task
    at_once = max(1, min(task.at_once, NUMBERS // told["largest"], converted.limit - 1))
    show = task.show if told["classes"] == BYTES else None
    place = module.place if isinstance(module, EagerModule) else None
    return task._replace(at_once=at_once, show=show, converted=converted, place=place).holding(converted.frozen)
