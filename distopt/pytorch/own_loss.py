"""Adapts a PyTorch module that trains with a loss of its own, or of the user's."""

from collections.abc import Callable
from contextlib import nullcontext
from dataclasses import replace
from functools import partial
from typing import Any, NamedTuple, cast

import numpy as np
import torch

from distopt.adapters import reductions
from distopt.adapters.frameworks import ModelRequest
from distopt.adapters.losses import LossLog, UserLoss
from distopt.adapters.settings import Adapter
from distopt.errors import listed
from distopt.pytorch import eager, lightning
from distopt.pytorch.conversion import ModuleSource, prepare_module
from distopt.pytorch.converted import Converted
from distopt.pytorch.inspection import inspect_module
from distopt.pytorch.modules import Wrapped
from distopt.pytorch.records import DataSignature, LossSignature
from distopt.tasks.terms import Items, Term


class EvaluatedLoss(NamedTuple):
    """A loss that has worked with a module."""

    loss: UserLoss
    source: ModuleSource
    wrapped: Wrapped
    value: float  # on the example


def adapt_loss(evaluated: EvaluatedLoss, request: ModelRequest) -> Converted:
    """Export the module with its loss, or prepare both to run eagerly; raises ValueError."""
    has_validation_loss = lightning.VALIDATION_LOSS in evaluated.loss.log.names
    if has_validation_loss and (validating := _use_validation_loss(evaluated.loss, evaluated.wrapped)):
        evaluated = evaluate_loss(evaluated.source.make, validating, request.adapter)
    _require_finite(evaluated)
    loss, source, wrapped, _ = evaluated

    source = source.learn_from(wrapped)
    data = DataSignature(request.shape, request.classes, request.kind)
    obstacle = "its batches come from a collate_fn" if loss.example.collate else None
    converted, evaluate, is_random = prepare_module(source, wrapped, data, request.adapter.execution, obstacle)
    terms = reductions.terms(evaluate, loss.example, loss.log.names, is_random)
    converted = _note_reductions(converted, terms, loss, wrapped)
    if loss.example.collate:
        converted, terms = _count_items_in_loss(converted, source, loss, terms)
    signature = LossSignature(loss.example.structure, terms, tuple(loss.log.evaluation_only or ()))
    instead = "local chooses the optimizer, and no Trainer runs"
    return inspect_module(converted.replace_fields(loss=signature), source, wrapped, loss.function, instead)


def _require_finite(evaluated: EvaluatedLoss) -> None:
    example, value = evaluated.loss.example, evaluated.value
    if example.content and not np.isfinite(value):
        size = len(example.batch[0])
        raise ValueError(f"its loss is {value} on {size} training samples; check their labels, and its weights")


def _note_reductions(converted: Converted, terms: list[Term], loss: UserLoss, wrapped: Wrapped) -> Converted:
    warnings, notes = reductions.described(terms, loss.structure)
    if wrapped.eval_layers:
        notes["kept in eval mode"] = listed(wrapped.eval_layers, 4)
    return converted.noting(*sorted(loss.log.warnings), *warnings, **loss.log.notes, **notes)


def _call_loss(module: Any, fields: Any, *, loss: UserLoss, needs_autograd: bool) -> Any:
    with torch.enable_grad() if needs_autograd else nullcontext():
        return loss(module, fields, torch)


def evaluate_loss(
    make: Callable[[], Any], loss: UserLoss, adapter: Adapter, needs_autograd: bool = False
) -> EvaluatedLoss:
    """Build a module, and compute its loss on the example; may raise anything."""
    x = tuple(map(torch.tensor, loss.example.batch))
    call = partial(_call_loss, loss=loss, needs_autograd=needs_autograd)
    source = ModuleSource.of(make, call, x, adapter)._replace(user_code=tuple(loss.code))
    try:
        wrapped = source.build()
        with source.seed_generators(), torch.no_grad():
            outputs = wrapped.eval()(tuple(map(torch.clone, x)))
    except RuntimeError as error:  # a loss with a gradient in it needs autograd in evaluation too
        if needs_autograd or "require grad" not in str(error):
            raise
        return evaluate_loss(make, loss, adapter, needs_autograd=True)
    return EvaluatedLoss(loss, source, wrapped, float(outputs[0].detach()))


def _use_validation_loss(loss: UserLoss, wrapped: Wrapped) -> UserLoss | None:
    """Return the loss that evaluates with `validation_step`, if that reduces a batch as `training_step` does."""
    if not isinstance(loss.function, lightning.Steps):
        return None
    terms = reductions.terms(partial(eager.outputs, wrapped, training=False), loss.example, loss.log.names, False)
    validated = next(term for term in terms if term.name == lightning.VALIDATION_LOSS)
    if validated._replace(name=terms[0].name) == terms[0]:  # both losses share one term
        return replace(loss, function=loss.function.with_validation_loss(), log=LossLog())
    loss.log.warnings.add(
        "validation_step reduces a batch in another way than training_step, so its loss is the metric "
        f"{validated.name}, and the column loss is that of training_step"
    )
    return None


def _count_items_in_loss(
    converted: Converted, source: ModuleSource, loss: UserLoss, terms: list[Term]
) -> tuple[Converted, list[Term]]:
    """Let a loss return the numbers of items after its metrics, as it alone sees the fields of a `collate_fn`."""
    assert converted.load is not None
    counted = tuple(dict.fromkeys(term.items for term in terms if term.items.field is not None))
    places = {items: Items(returned=len(loss.log.names) + i) for i, items in enumerate(counted)}
    counting = source._replace(call=partial(cast(Any, source.call), loss=replace(loss, counted=counted)))
    converted = replace(converted, load=partial(converted.load, source=counting))
    converted = converted.replace_fields(output_shape=(len(loss.log.names) + len(counted), 1))
    return converted, [term._replace(items=places.get(term.items, term.items)) for term in terms]
