"""A teacher: a finished run, whose model or ensemble says once, before training, what students learn from it."""

from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

import jax
import jax.numpy as jnp
import numpy as np

from distopt import models, plugins
from distopt.datasets import Dataset, encoding
from distopt.datasets.dataset import Samples
from distopt.errors import ConfigError, ResultsError
from distopt.records import Kind
from distopt.rules import Params
from distopt.runs import code, trust
from distopt.runs.environment import list_concealed, resolve_settings
from distopt.runs.model_record import adopt_model_record
from distopt.runs.moved import relocate_model
from distopt.system.files import digest
from distopt.system.files.npz import read_arrays
from distopt.system.files.untrusted import BROKEN, reason
from distopt.tasks import ModelState, Task
from distopt.tasks.backend import PortableModel
from distopt.tasks.distillation import LESSONS
from distopt.training.pipeline import statistics
from distopt.training.plan import loading, origin
from distopt.trees import Chunks, describe_rows, paths, pick, unnamed

# settings that say which samples of a source are meant
CHOSEN = ("name", "features", "label", "train_x", "train_y", "factory", "arguments", "validation_fraction")
VALIDATING = ("validation_file", "validation_x", "validation_factory")  # with one of them no samples are held out


class Teacher(NamedTuple):
    """The model of a finished run, which goes with the data wherever they are sent."""

    folder: Path
    config: Mapping[str, Any]  # of its run
    arrays: Mapping[str, np.ndarray]  # by name, with a leading axis of members; of a center, one
    converted: PortableModel | None = None  # a PyTorch model, which workers cannot build
    order: tuple[int, ...] = ()  # its output for each class of the student, if they number them differently


def bring(data: Dataset | None, folder: str, settings: Mapping[str, Any], trusted: bool = False) -> Dataset:
    """Return data with their teacher, checked by its shapes alone; `hear` lets it speak.

    Args:
        data: of the student; those that have a teacher already keep it.
        folder: of a finished run.
        settings: of the data.
        trusted: whether a foreign folder may name unpackaged code.

    Raises:
        ConfigError: no finished run with a model is there, or it is not one for these data.
    """
    if data and data.teacher:
        return data
    teacher, info = _read(Path(folder))
    if data is None or data.kind not in LESSONS:
        has = f"distillation does not support {models.WORDS[data.kind] if data else 'dataset=none'}"
        has = "distillation does not support text" if data and data.kind == "tokens" else has
        raise ConfigError(f"teacher={folder}: {has}; choose data with {' or '.join(LESSONS)}, or leave teacher out")
    if not trusted:
        trust.require(teacher.folder, {"model": teacher.config["model"]}, "trust_code=true")
    teacher = teacher._replace(config=resolve_settings(teacher.config, list_concealed(info, "model")))
    _check_samples(teacher, info, data)
    _check_terms(teacher, info, data, settings)
    teacher, names = teacher._replace(order=_order(teacher, data)), np.asarray(data.encoding.classes)
    loading.require_preprocessing(
        data.encoded(classes=names[np.argsort(teacher.order)]) if teacher.order else data, folder
    )
    if not origin.same_frozen(info.get("contents"), task := _task(teacher, data)):
        raise ConfigError(f"teacher={folder}: its frozen weights have changed since; restore their source")
    return data._replace(teacher=teacher._replace(arrays=_members(teacher, data), converted=task.backend.portable))


def hear(data: Dataset, temperature: float) -> Dataset:
    """Return data of which every sample ends with what the teacher says of it; see `distopt.tasks.distillation`.

    A teacher is evaluated as a center is: without dropout, its statistics those that its run kept, or computed anew on
    training data of the student. The members of an ensemble teach together, as does a center with those of each worker.

    Raises:
        ConfigError: what it says is not finite.
    """
    teacher: Teacher = data.teacher
    task = _task(teacher, data)
    like, state = jax.jit(task.init)(jax.random.key(teacher.config["seed"]))
    params = jax.tree.map(jnp.asarray, unnamed(teacher.arrays, like))
    members = len(jax.tree.leaves(params)[0])
    if task.backend.observed:  # whose state includes buffers that training leaves alone
        state = {name: jnp.asarray(teacher.arrays[f"{statistics.STATE}{name}"][0]) for name in state}
    kept = {name: jnp.asarray(teacher.arrays[f"{statistics.STATE}{name}"]) for name in _statistics(teacher, task, data)}
    if state and statistics.are_recomputed(teacher.config, task):
        batches = statistics.batches(data, teacher.config["batch_size"])
        states = task.jit(statistics.compute_member_states)(params, state, batches, kept)
    else:
        states = statistics.put(state, kept, members)
    says = task.jit(lambda task, *given: _says(task, data.kind, temperature, *given))
    told = [_outputs(partial(says, params, states), part, task.at_once) for part in (data.train, data.validation)]
    told = [outputs.take(teacher.order, axis=1) for outputs in told] if teacher.order else told
    if not all(np.isfinite(outputs).all() for outputs in told):
        raise ConfigError(f"teacher={teacher.folder}: its outputs on dataset={data.name} are not finite; give another")
    return data._replace(train=(*data.train, told[0]), validation=(*data.validation, told[1]), teacher=None)


