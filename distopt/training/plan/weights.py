"""A model's arrays by name, as `model.npz` and safetensors files hold them: to save a model, and to start from one."""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import jax
import jax.numpy as jnp
import numpy as np

from distopt.adapters.infinities import HELD, join_infinities, split_infinities
from distopt.errors import ConfigError, listed
from distopt.rules import Params
from distopt.runs.recorder import is_spoilt
from distopt.system.files.npz import read_arrays
from distopt.system.files.untrusted import BROKEN, need, reason, regular
from distopt.tasks import ModelState, Task
from distopt.training.pipeline.statistics import KEPT_AVERAGE, STATE, put
from distopt.trees import is_key, mark_infinite, paths, unnamed

Weights = Mapping[str, np.ndarray]
NAMED = 3  # arrays that a message names
SOURCES = "give the folder of a run that has ended, or a safetensors file"
REMEDY = "set the model and data that these weights were trained with"
HOLDING = f"{STATE}{HELD}/"  # before the name of a parameter, for its infinities
PICKLES = (".pt", ".pth", ".bin", ".pkl", ".pickle", ".ckpt")


def of_state(state: ModelState) -> dict[str, Any]:
    """Return the numeric leaves of a model state under the names that they are saved by."""
    leaves = zip(paths(state), jax.tree.leaves(state), strict=True)
    return {f"{STATE}{name}": leaf for name, leaf in leaves if not is_key(leaf)}


def list_infinite(task: Task) -> set[str]:
    """Return the names of the saved arrays in which an infinity is no fault, because the model starts with one."""
    names = {f"{STATE}{name}" for name in task.infinite}
    params = {name.removeprefix(HOLDING) for name in names if name.startswith(HOLDING)}
    return names | params | {f"{KEPT_AVERAGE}{name}" for name in params}


def restore_infinities(arrays: Weights) -> dict[str, np.ndarray]:
    """Return the arrays to save, in which parameters have the infinities that the model state holds for them."""
    restored = dict(arrays)
    for name, array in arrays.items():
        if (held := arrays.get(HOLDING + name.removeprefix(KEPT_AVERAGE))) is not None:
            restored[name] = join_infinities(array, held, np)
    return restored


def applied(weights: Weights, params: Params, state: ModelState) -> tuple[Params, ModelState]:
    """Return parameters and model state with saved arrays in their place; state that was not saved stays."""
    saved = {name.removeprefix(STATE): jnp.asarray(weights[name]) for name in of_state(state) if name in weights}
    return jax.tree.map(jnp.asarray, unnamed(weights, params)), put(state, saved)


@contextmanager
def reading(source: str) -> Iterator[None]:
    """Turn a ValueError about the weights that `init_from` names into a ConfigError."""
    try:
        yield
    except ValueError as error:
        raise ConfigError(f"init_from={source}: {error}") from None


def file_of(source: str) -> Path:
    """Return the file with the weights of a run's folder, or the file itself; raises ValueError."""
    if (path := Path(source).expanduser()).suffix in PICKLES:
        raise ValueError("is a pickle, which can run code and is never read; save the weights as safetensors")
    if path.is_dir():
        if not (found := [file for file in (path / "model.npz", path / "model.safetensors") if file.is_file()]):
            raise ValueError(f"has neither model.npz nor model.safetensors; {SOURCES}")
        path = found[0]
    try:
        return regular(path)
    except BROKEN as error:
        raise ValueError(f"cannot be read ({reason(error)}); {SOURCES}") from None


def read(path: Path) -> dict[str, np.ndarray]:
    """Return the arrays of a file; raises ValueError with cause and remedy."""
    try:
        return read_arrays(path) if path.suffix == ".npz" else _safetensors(path)
    except BROKEN as error:
        raise ValueError(f"cannot be read ({reason(error)}); {SOURCES}") from None


def _safetensors(path: Path) -> dict[str, np.ndarray]:
    from safetensors import SafetensorError
    from safetensors.numpy import load_file

    need(3 * path.stat().st_size, path.name)  # 16-bit weights, and their float32 copies
    try:
        return load_file(path)
    except SafetensorError as error:
        raise ValueError(str(error)) from None


def fitted(arrays: Weights, task: Task, members: int | None = None) -> dict[str, np.ndarray]:
    """Return saved arrays as a model takes them. Of statistics that each worker has saved, that is their mean.

    Args:
        arrays: by name; the average of the parameters is left out.
        task: the model.
        members: of an ensemble, whose arrays have them as a leading axis.

    Raises:
        ValueError: names, shapes or values that do not suit the model.
    """
    params, state = task.initial
    trained, kept = dict(zip(paths(params), jax.tree.leaves(params), strict=True)), of_state(state)
    arrays = {name: array for name, array in arrays.items() if name in trained or not name.startswith(KEPT_AVERAGE)}
    if trained.keys() - arrays.keys():
        from distopt.models.gpt import restacked

        arrays = other if (other := restacked(arrays)).keys() == trained.keys() else arrays
    missing, strange = [n for n in trained if n not in arrays], [n for n in arrays if n not in trained | kept]
    if missing or strange:
        lacks = f"lacks the model's {listed(missing, NAMED)}" if missing else ""
        has = f"has {listed(strange, NAMED)}, which the model has not" if strange else ""
        raise ValueError(f"{', and '.join(filter(None, (lacks, has)))}; {REMEDY}")
    found, infinite = {}, list_infinite(task)
    for name, array in arrays.items():
        like = (trained | kept)[name]
        shape = like.shape if members is None else (members, *like.shape)
        if not (jnp.issubdtype(array.dtype, jnp.number) or array.dtype == bool) or is_spoilt(array, name in infinite):
            raise ValueError(f"{name} holds other values than finite numbers; give weights of a run that has converged")
        if name in kept and array.shape == like.shape:
            array = np.broadcast_to(array, shape)
        elif name in kept and members is None and array.shape[1:] == shape:
            array = array.mean(axis=0)
        if array.shape != shape:
            whole = "an ensemble is no single model; export one member with `distopt export --member`"
            why = whole if array.shape[1:] == shape else REMEDY
            raise ValueError(f"{name} has the shape {array.shape}, in the model {shape}; {why}")
        found[name] = array.astype(like.dtype, copy=False)
    for name in infinite & trained.keys():
        if mark_infinite(found[name]).any():
            found[name], found[HOLDING + name] = split_infinities(found[name], np)
    return found
