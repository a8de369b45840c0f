"""Arrays whose shards lie in several processes. None of these functions makes a whole array on a device."""

import math
from collections import Counter
from collections.abc import Mapping, Sequence
from contextlib import AbstractContextManager
from typing import Any

import jax
import jax.numpy as jnp
import numpy as np
from jax.sharding import AxisType, Mesh, NamedSharding

from distopt.training.plan.experiment import Experiment
from distopt.training.plan.sizes import AXIS
from distopt.training.worker.devices import Devices, along
from distopt.trees import is_key, kind_of

Region = tuple[tuple[int | None, int | None], ...]  # start and stop along each axis; slices cannot be keys
Shards = dict[Region, np.ndarray]  # what one process holds of an array, in host memory; of random keys their data


class SpanningDevices(Devices):
    """The devices of a replica that lie in all processes of JAX's distributed runtime, equally many in each."""

    def __init__(self, experiment: Experiment, turn: AbstractContextManager[Any]) -> None:
        super().__init__(experiment)
        self._turn = turn
        # Gloo connects in the first collective and waits only 30 s there, so that comes before any long compilation.
        ones = self._put(np.ones(self._count, np.float32), along(self._choose_mesh(), 0))
        jax.block_until_ready(jax.jit(jnp.sum)(ones))

    def _choose_mesh(self) -> Mesh:
        each = self._count // jax.process_count()
        devices = [device for process in range(jax.process_count()) for device in jax.local_devices(process)[:each]]
        return Mesh(np.array(devices), (AXIS,), axis_types=(AxisType.Auto,))

    def _put(self, tree: Any, shardings: Any) -> Any:
        return jax.tree.map(self._put_array, tree, jax.tree.broadcast(shardings, tree))

    def _put_array(self, array: Any, sharding: NamedSharding) -> jax.Array:
        """Place an array; `jax.device_put` would gather one of the host from all processes, to compare it."""
        if not isinstance(array, jax.Array) or array.is_fully_addressable:
            return place_shards(cut_shards(array, sharding, jax.process_index()), array, sharding)
        moves = not array.sharding.is_equivalent_to(sharding, array.ndim)
        return (self.serialize(jax.device_put) if moves else jax.device_put)(array, sharding)


def cut_shards(array: Any, sharding: NamedSharding, process: int) -> Shards:
    """Return views of what the devices of a process get of an array that is whole in this one."""
    values = np.asarray(_unwrap_keys(array))
    indices: Mapping[Any, Any] = sharding.devices_indices_map(values.shape)
    wanted = [index for device, index in indices.items() if device.process_index == process]
    return {_name_region(index): np.asarray(values[index]) for index in wanted}


def place_shards(shards: Shards, like: Any, sharding: NamedSharding) -> jax.Array:
    """Return the array of which every process has its shards; `like` has its shape and type."""
    shape = jax.eval_shape(jax.random.key_data, like).shape if _holds_keys(like) else np.shape(like)
    array = jax.make_array_from_callback(shape, sharding, lambda index: shards[_name_region(index)])
    return _wrap_keys(array, like)


def cut_tree(tree: Any, shardings: Any, process: int) -> list[Shards]:
    """Return `cut_shards` of every array of a tree, in order."""
    pairs = zip(jax.tree.leaves(tree), jax.tree.leaves(shardings), strict=True)
    return [cut_shards(array, sharding, process) for array, sharding in pairs]


def place_tree(shards: Sequence[Shards], like: Any, shardings: Any) -> Any:
    """Return the tree of which every process has what `cut_tree` returned for it."""
    shapes, structure = jax.tree.flatten(like)
    return jax.tree.unflatten(structure, map(place_shards, shards, shapes, jax.tree.leaves(shardings), strict=True))


def read_shards(array: jax.Array) -> Shards:
    """Return this process's shards of an array. Of a replicated one only the first process returns its copy."""
    shards = [shard for shard in _unwrap_keys(array).addressable_shards if shard.replica_id == 0]
    for shard in shards:
        shard.data.copy_to_host_async()
    return {_name_region(shard.index): np.asarray(shard.data) for shard in shards}


def join_shards(shards_by_process: Sequence[Shards], like: jax.Array) -> Any:
    """Return the whole array in host memory, from what `read_shards` returned in every process."""
    plain = jax.eval_shape(jax.random.key_data, like) if _holds_keys(like) else like
    values = np.empty(plain.shape, plain.dtype)
    for shards in shards_by_process:
        for region, shard in shards.items():
            values[tuple(slice(*bounds) for bounds in region)] = shard
    return _wrap_keys(values, like)


def count_fullest_device(tree: Any) -> int:
    """Return the most bytes that a device of this process holds of some arrays."""
    sizes: Counter[Any] = Counter()
    for array in jax.tree.leaves(tree):
        for device in array.sharding.addressable_devices:
            sizes[device] += math.prod(array.sharding.shard_shape(array.shape)) * array.dtype.itemsize
    return max(sizes.values(), default=0)


def _name_region(index: Any) -> Region:
    return tuple((bounds.start, bounds.stop) for bounds in index)


def _holds_keys(array: Any) -> bool:
    return hasattr(array, "dtype") and is_key(array)


def _unwrap_keys(array: Any) -> Any:
    return jax.random.key_data(array) if _holds_keys(array) else array


def _wrap_keys(values: Any, like: Any) -> Any:
    return jax.random.wrap_key_data(values, impl=kind_of(like)) if _holds_keys(like) else values
