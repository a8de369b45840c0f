"""The user's loss, as one function from a module and the fields of a batch to a vector: loss, metrics, weight.

The same code serves PyTorch and JAX; `xp` is `torch` or `jax.numpy`.
"""

import inspect
import math
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from itertools import product
from typing import Any, NamedTuple, TypeVar

import jax

from distopt import plugins
from distopt.adapters import binding, collated, layouts
from distopt.compat import corrections
from distopt.errors import listed
from distopt.plugins.process_group import refuse_process_group
from distopt.records import ACCURACY, COLUMNS, LOSS, RECORDED
from distopt.schema.run import RELEASE
from distopt.system.files.untrusted import reason
from distopt.tasks.fields import Example, Structure
from distopt.tasks.metric_names import assign_columns, simplify_name
from distopt.tasks.own_loss import WEIGHT, Items

Made = TypeVar("Made")
RESERVED = (RECORDED | {*COLUMNS["evals"], "center_norm"}) - {LOSS.name}  # columns that a run records itself
ALWAYS = f'return the same metrics in every evaluation, no others in training, and "{WEIGHT}" in both or in neither'


class UnbuiltError(ValueError):
    """The user's constructor failed."""


class NoLossError(ValueError):
    """The user's code ran, and what it returned is no loss."""


class Returned(NamedTuple):
    """A call of the user's code."""

    value: Any
    fields: Sequence[Any]  # of its batch
    counts: list[Any]  # of `Loss.counted`
    is_training: bool


