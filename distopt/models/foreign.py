"""Tasks of a user's Flax, Equinox or PyTorch class, or of a function that returns such a module.

It trains with the user's loss, or returns one output per class for samples in the first layout that it can take.
"""

import inspect
import math
import re
import sys
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Any, NamedTuple

import jax
import jax.numpy as jnp

from distopt.adapters import binding, flags, layouts, lightning
from distopt.adapters.jaxprs import walk_equations
from distopt.adapters.losses import Loss, UnbuiltError, classify
from distopt.compat import corrections
from distopt.models import arguments
from distopt.models.adapter import Adapter
from distopt.models.arguments import RANDOM, takes_all
from distopt.plugins.process_group import ProcessGroupError
from distopt.records import Kind
from distopt.system.randomness import UNSEEDED
from distopt.system.torch_devices import keep_on_cpu
from distopt.system.torch_version import describe_outdated_torch
from distopt.tasks import Batch, Task
from distopt.tasks.converted import Converted
from distopt.tasks.fields import Example, Structure

FRAMEWORKS = {"flax.linen.module": "linen", "flax.nnx.module": "nnx", "torch.nn.modules.module": "torch"}
PROBED = 3  # samples of the batch that a layout is traced with
NEEDS_PYTORCH = "batches from a collate_fn need a PyTorch module; return the data set without its DataLoader"
SUPPLIED = (*flags(True), *RANDOM, "rng", "state")  # arguments of a JAX module that are no fields


def framework(kind: type) -> str | None:
    """Return the framework of which a class is a module, without importing any."""
    homes = [base.__module__ for base in kind.__mro__ if base.__name__ == "Module"]
    found = (FRAMEWORKS.get(home) or ("equinox" if home.startswith("equinox.") else None) for home in homes)
    return next(filter(None, found), None)


def is_factory(make: Any, given: Mapping[str, Any]) -> bool:
    """Return whether something is called as packaged factories are, with `shape` and `classes` among these arguments.

    Of a function with `**kwargs` only a call tells: it may read them, or pass them on to a module that takes neither.
    """
    if not callable(make) or framework(make if inspect.isclass(make) else type(make)):
        return False
    names = inspect.signature(make).parameters
    if any(name in names and names[name].default is names[name].empty for name in RANDOM):
        return False
    if (named := {"shape", "classes"} <= names.keys()) or not takes_all(make):
        return named
    try:
        with keep_on_cpu():
            make(**given)
    except Exception as error:  # any other is reported when the factory is called
        return not (isinstance(error, TypeError) or re.search("'(shape|classes)'", str(error)))
    return True


class Use(NamedTuple):
    """What a module is built for."""

    shape: tuple[int, ...]
    classes: int
    kind: Kind
    adapter: Adapter
    example: Example | None = None
    loss: Callable[..., Any] | None = None  # that `model.loss` names


class _Way(NamedTuple):
    """One way to train a module."""

    replaced: Collection[str]  # arguments that get the data's sizes although they have a default
    loss: Loss | None = None  # None: it returns one output per class, and the kind of the data chooses the loss
    dtype: str = "float32"  # of the samples, without a loss
    more: Mapping[str, Any] = {}  # settings