def batch_shapes(data: Dataset | None, size: int) -> Any:
    """Return the shapes of a batch of `size` samples as a task gets it, with what a teacher is going to say."""
    if data is None:
        return ()
    like = jax.tree.map(lambda leaf: describe_rows(leaf, size), data.train)
    if data.teacher is None:
        return like
    return *like, jax.ShapeDtypeStruct((size, data.classes) if data.kind == "classes" else (size,), jnp.float32)


def _read(folder: Path) -> tuple[Teacher, Mapping[str, Any]]:
    """Return the model of a finished run, and its `run.json`."""
    from distopt.runs import results  # imports pandas

    try:
        run = results.load(folder)
    except ResultsError as error:
        raise ConfigError(f"teacher={folder}: no run to learn from ({error})") from None
    if not run.finished:
        raise ConfigError(f"teacher={folder}: that run is {run.status}; give one that is done or stopped")
    if absent := [key for key in ("model", "dataset", "batch_size") if key not in run.config]:
        raise ConfigError(f"teacher={folder}: config.yaml has no {', '.join(absent)}; give another run")
    if run.config["dataset"].get("name") == "none":
        name = run.config["model"].get("name")
        raise ConfigError(f"teacher={folder}: model={name} learnt from no data; give a run with a dataset")
    try:
        arrays = read_arrays(folder / "model.npz").items()
        kept = {name: array for name, array in arrays if not name.startswith(statistics.KEPT_AVERAGE)}
        config = adopt_model_record(run.config, folder)
        return Teacher(folder, relocate_model(config, folder, run.info.get("contents") or {}), kept), run.info
    except BROKEN as error:
        raise ConfigError(
            f"teacher={folder}: model.npz cannot be read ({reason(error)}); repeat that run, or give another"
        ) from None


def _check_samples(teacher: Teacher, info: Mapping[str, Any], data: Dataset) -> None:
    """Refuse a teacher that learnt from samples of another kind, shape or number of classes."""
    mine = data.kind, tuple(data.shape), data.classes
    its = info.get("kind", data.kind), tuple(info.get("shape") or data.shape), info.get("classes", data.classes)
    if its != mine:
        learnt = f"dataset={teacher.config['dataset']['name']} with {_words(*its)}"
        raise ConfigError(
            f"teacher={teacher.folder}: learnt from {learnt}; dataset={data.name} has {_words(*mine)}, and they must "
            "match"
        )


def _check_terms(teacher: Teacher, info: Mapping[str, Any], data: Dataset, settings: Mapping[str, Any]) -> None:
    """Refuse a teacher to which the same numbers mean something else: each file has its own scales and classes."""
    file = settings.get("file")
    if data.relative and file and (info.get("contents") or {}).get("dataset.file") != digest.of_file(file):
        raise ConfigError(
            f"teacher={teacher.folder}: learnt on another file than dataset.file={file}, with scales or classes of its "
            "own; give a teacher that learnt on this one"
        )
    for key in ("whiten", "normalize", "standardize", *(CHOSEN if data.relative else ())):
        its, mine = (_value(each, key) for each in (teacher.config["dataset"], settings))
        if its != mine:
            raise ConfigError(
                f"teacher={teacher.folder}: learnt with dataset.{key}={its}, and here it is {mine}; make them equal"
            )


def _order(teacher: Teacher, data: Dataset) -> tuple[int, ...]:
    """Return `Teacher.order`: a pretrained head has its own order of classes."""
    try:
        its = read_arrays(teacher.folder / encoding.FILE)["classes"].tolist()
    except BROKEN:
        return ()
    mine = its if data.encoding.classes is None else data.encoding.classes.tolist()
    return (*map(its.index, mine),) if its != mine and {*its} == {*mine} else ()