@dataclass(eq=False)
class Loss:
    """A function of module and batch, or without one the module itself. The first call notes what it returns."""

    function: Callable[..., Any] | None
    example: Example
    classes: int
    channels: str | None
    layout: str = layouts.SAME  # of the first field
    names: dict[str, bool] = field(default_factory=dict)  # of the outputs, and whether each is a whole number
    notes: dict[str, str] = field(default_factory=dict)
    warnings: set[str] = field(default_factory=set)
    release: str = RELEASE  # of the run
    plain_batch: bool = False  # whether it needs plain tuples and dicts, as a loss that was written for 0.4 may
    evaluation_only: list[str] | None = None  # the metrics that its first call in training lacks
    counted: list[Items] = field(default_factory=list)  # in a batch of a `collate_fn`; their numbers end the outputs

    @property
    def code(self) -> list[Any]:
        """The user's objects that a call runs, besides the module."""
        return [self.function, *(self.example.collate.code if self.example.collate else ())]

    @cached_property
    def structure(self) -> Structure:
        """The fields that the user's code gets."""
        return collated.expand_example(self.example).structure if self.example.collate else self.example.structure

    def __call__(self, module: Any, arrays: Sequence[Any], xp: Any, through: Any = None, **offered: Any) -> Any:
        """Return the outputs for a batch; see `call`."""
        return self.stack(self.call(module, arrays, xp, through, **offered), xp)

    def call(self, module: Any, arrays: Sequence[Any], xp: Any, through: Any = None, **offered: Any) -> Returned:
        """Run the user's code on a batch.

        Args:
            module: of any framework.
            arrays: the fields.
            xp: their library.
            through: calls the module with a batch, if that takes single samples.
            offered: further arguments, such as `key` and `train`, for code that has parameters of these names.
        """
        structure = self.structure._replace(containers=()) if self.plain_batch else self.structure
        if self.example.collate:
            batch = collated.make_batch(self.example, arrays[0])
            arrays = collated.pick_fields(batch, structure)
        else:
            first = layouts.LAYOUTS[self.layout](arrays[0], xp)
            batch = structure.nested([first.contiguous() if hasattr(first, "contiguous") else first, *arrays[1:]])
        counts = [_number(items.number(None, arrays), xp, trained=False) for items in self.counted]
        if self.function:
            names = [*inspect.signature(self.function).parameters][2:]
            returned = self.function(module, batch, **{name: offered[name] for name in names if name in offered})
            self.notes["loss"] = f"{getattr(self.function, '__name__', 'loss')}(model, batch)"
        else:
            way = binding.bound(type(module), structure, offered)
            more = {it.name: offered[it.name] for it in binding.parameters(type(module)) if it.name in offered}
            returned = way.call(through or module, batch, **more)
            self.notes["loss"] = str(way)
            if unused := [it.name for it in structure.fields if it.path and not way.passes(it.path[0])]:
                self.notes["unused fields"] = listed(unused)
            labelled = any(it.path and way.passes(it.path[0]) for it in structure.fields[1:])
            if not labelled and isinstance(returned, tuple) and any(map(_is_scalar, returned)):
                told = "gets no labels, and the scalar among its outputs is taken for the whole loss"
                self.warnings.add(f"{way} {told}; if it is only one term, {binding.FUNCTION}")
        return Returned(returned, arrays, counts, bool(offered["train"] if offered else module.training))

    def stack(self, returned: Returned, xp: Any) -> Any:
        """Return the outputs of a call. The first call is an evaluation, which names all metrics."""
        found = {} if self.function else self._accuracy(returned.value, returned.fields, xp)
        found |= self._named(returned.value)
        order = sorted(found, key=lambda name: (name != LOSS.name, name == WEIGHT))
        self.names = self.names or {name: "int" in str(getattr(found[name], "dtype", "")) for name in order}
        optional = [name for name in self.names if name not in (*found, WEIGHT)] if returned.is_training else []
        if odd := {*found, *optional} ^ self.names.keys():
            raise NoLossError(f"it returns {listed(sorted(odd))} in only some calls; {ALWAYS}")
        if returned.is_training and self.evaluation_only is None:
            self.evaluation_only = optional
        found |= {name: 0.0 if name in (self.evaluation_only or ()) else math.nan for name in optional}  # 0 is unused
        numbers = [_number(found[name], xp, trained=name == LOSS.name) for name in self.names]
        return xp.stack(numbers + returned.counts)

    def _named(self, returned: Any) -> dict[str, Any]:
        """Return the single numbers in what the user's code returned, by name."""
        if not isinstance(returned, Mapping) and hasattr(returned, LOSS.name):
            returned = returned._asdict() if hasattr(returned, "_asdict") else vars(returned)
        parts = [*returned] if isinstance(returned, tuple | list) else [returned]
        named = {key: value for part in parts if isinstance(part, Mapping) for key, value in part.items()}
        named |= named.pop("metrics") if isinstance(named.get("metrics"), Mapping) else {}
        bare = [part for part in parts if _is_scalar(part)]
        loss = bare[0] if bare else named.get(LOSS.name, returned)
        called = self.notes["loss"]
        if isinstance(loss, int | float):
            raise NoLossError(f"{called} returns a Python number, which has no gradient; leave out .item()")
        if not _is_scalar(loss):
            way = 'reduce the loss with .mean() or .sum(), and return it alone or under the key "loss"'
            way += "" if self.function else f", or {binding.FUNCTION}"
            size = len(self.example.batch[0])
            raise NoLossError(f"for {size} samples {called} returns {_told(loss)}, which is no scalar loss; {way}")
        if len(bare) > 1:
            way = f'name them, as in {{"loss": ..., "{WEIGHT}": ..., "accuracy": ...}}'
            self.warnings.add(f"{called} returns {len(bare)} numbers, and only the first is used, as the loss; {way}")
        arrays = [str(key) for key, value in named.items() if getattr(value, "ndim", 0) and not _is_scalar(value)]
        if odd := [key for key in arrays if key == WEIGHT or (self.function and key != "logits")]:
            self.warnings.add(
                f"{called}: {listed(odd)} is no scalar, and is not used; reduce it with .mean() or .sum()"
            )
        scalars = {str(key): value for key, value in named.items() if _is_scalar(value)}
        if corrections.OWN_LOSSES.is_in(self.release):
            columns = assign_columns(scalars)
        else:
            columns = {name: simplify_name(name) for name in scalars}
        if renamed := [f"{name} as {column}" for name, column in columns.items() if name != column]:
            self.notes["columns"] = ", ".join(renamed)
        found = {columns[name]: value for name, value in scalars.items()}
        if taken := sorted(RESERVED & found.keys()):
            raise NoLossError(f"{called} returns the metric {listed(taken)}, a column that every run has; rename it")
        return found | {LOSS.name: loss}

    def _accuracy(self, returned: Any, arrays: Sequence[Any], xp: Any) -> dict[str, Any]:
        """Return the accuracy of a classifier that returns its logits beside its loss."""
        fields = zip(self.structure.fields, arrays, strict=True)
        labels = [array for it, array in fields if it.is_target and not it.shape and "int" in it.dtype]
        parts = [returned.get("logits")] if isinstance(returned, Mapping) else returned
        rows = [it for it in parts if getattr(it, "ndim", 0) == 2] if isinstance(parts, tuple | list) else []
        if not (len(labels) == len(rows) == 1 and rows[0].shape[1] == self.classes > 1):
            return {}
        return {ACCURACY.name: xp.mean((rows[0].argmax(-1) == labels[0]) * 1.0)}

    def fitted(self, attempt: Callable[[], Made], *, pytorch: bool) -> Made:
        """Return what a first call makes, in the first layout that works; a user's own samples have only one.

        Raises:
            ValueError: with the cause and remedy.
        """
        structure, errors = self.structure, list[Exception]()
        fixed = structure.unchanged or structure.fields[0].dtype != "float32"
        names = (
            [layouts.SAME] if fixed else layouts.candidates(structure.fields[0].shape, self.channels, pytorch=pytorch)
        )
        plain_batches = (False, True) if structure.containers else (False,)
        for self.plain_batch, self.layout in product(plain_batches, dict.fromkeys(names)):
            try:
                made = attempt()
            except (NoLossError, UnbuiltError):
                raise
            except Exception as error:  # code of others may fail in any way
                refuse_process_group(error)
                errors.append(error)
                continue
            self.notes |= {} if fixed else {"input": self.layout}
            if self.plain_batch:
                self.notes["batch"] = "plain tuples and dicts, as it fails with a DataLoader's containers"
            return made
        first, has = errors[0], listed(map(str, structure.fields))
        if type(first) is LookupError:
            raise ValueError(str(first))
        if isinstance(first, KeyError):
            told = f"the loss asks for the field {first}{plugins.line_of(first)}, and sample 0 has only {has}"
            raise ValueError(f"{told}; add or rename that field")
        way = (
            "make the loss, the model's sizes and the samples agree"
            if self.function
            else f"fix it, or {binding.FUNCTION}"
        )
        told = f"{type(first).__name__}: {reason(first)}{plugins.line_of(first)}"
        raise ValueError(f"it fails on a batch of samples with {has} ({told}); {way}")


