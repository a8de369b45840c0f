"""Models by name: each makes a task (`distopt.tasks`), which says what workers minimize and what is measured.

`distopt.models.NAME` has a factory of the same name (the analytic functions are in `analytic`). Factories of trainable
models take the shape of one example and the number of classes, then their settings; analytic functions take only their
settings. A factory with a parameter `kind` is told the kind of the data, one with `sparse` whether features are sparse.
Models of other packages are trainable, and named `module:factory`, `file.py:factory` or by an entry point in
`distopt.models`; see `foreign` for modules of Flax, Equinox and PyTorch, and `hf` for Hugging Face.
"""

import importlib
import inspect
from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Any

from distopt import compat, plugins
from distopt.adapters import layouts
from distopt.compat.corrections import GRADIENT_SUMS, LOOP_GRADIENTS
from distopt.compat.models import as_task
from distopt.errors import ConfigError, listed
from distopt.models import foreign, hf, outputs
from distopt.models.adapter import DEFAULT, Adapter
from distopt.plugins.process_group import ProcessGroupError, explaining_process_group
from distopt.records import ANALYTIC, Kind
from distopt.system.files.untrusted import reason
from distopt.system.torch_devices import keep_on_cpu
from distopt.tasks import Task, labels, precision, tokens
from distopt.tasks.converted import Converted
from distopt.tasks.fields import Example

WORDS: dict[Kind, str] = {
    "classes": "classification samples",
    "numbers": "regression samples",
    "labels": "multi-label samples",
    "tokens": "a text",
    "ratings": "ratings of items by users",
    "ranking": "items of users to rank",
    "quadratics": "quadratic functions",
    "arrays": "arrays for a loss of your own",
}
EXAMPLES: dict[Kind, str] = {
    "classes": "dataset=digits",
    "numbers": "dataset.kind=numbers",
    "labels": "dataset.kind=labels",
    "tokens": "dataset=pydoc",
    "ratings": "dataset=ratings",
    "ranking": "dataset=ratings dataset.kind=ranking",
    "quadratics": "dataset=quadratics",
}
TRAINABLE: dict[str, tuple[Kind, ...]] = {
    "mlp": ("classes", "numbers", "labels"),
    "mlp_thesis": ("classes",),
    "mlp_keras": ("classes",),
    "cnn": ("classes", "numbers", "labels"),
    "resnet": ("classes", "numbers", "labels"),
    "logistic": ("classes", "labels"),
    "linear": ("numbers",),
    "wide_deep": ("classes", "numbers", "labels"),
    "gpt": ("tokens",),
    "factorisation": ("ratings", "ranking"),
    "quadratics": ("quadratics",),
}  # and the kinds of data they take
CONVOLUTIONAL = ("cnn", "resnet")  # which take images with their channels last

OTHERS_READ = {"name", "statistics", "sharding", "precision"}  # of the group `model`, but not read by factories


def build(
    settings: Mapping[str, Any],
    shape: tuple[int, ...] | None,
    classes: int | None,
    kind: Kind = "classes",
    sparse: bool = False,
    adapter: Adapter = DEFAULT,
    example: Example | None = None,
) -> Task:
    """Build the model that the configuration group `model` describes.

    Args:
        settings: `name` and the model's own settings.
        shape: of one example; None for `dataset=none`.
        classes: number of classes, or of different tokens, 1 for numbers; None for `dataset=none`.
        kind: of the data.
        sparse: features are pairs (index, value), which models take whose factories have a parameter of this name.
        adapter: how the model gets its samples, and what it returns.
        example: some samples, which a user's module needs for a loss of its own, or to get integers.

    Raises:
        ConfigError: unknown name, settings that are unknown to the model or refused, or a data set that does not fit
            it.
    """
    name = settings["name"]
    if settings.get("sharding") == "pipeline":
        require_stages(name)
        settings = {**settings, "pipeline": True}
    if name in ANALYTIC and shape is not None:
        raise ConfigError(f"model={name} is an analytic function and takes no data: set dataset=none")
    if name in ANALYTIC:
        made = _made(find_factory(name), settings, {})
    elif not (make := find_factory(name)) and name != "hf":
        raise ConfigError(f"model.name={name}: no such model; choose from {', '.join([*TRAINABLE, 'hf', *ANALYTIC])}")
    elif shape is None or classes is None:
        raise ConfigError(f"model={name} needs data: choose a dataset other than none")
    else:
        made = (
            _trained(make, settings, foreign.Use(shape, classes, kind, adapter, example, _loss(settings)), sparse)
            if make
            else hf.converted(settings, shape, classes, kind, adapter.execution)
        )
    if isinstance(made, Converted) and made.is_eager:
        return of_converted(_announce_eager(made, name, adapter), settings, adapter)
    if example and example.collate:
        raise ConfigError(f"model={name}: {foreign.NEEDS_PYTORCH}")
    if isinstance(made, Converted):
        return of_converted(made.rounded() if settings.get("precision") == "bf16" else made, settings, adapter)
    return _completed(made, settings, shape, classes, kind, sparse, adapter)