def task_of(make: Any, settings: Mapping[str, Any], use: Use) -> Any:
    """Return the task of a module, its class or a function; of PyTorch's the conversion; else what is returned.

    Raises:
        ValueError: settings that it lacks or does not take, or it returns neither a loss nor one output per class.
    """
    if not (inspect.isclass(make) or inspect.isroutine(make)) and framework(type(make)):
        if framework(type(make)) == "torch":
            raise ValueError("it is a module with its weights drawn; name its class, or a function that makes it")
        instance = make
        make = lambda: instance  # noqa: E731
    if not callable(make):
        raise ValueError(
            f"it is {type(make).__name__}; name a Flax, Equinox or PyTorch class, or a function that makes one"
        )
    sizes, made = arguments.offered(*use[:4]), make
    if not inspect.isclass(make):
        build, results = arguments.builder(make, settings, sizes, () if use.loss else sizes)[0], list[Any]()
        jax.eval_shape(lambda: results.append(type(build(None))))
        (made,) = results
    if framework(made) is None:
        return arguments.builder(make, settings, sizes, sizes)[0](None)
    if framework(made) == "torch" and (problem := describe_outdated_torch()):
        raise ValueError(f"it {problem}")
    if framework(made) == "torch" and use.adapter.execution != "eager" and not (use.example and use.example.collate):
        print(f"converting {made.__name__} with torch.export", file=sys.stderr, flush=True)
    if framework(made) != "torch" and use.example and use.example.collate:
        raise ValueError(NEEDS_PYTORCH)
    passes_on = not inspect.isclass(make) and takes_all(make) and "num_classes" not in settings
    problems: list[str] = []
    needs_process_group = False
    for way in _ways(made, sizes, use, passes_on):
        build, inferred, suggest_unset = arguments.builder(make, {**settings, **way.more}, sizes, way.replaced)
        inferred = ", ".join(filter(None, [inferred, *(f"{key}={value}" for key, value in way.more.items())]))
        try:
            found = _trained(made, build, use, way)
        except (ValueError, TypeError, ProcessGroupError) as error:
            needs_process_group |= isinstance(error, ProcessGroupError) and not problems
            remedy = "" if isinstance(error, UnbuiltError) else suggest_unset(error)
            problems.append(f"{error}{f' (it was built with {inferred})' * bool(inferred)}{remedy}")
            suits = bool(way.loss.names) if way.loss else not (way.more or isinstance(error, layouts.UnsuitedError))
            unbuilt = isinstance(error, UnbuiltError) and not problems[1:]
            is_step = way.loss and isinstance(way.loss.function, lightning.Steps)  # later ways do with fewer steps
            if unbuilt or (suits and not is_step):
                raise ValueError(problems[-1]) from None
        else:
            found = found if way.loss else found.noting(*_unlabelled(made))
            if problems and _validates(made, use):
                found = found.noting(
                    f"{made.__name__}: evaluations use training_step; with validation_step {problems[0]}"
                )
            return found.noting(arguments=inferred) if inferred else found
    remedies = "" if needs_process_group else _other_remedies(problems[0], use)
    raise ValueError(problems[0] + remedies)


def _ways(made: type, sizes: Mapping[str, Any], use: Use, passes_on: bool) -> list[_Way]:
    """Return the ways to train the modules of a class, in the order in which they are tried.

    On a user's own samples the author's defaults, types and loss come first. Other data were not made for the module.
    """
    if (example := use.example) is None:
        return [_Way(sizes)]
    structure, x = example.structure, example.batch[0]
    function = use.loss or (lightning.Steps(validates=False) if hasattr(made, "training_step") else None)
    replaced = (*arguments.VOCABULARY, *arguments.CONTEXT, "num_labels")
    loss = Loss(function, example, use.classes, use.adapter.channels, release=use.adapter.release)
    own = _Way(replaced, loss)
    if _validates(made, use):
        steps = lightning.Steps(validates=True, release=loss.release)
        validating = Loss(steps, example, use.classes, loss.channels, release=loss.release)
        return [_Way(replaced, validating), own]
    if use.loss or (lightning.defines(made, "training_step") and corrections.OWN_MODELS.is_in(use.adapter.release)):
        return [own]
    if use.kind == "arrays":
        if example.collate and _is_classification(made, loss.structure):
            return [_Way(replaced, replace(loss, function=classify))]
        return [own]
    whole = use.kind != "tokens" and (x.dtype.kind != "f" or not (x % 1).any())
    dtypes = ["float32", *["int64" if x.dtype.kind == "f" else x.dtype.name] * whole]
    dtypes = [*dict.fromkeys([x.dtype.name, "float32"])] if structure.unchanged else dtypes
    tried = (
        [_Way(())] * structure.unchanged + [_Way(sizes)] + [_Way(sizes, more={"num_classes": use.classes})] * passes_on
    )
    plain = [way._replace(dtype=dtype) for way in tried for dtype in dtypes]
    try:
        labelled = binding.bound(made, structure, SUPPLIED).passes(structure.fields[1].path[0])
    except LookupError:
        labelled = True  # that way tells which field it lacks
    needs = sum(it.default is it.empty and it.name in binding.ARGUMENTS for it in binding.parameters(made)[1:])
    return [own, *plain] if needs or (structure.unchanged and (function or labelled)) else [*plain, own]