def classify(module: Any, batch: Any) -> Any:
    """Return cross-entropy and accuracy for a pair of inputs and classes that a `collate_fn` has made."""
    from torch.nn.functional import cross_entropy

    x, y = batch
    logits = module(x)
    return {LOSS.name: cross_entropy(logits, y), ACCURACY.name: (logits.argmax(1) == y).float().mean()}


def _is_scalar(value: Any) -> bool:
    if hasattr(value, "shape"):
        return all(type(size) is int and size == 1 for size in value.shape)
    return isinstance(value, int | float) or type(value).__name__ in ("SymInt", "SymFloat")


def _number(value: Any, xp: Any, *, trained: bool) -> Any:
    """Return a scalar as float32. A metric gets no gradient, since 0 times its infinite derivative would be NaN."""
    if hasattr(value, "detach"):
        return (value if trained else value.detach()).reshape(()).float()
    if xp.__name__ == "torch":
        return xp.ones(()) * value
    found = xp.asarray(value, xp.float32).reshape(())
    return found if trained else jax.lax.stop_gradient(found)


def _told(value: Any) -> str:
    if isinstance(value, Mapping):
        return f"a mapping of {listed(map(str, value))}"
    if isinstance(value, tuple | list):
        return f"({', '.join(map(_told, value))})"
    return f"an array of shape {tuple(value.shape)}" if hasattr(value, "shape") else type(value).__name__