def _announce_eager(converted: Converted, name: str, adapter: Adapter) -> Converted:
    """Return an eager module with a note, and with a warning unless that was asked for."""
    converted = converted.noting(execution="eager")
    if not (obstacle := adapter.obstacle or converted.description["obstacle"]):
        return converted
    return replace(converted, description={**converted.description, "obstacle": obstacle}).noting(
        f"model={plugins.short(name)}: {obstacle}. So it runs eagerly in PyTorch, and its steps are slower; on a "
        f"CPU it has adapter.threads={adapter.threads}. adapter.execution=eager skips the attempt to convert it"
    )


def require_stages(name: str) -> None:
    """Raise ConfigError unless the layers of a model can be divided into the stages of a pipeline."""
    if name != "gpt":
        raise ConfigError(
            f"model.sharding=pipeline: only model=gpt can be divided into stages; for model={name} set "
            "model.sharding to none, fsdp or tensor"
        )


def is_foreign(name: str) -> bool:
    """Return whether a model is code of the user or of another package."""
    return name not in (*TRAINABLE, *ANALYTIC, "hf")


def of_converted(converted: Converted, settings: Mapping[str, Any], adapter: Adapter = DEFAULT) -> Task:
    """Build the model of a conversion that `build` made, perhaps in another process; graphs need no torch."""
    from distopt.adapters.graphs import graph_task

    told = converted.description
    task = graph_task(converted, adapter.threads).noting(*told.get("warnings", ()), **told.get("notes", {}))
    return _completed(task, settings, tuple(told["shape"]), told["classes"], converted.kind, False, adapter)


def _loss(settings: Mapping[str, Any]) -> Any:
    """Return the function that `model.loss` names, if it names one."""
    if not _names_loss(settings):
        return None
    found = plugins.find("models", settings["loss"], "model.loss")
    if inspect.isclass(found) or not callable(found) or len(inspect.signature(found).parameters) < 2:
        raise ConfigError(
            f"model.loss={settings['loss']}: must be a function `loss(model, batch)` that returns a scalar"
        )
    return found


def _names_loss(settings: Mapping[str, Any]) -> bool:
    """Return whether `model.loss` names code; any other value is an argument of the constructor."""
    return isinstance(settings.get("loss"), str) and ":" in settings["loss"]


def _trained(make: Any, settings: Mapping[str, Any], use: foreign.Use, sparse: bool) -> Any:
    """Return what the factory of a trainable model makes for some data."""
    name, (shape, classes, kind, adapter, *_) = settings["name"], use
    if kind == "arrays" and name in TRAINABLE:
        raise ConfigError(
            f"model={name}: the samples are not pairs of an array and a class index; name a model with its own loss, "
            "as model=./task.py:Net, or say what they are with dataset.kind=classes, numbers or tokens"
        )
    if kind not in TRAINABLE.get(name, (kind,)):
        fitting = listed(other for other, takes in TRAINABLE.items() if kind in takes)
        taken = " or ".join(f"{WORDS[each]} ({EXAMPLES[each]})" for each in TRAINABLE[name])
        raise ConfigError(f"model={name} takes {taken}; the data set has {WORDS[kind]}, for model={fitting}")

    def given(make: Any) -> dict[str, Any]:
        asked = {key: value for key, value in (("kind", kind), ("sparse", sparse)) if _takes(make, key)}
        release = {"release": adapter.release} if name in CONVOLUTIONAL and _takes(make, "release") else {}
        return {"shape": shape, "classes": classes, **asked, **release}

    make = make if foreign.is_factory(make, _own(settings) | given(make)) else _of_module(make, use)
    if sparse and not _takes(make, "sparse"):
        fitting = listed(
            other for other, takes in TRAINABLE.items() if kind in takes and _takes(_trainable(other), "sparse")
        )
        raise ConfigError(f"model={name} takes no sparse features; the data set has them, for model={fitting}")
    if name not in CONVOLUTIONAL or len(shape) != 3:
        return _made(make, settings, given(make), use)
    if layouts.channel_axis(shape, adapter.channels) == 0:
        return foreign.with_layout(
            _made(make, settings, given(make) | {"shape": (*shape[1:], shape[0])}), layouts.TO_LAST
        )
    return _made(make, settings, given(make)).noting(*layouts.doubts(shape, adapter.channels, shape[-1]))