def _validates(made: type, use: Use) -> bool:
    """Return whether a module is to be trained with its `training_step`, and evaluated with its `validation_step`."""
    has_steps = framework(made) == "torch" and all(lightning.defines(made, step) for step in lightning.PREFIXES)
    return has_steps and not use.loss and corrections.OWN_EVALUATION.is_in(use.adapter.release)


def _is_classification(made: type, structure: Structure) -> bool:
    """Return whether a batch is a pair of inputs and classes, and a module does not take the classes."""
    if [field.path for field in structure.fields] != [(0,), (1,)]:
        return False
    labels = structure.fields[1]
    with suppress(LookupError):
        return labels.dtype == "int64" and not labels.shape and not binding.bound(made, structure, ()).passes(1)
    return False


def _unlabelled(made: type) -> list[str]:
    """Return a warning if a module that gets distopt's loss could take labels; those of transformers have the same."""
    names = [each.name for each in binding.parameters(made)[1:] if each.name in binding.ARGUMENTS]
    told = f"so the run minimizes distopt's loss; to use its own, {binding.FUNCTION}"
    known = made.__module__.startswith("transformers.")
    return [f"{made.__name__}: is called without its argument {name}, {told}" for name in names[:1] if not known]


def _other_remedies(problem: str, use: Use) -> str:
    if use.example is None or use.loss or use.example.collate:
        return ""
    _, *others = use.example.structure.fields
    if use.kind == "arrays":
        return ". For regression without a loss of your own set dataset.kind=numbers" * (
            [(each.dtype, math.prod(each.shape)) for each in others] == [("float32", 1)]
        )
    wider = "set dataset.classes if it has more outputs than the labels use, or " * use.example.structure.unchanged
    return "" if binding.FUNCTION in problem else f". Otherwise {wider}{binding.FUNCTION}"


def _trained(made: type, build: Callable[[Any], Any], use: Use, way: _Way) -> Task | Converted:
    """Return the task or conversion of a module in one way; raises ValueError."""
    (shape, classes, kind, adapter, example, _), which = use, str(framework(made))
    notes = {} if way.dtype == "float32" else {"dtype": way.dtype}
    if which != "torch":
        dtype = jax.dtypes.canonicalize_dtype(way.dtype).name
        adapt = partial(_adapted, which, build, kind=kind, loss=way.loss, dtype=dtype)
        if way.loss:
            task = adapt(shape)
        else:
            task = _laid_out(adapt, shape, classes, kind, adapter.channels, dtype).noting(**notes)
        return task._replace(from_module=True)
    from distopt.adapters.pytorch import convert, with_loss

    if way.loss:
        found = with_loss(lambda: build(None), shape, classes, kind, way.loss, adapter.execution)
        instead = "local chooses the optimizer, and no Trainer runs"
    else:
        integers = example.batch[0].astype(way.dtype) if example and notes else None
        found = convert(
            lambda: build(None),
            shape,
            classes,
            kind,
            channels=adapter.channels,
            strict=False,
            integers=integers,
            release=adapter.release,
            execution=adapter.execution,
        )
        instead = "only forward is called, dataset.kind chooses the loss, and local the optimizer"
    found = _compare_builds(found, lambda: build(None), made.__name__)
    function = way.loss.function if way.loss else None
    notes |= {"evaluation": "validation_step"} if isinstance(function, lightning.Steps) and function.validates else {}
    return found.noting(*lightning.list_warnings(made, function, instead), **notes)


