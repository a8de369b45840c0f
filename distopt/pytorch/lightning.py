"""The steps of a Lightning module as a loss, and warnings of all else that only Lightning's `Trainer` would do."""

import copy
import dis
import inspect
import math
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from enum import Enum, auto
from types import CodeType
from typing import Any

from distopt.errors import listed
from distopt.records import LOSS
from distopt.system.signatures import read_signature

PACKAGES = "lightning.", "pytorch_lightning.", "lightning_fabric."
#: the methods that the `Trainer` calls
HOOKS = re.compile(
    r"(on|configure)_\w+|(training|validation|test|predict)_(step|step_end|epoch_end)|\w+_dataloader|setup|teardown"
    r"|prepare_data|backward|optimizer_(step|zero_grad)|lr_scheduler_step|transfer_batch_to_device"
)
BATCH_INDEX = "trainer_batch_idx"  # the attribute in which a module holds the index for its `training_step`
PREFIXES = {"training_step": r"^train(ing)?[_/]", "validation_step": r"^val(id|idation)?[_/]"}  # of logged names
VALIDATION_LOSS = "val_loss"


class ReturnedKind(Enum):
    """What a single number is that `validation_step` returns. Lightning itself ignores it."""

    LOSS = auto()
    LOGGED_METRIC = auto()
    NOT_DIFFERENTIABLE = auto()  # such as an accuracy


class Steps:
    """A loss that calls `training_step`, and in evaluation `validation_step` if it `validates`. Logs are metrics.

    What only `training_step` gives is evaluated with that step. Without `with_validation_loss` this includes the
    loss, and that of `validation_step` is the metric `VALIDATION_LOSS`.
    """

    __name__ = "training_step"

    def __init__(self, *, validates: bool) -> None:
        self.validates = validates
        self._loss_name = VALIDATION_LOSS
        self._needs_both = True
        self._first_logs: dict[str, list[str]] = {}  # the names that each step has logged in its first call
        #: what the number is that `validation_step` returns; None until its first call
        self.returned_kind: ReturnedKind | None = None

    def __call__(self, module: Any, batch: Any) -> Any:
        """Return the loss and the metrics of a batch."""
        if not self.validates or module.training:
            return self._call_steadily(module, "training_step", batch)
        trained: dict[str, Any] = {}
        if self._needs_both:
            logged, returned = self._call_steadily(module, "training_step", batch)
            trained = logged | _name_values(returned)
        logged, returned = self._call_steadily(module, "validation_step", batch)
        self.returned_kind = self.returned_kind or _classify_returned(module, batch, logged, returned)
        if self.returned_kind is not ReturnedKind.LOSS:
            returned = None
        named = {re.sub(PREFIXES["validation_step"], "", name): value for name, value in _name_values(returned).items()}
        validated = {name: value for name, value in (named | logged).items() if name in logged or _is_number(value)}
        if LOSS.name in validated:
            validated[self._loss_name] = validated.pop(LOSS.name)
        if self._needs_both:
            self._needs_both = any(_is_number(trained[name]) for name in trained.keys() - validated.keys())
        return trained | validated

    def _call_steadily(self, module: Any, step: str, batch: Any) -> tuple[dict[str, Any], Any]:
        """Call a step that may log only at some counts. A run has the columns of its first evaluation."""
        logged, returned = _call_step(module, step, batch)
        names = self._first_logs.setdefault(step, [name for name, value in logged.items() if _is_number(value)])
        kept = {name: value for name, value in logged.items() if name in names or not _is_number(value)}
        return kept if module.training else dict.fromkeys(names, math.nan) | kept, returned

    def with_validation_loss(self) -> "Steps":
        """Return a copy whose evaluations report the loss of `validation_step` as the loss."""
        steps = copy.copy(self)
        steps._loss_name = LOSS.name
        return steps


def _call_step(module: Any, step: str, batch: Any) -> tuple[dict[str, Any], Any]:
    """Return what a step logs, and what it returns. An object of torchmetrics gives its value for this batch."""
    logged: dict[str, Any] = {}

    def log(name: str, value: Any, *_: Any, **__: Any) -> None:
        logged[re.sub(PREFIXES[step], "", name)] = value

    def log_dict(values: Mapping[str, Any], *_: Any, **__: Any) -> None:
        for pair in values.items():
            log(*pair)

    method = getattr(module, step)
    index = getattr(module, BATCH_INDEX, 0) if module.training else 0
    with _overriding(vars(module), log=log, log_dict=log_dict):
        returned = method(*(batch, index)[: len(read_signature(method).parameters)])
    metrics = {name: value for name, value in logged.items() if hasattr(value, "compute") and hasattr(value, "reset")}
    computed = {name: metric.compute() for name, metric in metrics.items()}
    for metric in metrics.values():
        metric.reset()
    return logged | computed, returned