def _own(settings: Mapping[str, Any]) -> dict[str, Any]:
    others = OTHERS_READ | ({"loss"} if _names_loss(settings) and is_foreign(settings["name"]) else set())
    return {key: value for key, value in settings.items() if key not in others}


def _made(make: Any, settings: Mapping[str, Any], given: Mapping[str, Any], use: foreign.Use | None = None) -> Any:
    """Call a factory with the settings and what is given of the data; a module that it returns is adapted."""
    name = settings["name"]
    arguments = _own(settings) | dict(given)
    try:
        inspect.signature(make).bind(**arguments)
        with keep_on_cpu(), explaining_process_group():
            made = make(**arguments)
        if use and (which := foreign.framework(type(made))):
            again = (lambda: make(**arguments)) if which == "torch" else made  # whose weights are drawn as it is made
            made = foreign.task_of(again, {}, use)
        return made if isinstance(made, Converted) else as_task(made)
    except (TypeError, ValueError, ProcessGroupError) as error:
        raise ConfigError(f"model={name}: {error}") from None
    except Exception as error:  # code of others may fail in any way
        if not is_foreign(name):
            raise
        raise ConfigError(f"model.name={name}: it fails with {type(error).__name__}: {reason(error)}") from error


def _completed(
    task: Any,
    settings: Mapping[str, Any],
    shape: tuple[int, ...] | None,
    classes: int | None,
    kind: Kind,
    sparse: bool,
    adapter: Adapter,
) -> Task:
    """Return a task with what follows from the data and the precision."""
    if not isinstance(task, Task):
        told = "make one with `distopt.adapters.linen.linen_task`, or see `docs/extending.md` for other frameworks"
        raise ConfigError(f"model={settings['name']}: the factory returns {type(task)}, no Task; {told}")
    if _names_loss(settings) and task.reduction is None:
        told = "needs a Flax, Equinox or PyTorch module on dense samples, and no task"
        raise ConfigError(f"model.loss={settings['loss']}: {told}; leave it out")
    if shape and is_foreign(settings["name"]):
        task = outputs.as_logits(task, adapter.outputs, shape, kind, sparse)
    if task.measure is labels.measure and classes:
        task = task._replace(arrays=labels.arrays(classes))
    if settings.get("precision", "float32") != "float32":
        task = _mixed(task, settings, kind)._replace(widens_sums=GRADIENT_SUMS.is_in(adapter.release))
        task = task._replace(widens_loops=LOOP_GRADIENTS.is_in(adapter.release))
    if kind == "tokens" and shape and classes:
        return tokens.bounded(tokens.told(task, classes), shape[0], classes)
    return task


def _of_module(make: Any, use: foreign.Use) -> Callable[..., Any]:
    """Return a factory of a module, its class, or a function with other arguments than those of a factory."""
    return lambda *, shape, classes, kind, **settings: foreign.task_of(make, settings, use)


def _mixed(task: Task, settings: Mapping[str, Any], kind: Kind) -> Task:
    """Return a task that computes in bfloat16; raises ConfigError if rounding would spoil what it is for."""
    why = None
    if task.minimum is not None or not (kind in precision.KINDS or task.reduction):
        why = f"{WORDS[kind] if task.minimum is None else 'analytic functions'} need more than 8 significant bits"
    elif task.optimum is not None:
        why = "model.optimum=true measures how far away the optimum is, which rounding moves"
    elif settings.get("norm") == "whitening":
        why = "model.norm=whitening inverts covariances, which needs more than 8 significant bits"
    if why:
        raise ConfigError(f"model.precision={settings['precision']}: {why}; set model.precision=float32")
    return precision.mixed(task)


def _takes(make: Any, name: str) -> bool:
    return callable(make) and name in inspect.signature(make).parameters


def find_factory(name: str) -> Any:
    """Return the class or function that a model's settings are passed to; None for `hf` and unknown names."""
    if name in ANALYTIC:
        return getattr(importlib.import_module("distopt.models.analytic"), name)
    return plugins.find("models", name) or _trainable(name)


def _trainable(name: str) -> Callable[..., Task] | None:
    return getattr(importlib.import_module(f"distopt.models.{name}"), name) if name in TRAINABLE else None


__getattr__ = compat.old_names(__name__)