def _value(settings: Mapping[str, Any], key: str) -> Any:
    """Return a setting of data, in words where another one takes its place."""
    if key == "normalize":  # only the built-in images have it
        return settings.get(key, False)
    instead = VALIDATING if key == "validation_fraction" else ()
    return next((f"none with {other}" for other in instead if settings.get(other)), settings.get(key))


def _words(kind: Kind, shape: tuple[int, ...], classes: int) -> str:
    size = " x ".join(str(length) for length in shape)
    return f"samples of {size} and " + (f"{classes} classes" if kind == "classes" else kind)


def _task(teacher: Teacher, data: Dataset) -> Task:
    try:
        with plugins.frozen(code.copies(teacher.folder, {"model": teacher.config["model"]})):
            sizes = origin.sizes_of(teacher.config, data, teacher.converted)
            task = origin.task_of(teacher.config, sizes, teacher.converted)
    except (ConfigError, ResultsError) as error:
        raise ConfigError(f"teacher={teacher.folder}: its model cannot be built ({error})") from None
    if task.reduction:
        raise ConfigError(f"teacher={teacher.folder}: its model returns a loss and no predictions; give another run")
    return origin.match_units(task, data.encoding)


def _statistics(teacher: Teacher, task: Task, data: Dataset) -> list[str]:
    """Return the names of the state that the commits of a teacher's run carried."""
    return statistics.list_carried(teacher.config, task, batch_shapes(data._replace(teacher=None), 2))


def _members(teacher: Teacher, data: Dataset) -> dict[str, np.ndarray]:
    """Return the arrays with a leading axis of members; refuse those that are not of its model on these data."""
    task, name = _task(teacher, data), f"model={teacher.config['model']['name']}"
    params, state = task.initial
    kept = state if task.backend.observed else pick(state, _statistics(teacher, task, data))
    trained = dict(zip(paths(params), (leaf.shape for leaf in jax.tree.leaves(params)), strict=True))
    besides = {f"{statistics.STATE}{key}": leaf.shape for key, leaf in kept.items()}
    used = {key: a for key, a in teacher.arrays.items() if key in besides or not key.startswith(statistics.STATE)}
    like, found = trained | besides, {key: array.shape for key, array in used.items()}
    leading = {_leading(part, found) for part in (trained, besides) if part} - {()}
    if found.keys() != like.keys() or None in leading or len(leading) > 1:
        key = next((key for key in like if found.get(key) != like[key]), "another array")
        raise ConfigError(
            f"teacher={teacher.folder}: {name} on dataset={data.name} has {key} of shape {like.get(key)}, model.npz "
            f"{found.get(key)}; give a teacher of such data"
        )
    members = next(iter(leading), None) or (1,)
    arrays = {key: np.broadcast_to(array, (*members, *like[key])) for key, array in used.items()}
    if strange := [key for key, array in arrays.items() if array.dtype.kind not in ("fiub" if key in besides else "f")]:
        raise ConfigError(f"teacher={teacher.folder}: array {', '.join(strange)} of model.npz does not hold numbers")
    batch = jax.tree.map(lambda array: array[:1], data.train)
    outputs, _ = jax.eval_shape(lambda p, s: task.forward(p, s, batch, None), params, state)
    width = data.classes if data.kind == "classes" else 1
    if getattr(outputs, "shape", None) != (1, width):
        raise ConfigError(f"teacher={teacher.folder}: {name} has other outputs than {width} of each sample")
    return arrays


def _leading(like: Mapping[str, tuple[int, ...]], found: Mapping[str, tuple[int, ...]]) -> tuple[int, ...] | None:
    """Return the leading axis that arrays have besides their shapes, () for none; None if they have other shapes."""
    shapes = {key: found.get(key, ()) for key in like}
    if shapes == like:
        return ()
    axes = {shape[:1] for shape in shapes.values()}
    return axes.pop() if len(axes) == 1 and {key: shape[1:] for key, shape in shapes.items()} == like else None


def _says(task: Task, kind: Kind, temperature: float, params: Params, states: ModelState, batch: Samples) -> jax.Array:
    """Return what the members say together of a batch."""
    outputs = jax.lax.map(lambda one: task.forward(one[0], one[1], batch, None)[0], (params, states))
    return LESSONS[kind].teach(outputs, temperature)


def _outputs(says: Callable[[Samples], jax.Array], part: Samples, at_once: int) -> np.ndarray:
    """Return what is said of all samples of a part, float32; at most `at_once` are heard together."""
    return np.concatenate([np.asarray(says(chunk), np.float32) for chunk in Chunks(part, at_once)])