@contextmanager
def _overriding(attributes: dict[str, Any], **values: Any) -> Iterator[None]:
    """Set some attributes for a block. What the block assigns to others lasts."""
    before = {name: attributes[name] for name in values if name in attributes}
    attributes.update(values)
    try:
        yield
    finally:
        for name in values.keys() - before.keys():
            del attributes[name]
        attributes.update(before)


def _classify_returned(module: Any, batch: Any, logged: Mapping[str, Any], returned: Any) -> ReturnedKind:
    """Return what `validation_step` has returned for a batch; a mapping or a logged loss leaves no doubt."""
    import torch

    if not _is_number(returned) or LOSS.name in logged:
        return ReturnedKind.LOSS
    if names := [name for name, value in logged.items() if _is_number(value) and bool(value == returned)]:
        return ReturnedKind.LOSS if any(LOSS.name in name.lower() for name in names) else ReturnedKind.LOGGED_METRIC
    try:
        with torch.enable_grad():
            _, returned = _call_step(module, "validation_step", batch)
    except RuntimeError:  # it passes its tensors to NumPy
        return ReturnedKind.NOT_DIFFERENTIABLE
    return ReturnedKind.LOSS if getattr(returned, "requires_grad", False) else ReturnedKind.NOT_DIFFERENTIABLE


def _name_values(returned: Any) -> dict[str, Any]:
    return dict(returned) if isinstance(returned, Mapping) else {LOSS.name: returned}


def _is_number(value: Any) -> bool:
    return isinstance(value, int | float) or getattr(value, "shape", None) in ((), (1,))


def defines(kind: type, step: str) -> bool:
    """Return whether a class has a step other than an empty one, or the placeholder of Lightning."""
    method = inspect.unwrap(getattr(kind, step, None))  # type: ignore[arg-type]
    return inspect.isfunction(method) and bool(method.__code__.co_names) and not method.__module__.startswith(PACKAGES)


def list_warnings(kind: type, loss: Callable[..., Any] | None, instead: str) -> list[str]:
    """Return warnings of a module's hooks that a run never calls.

    Args:
        kind: the module's class.
        loss: the function that a run calls with it, if any.
        instead: what the run does in place of the hooks.
    """
    methods = _list_methods(kind, loss)
    steps = [*PREFIXES][: 1 + loss.validates] if isinstance(loss, Steps) else []
    called = _list_called(methods, ["forward", "model.loss", *steps])
    constructing = _list_called(methods, ["__init__"])
    ignored = [name for name in methods if HOOKS.fullmatch(name) and name not in (*called, *constructing)]
    warnings = [f"{kind.__name__}: the run ignores its {listed(ignored, len(ignored))}; {instead}"] if ignored else []
    if isinstance(loss, Steps) and loss.returned_kind is ReturnedKind.NOT_DIFFERENTIABLE:
        warnings.append(
            f"{kind.__name__}: validation_step returns a number without a gradient, which is not taken for the loss; "
            "to record it, log it under a name such as val_acc or val_loss"
        )
    return warnings


def _list_methods(kind: type, loss: Callable[..., Any] | None) -> dict[str, CodeType]:
    """Return the user's methods of a Lightning module, and its `model.loss`; nothing for another module."""
    if not any(hasattr(kind, name) for name in ("training_step", "configure_optimizers")):
        return {}
    own_classes = [base for base in reversed(kind.__mro__) if not base.__module__.startswith(("torch.", *PACKAGES))]
    members = {name: getattr(value, "fget", value) for base in own_classes for name, value in vars(base).items()}
    methods = {name: inspect.unwrap(value).__code__ for name, value in members.items() if inspect.isfunction(value)}
    if inspect.isfunction(loss):
        methods["model.loss"] = loss.__code__
    return methods


def _list_called(methods: Mapping[str, CodeType], first: Sequence[str]) -> list[str]:
    """Return some methods, and all that they name, directly or through others."""
    called = [name for name in first if name in methods]
    for name in called:
        named = {each.argval for each in _walk_instructions(methods[name]) if each.opcode in dis.hasname}
        called += sorted(named & methods.keys() - {*called})
    return called


def _walk_instructions(code: CodeType) -> Iterator[dis.Instruction]:
    """Yield the instructions of a function, including those of the functions and comprehensions in it."""
    yield from dis.get_instructions(code)
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from _walk_instructions(constant)