def _compare_builds(converted: Converted, make: Callable[[], Any], name: str) -> Converted:
    """Return a conversion with the arrays that its module loads, and a warning unless the seed decides the rest."""
    from distopt.adapters.pytorch import compute_checksums

    first, second, of_other_seed = (compute_checksums(make, seed) for seed in (0, 0, 1))
    loaded = {key: checksum for key, checksum in first.items() if of_other_seed.get(key) == checksum}
    converted = replace(converted, loaded=loaded, rebuild=partial(compute_checksums, make))
    return converted if first == second else converted.noting(f"{name}: {UNSEEDED}")


def _adapted(
    which: str, build: Callable[[Any], Any], shape: tuple[int, ...], kind: Kind, loss: Loss | None, dtype: str
) -> Task:
    if which == "linen":
        from distopt.adapters.linen import linen_task

        return linen_task(build(None), shape, kind, loss=loss, dtype=dtype)
    if which == "nnx":
        from flax import nnx

        from distopt.adapters.nnx import nnx_task

        return nnx_task(lambda rngs: nnx.clone(build(rngs)), shape, kind, loss=loss)
    from distopt.adapters.equinox import equinox_task

    return equinox_task(build, shape, kind, loss=loss)


def _laid_out(
    adapt: Callable[[tuple[int, ...]], Task],
    shape: tuple[int, ...],
    classes: int,
    kind: Kind,
    channels: str | None,
    dtype: str,
) -> Task:
    """Return the task that gives samples the first layout with which the module has one output per class."""
    if kind == "tokens":
        return adapt(shape)
    x = jax.ShapeDtypeStruct((PROBED, *shape), jnp.float32)

    def attempt(layout: str) -> tuple[Task, int | None]:
        task = with_layout(adapt(jax.eval_shape(lambda x: layouts.LAYOUTS[layout](x, jnp), x).shape[1:]), layout, dtype)
        return task, _check(task, x, classes)

    try:
        task, _, warnings = layouts.chosen(attempt, layouts.candidates(shape, channels, pytorch=False), shape, channels)
    except ValueError as error:
        raise layouts.unsuited(shape, classes, kind, error) from None
    return task.noting(*warnings)


def with_layout(task: Task, layout: str, dtype: str = "float32") -> Task:
    """Return a task whose model gets its samples in one of `layouts.LAYOUTS`, and perhaps as integers."""
    floats = dtype == "float32"
    task = task.noting(input=layout)._replace(rounded=task.rounded if floats else ())
    forward, refresh = task.forward, task.refresh

    def laid(batch: Batch) -> Batch:
        return layouts.LAYOUTS[layout](batch[0] if floats else batch[0].astype(dtype), jnp), *batch[1:]

    def rows(params: Any, state: Any, batch: Batch, key: Any) -> tuple[Any, Any]:
        outputs, state = forward(params, state, laid(batch), key)
        return outputs[:, None] if getattr(outputs, "ndim", None) == 1 else outputs, state  # one number per sample

    return task._replace(forward=rows, refresh=refresh and (lambda params, state, it: refresh(params, state, laid(it))))


def _check(task: Task, x: jax.ShapeDtypeStruct, classes: int) -> int | None:
    """Return the input channels of the first 2-D convolution; raise ValueError unless each sample has its outputs."""
    trace = jax.make_jaxpr(lambda params, state, batch: task.forward(params, state, batch, None)[0], return_shape=True)
    traced, outputs = trace(*task.initial, (x,))
    if (found := getattr(outputs, "shape", type(outputs).__name__)) != (PROBED, classes):
        raise ValueError(f"outputs {found} for {PROBED} samples")
    convolved = []
    for equation in walk_equations(traced.jaxpr):  # Flax takes a batch without channels for one image
        if equation.primitive.name == "conv_general_dilated":
            batch, channels, *spatial = equation.params["dimension_numbers"].lhs_spec
            if equation.invars[0].aval.shape[batch] % PROBED:
                raise ValueError("a convolution runs across samples")
            convolved += [equation.invars[0].aval.shape[channels]] * (len(spatial) == 2)
    return next(iter(convolved), None)
