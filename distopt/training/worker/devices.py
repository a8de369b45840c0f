"""One replica over several devices: which part of each array lies where, and how arrays get there and back.

A replica's devices are a mesh of one axis. Every array lies on all of them: either a part on each, split along one of
its axes, or a whole copy on each. Programs are those of one device. The compiler adds the exchanges between devices
that they need, and a mean or a norm is that of the whole batch and the whole gradient.

Which axis is split is a function of an array's shape, and of the parameter that its name ends in. So a parameter's
gradient, its moments and its part of a commit are split as the parameter is.

What must be in one piece, such as the initial parameters and a simulated server, lies in the host's memory.
"""

import threading
from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager, suppress
from functools import partial
from typing import Any, NamedTuple

import jax
import jax.numpy as jnp
import numpy as np
from jax.sharding import AxisType, Mesh, NamedSharding, PartitionSpec

from distopt.errors import ConfigError, listed
from distopt.models.pipeline import STACK, bubble, micro_batches
from distopt.rules import Params
from distopt.rules.layout import NO_LAYOUT, Layout
from distopt.system import gpus
from distopt.system.gpus import read_other_device
from distopt.tasks import Batch, ModelState, Task, tracing
from distopt.tasks.accumulation import value_and_grad
from distopt.training.plan.experiment import Experiment
from distopt.training.plan.sizes import AXIS
from distopt.training.spec.execution import DeviceRequest
from distopt.training.spec.resolve import RunSpec, count_needed_devices
from distopt.training.worker import transfers
from distopt.training.worker.batches import Batches
from distopt.trees import name_of, paths, tree_bytes

SMALL = 1024  # numbers up to which an array is not split: exchanging parts would take longer than it saves
SHOWN = 3  # arrays named in a warning


class Part(NamedTuple):
    """What each device holds of an array."""

    name: str
    shape: tuple[int, ...]
    axis: int | None  # that is split; None: a whole copy on each device
    why: str  # it is whole; empty if it is split
    bytes: int  # on each device


def split(
    shape: tuple[int, ...], devices: int, sharding: str, name: str = "", layout: Layout = NO_LAYOUT
) -> int | None:
    """Return the axis along which an array is split over devices; None if each has a whole copy.

    With `fsdp` it is the longest axis that the devices divide. With `tensor` it is the longer of the inputs
    and outputs of a layer, of equal ones the inputs: so the wide layer of a pair is split by its outputs, the narrow
    one after it by its inputs, and what is between them needs no exchange (Shoeybi et al. 2019, section 3).
    With `pipeline` it is the axis that counts layers, and other arrays are split as with `fsdp`.
    """
    if sharding == "pipeline" and devices > 1 and STACK in name.split("/") and shape and shape[0] % devices == 0:
        return 0
    if sharding == "none" or devices == 1 or np.prod(shape, dtype=int) <= SMALL:
        return None
    axes = tuple(range(len(shape)))
    if sharding == "tensor":
        parameter = layout.find_owner(name, len(shape))
        axes = (*parameter.inputs, *parameter.outputs) if layout.parameters else axes[-2:]
    fitting = [axis for axis in axes if shape[axis] % devices == 0]
    return max(fitting, key=lambda axis: shape[axis], default=None)


def partition(tree: Any, devices: int, sharding: str, layout: Layout = NO_LAYOUT) -> list[Part]:
    """Return what each device holds of the arrays of a tree, or of their shapes, in order."""
    parts = []
    for name, leaf in zip(paths(tree), jax.tree.leaves(tree), strict=True):
        axis = split(leaf.shape, devices, sharding, name, layout)
        size = tree_bytes(leaf)
        why = ""
        if axis is None:
            small = sharding == "none" or leaf.size <= SMALL
            why = ("not asked for" if sharding == "none" else "small") if small else f"no axis divides by {devices}"
        parts.append(Part(name, leaf.shape, axis, why, size if axis is None else size // devices))
    return parts


def describe_placement(experiment: Experiment) -> dict[str, Any]:
    """Return what each device holds of a replica, by name: bytes in all and of each array, for tables and JSON."""
    params, _ = experiment.problem.model.initial
    local = jax.eval_shape(experiment.method.local.init, params)
    parts, kept = (
        partition(tree, experiment.sizes.devices, experiment.sizes.sharding, experiment.problem.layout)
        for tree in (params, local)
    )
    return {
        "devices": experiment.sizes.devices,
        "parameter_bytes": sum(part.bytes for part in parts),
        "local_bytes": sum(part.bytes for part in kept),
        "arrays": [part._asdict() for part in parts],
    }


def warnings(experiment: Experiment) -> list[str]:
    """Return what of an experiment does not divide among the devices of a worker."""
    k = experiment.sizes.devices
    sharding = experiment.sizes.sharding
    if k == 1:
        return [f"model.sharding={sharding}: set launcher.devices_per_worker=2 or more"] if sharding != "none" else []
    words = _warn_of_pipeline(experiment.spec) if sharding == "pipeline" else []
    params, _ = experiment.problem.model.initial
    parts = partition(params, k, sharding, experiment.problem.layout)
    if whole := [f"{part.name} {list(part.shape)}" for part in parts if part.why.startswith("no axis")]:
        named = listed(whole, SHOWN)
        words.append(f"model.sharding={sharding}: no axis divides by {k}, so every device has a whole copy of {named}")
    elif sharding != "none" and all(part.axis is None for part in parts):
        words.append(f"model.sharding={sharding}: no array has more than {SMALL} numbers, so none is split")
    if sharding in ("none", "fsdp") and experiment.budget.batch_size % k:
        words.append(
            f"batch_size={experiment.budget.batch_size} does not divide by {k}: every device computes whole batches"
        )
    return words


def _warn_of_pipeline(spec: RunSpec) -> list[str]:
    """Return what keeps the stages of a pipeline from working all the time."""
    config = spec.config
    inputs = spec.inputs
    stages = spec.execution.devices.per_worker
    words = []
    if micro_batches(config) < stages:
        fitting = [size for size in range(1, inputs.batch_size // stages + 1) if inputs.batch_size % size == 0]
        remedy = f"micro_batch_size={fitting[-1]} or less" if fitting else "a larger batch_size, and micro_batch_size=1"
        words.append(
            f"model.sharding=pipeline: with fewer micro-batches than stages, the {stages} devices are idle for "
            f"{100 * bubble(config):.0f} % of each step; set {remedy}"
        )
    if (layers := inputs.model["layers"]) % stages:
        words.append(
            f"model.layers={layers} does not divide into {stages} equal stages, so the layers are stored as with "
            f"model.sharding=fsdp and sent to their stages in every step; a multiple of {stages} avoids that"
        )
    return words


def make_value_and_grad(task: Task, micro: int | None, stages: int, division: tracing.Division) -> Callable[..., Any]:
    """Return `accumulation.value_and_grad` of a task; with several stages its micro-batches pass through a pipeline."""

    def differentiate(params: Params, state: ModelState, batch: Batch, key: jax.Array) -> Any:
        with tracing.trace_for_devices(division):
            if stages == 1:
                return value_and_grad(task, micro)(params, state, batch, key)
            keys = jax.random.split(key, len(batch[0]) // micro) if micro else key[None]
            with jax.sharding.use_abstract_mesh(mesh_of(stages).abstract_mesh):
                return value_and_grad(task, None)(params, state, batch, keys)

    return differentiate


def mesh_of(count: int) -> Mesh:
    """Return the mesh of the first devices of this process, or of all processes if it has too few.

    The compiler places what programs leave open.
    """
    devices = jax.local_devices() if count <= jax.local_device_count() else jax.devices()
    return Mesh(np.array(devices[:count]), (AXIS,), axis_types=(AxisType.Auto,))


def along(mesh: Mesh, axis: int | None) -> NamedSharding:
    """Return the sharding that splits one axis of an array; None: a whole copy on each device."""
    return NamedSharding(mesh, PartitionSpec() if axis is None else PartitionSpec(*[None] * axis, AXIS))


def request_cpu_devices(config: Mapping[str, Any]) -> None:
    """Ask JAX for as many parts of the CPU as a run has devices; it no longer hears that once it has computed."""
    gpus.allocate_on_demand()
    with suppress(RuntimeError):
        if count_needed_devices(config) > max(1, jax.config.jax_num_cpu_devices):
            jax.config.update("jax_num_cpu_devices", count_needed_devices(config))


@contextmanager
def use_matmul_precision(request: DeviceRequest) -> Iterator[None]:
    """Let all threads of this process use `matmul_precision`, if it is set; JAX's own context holds for one thread."""
    before = jax.config.jax_default_matmul_precision
    jax.config.update("jax_default_matmul_precision", request.matmul_precision or before)
    try:
        yield
    finally:
        jax.config.update("jax_default_matmul_precision", before)


def choose_default(request: DeviceRequest) -> None:
    """Let all threads make arrays on the host for a sharded run, unless they are placed; else on the first device."""
    jax.config.update("jax_default_device", gpus.find_host() if request.is_sharded else None)


@contextmanager
def use_default_device(request: DeviceRequest) -> Iterator[None]:
    """Apply `choose_default` during a block."""
    before = jax.config.values["jax_default_device"]
    if request.is_sharded:
        choose_default(request)
    try:
        yield
    finally:
        jax.config.update("jax_default_device", before)


_reported = 0  # the peak of this process's device when its last run ended


def describe_device() -> dict[str, Any]:
    """Return what `run.json` says of this process's device when a run ends: its kind, and its peak memory, if it tells.

    A device keeps one peak for the life of the process. It is this run's only if it has risen since the run before.
    """
    global _reported
    device = jax.local_devices()[0]
    before = _reported
    _reported = (device.memory_stats() or {}).get("peak_bytes_in_use", 0)
    kind = read_other_device() or device.device_kind
    return {"device": kind, "peak_device_bytes": _reported if _reported > before else None}


def claim(request: DeviceRequest, processes: int = 1) -> None:
    """Raise ConfigError if this process, with the others of its worker, has fewer devices than a run asks for."""
    for key, count in {"devices_per_worker": request.per_worker, "devices": request.simulating}.items():
        if count > 1 and (have := processes * jax.local_device_count()) < count:
            platform = jax.default_backend()
            way = f"start Python with JAX_NUM_CPU_DEVICES={count}" if platform == "cpu" else "set JAX_PLATFORMS=cpu"
            told = f"JAX has {have} here ({platform}); set {have}, or {way} for as many virtual CPU devices"
            raise ConfigError(f"launcher.{key}={count}: {told}")


class Devices:
    """The devices of a replica; with one part of the CPU, all methods give back what they take.

    Not so where workers add up their commits among themselves: JAX binds what they get to a device, and would compile
    each program once more for it. There everything is bound from the start.
    """

    def __init__(self, experiment: Experiment) -> None:
        self._count = experiment.sizes.devices
        self._sharding = experiment.sizes.sharding
        self._mesh = None
        self._layout = experiment.problem.layout
        if self._count > 1 or experiment.all_reduces:
            self._mesh = self._choose_mesh()
        self._turn: AbstractContextManager[Any] = threading.Lock()
        self._copy = self.serialize(jax.jit(self.pinned(lambda tree: jax.tree.map(jnp.copy, tree))))

    def _choose_mesh(self) -> Mesh:
        return mesh_of(self._count)

    def _put(self, tree: Any, shardings: Any) -> Any:
        return jax.device_put(tree, shardings)

    def serialize(self, function: Callable[..., Any]) -> Callable[..., Any]:
        """Return a function that waits for the calls of other threads, such as an evaluation's beside training.

        Collectives deadlock if the devices get the programs of two threads in different orders.
        """
        if self._count == 1:
            return function

        def call_alone(*arguments: Any, **options: Any) -> Any:
            with self._turn:
                return function(*arguments, **options)

        return call_alone

    def place(self, tree: Any) -> Any:
        """Return arrays on the devices, each split as its shape says; a CPU reads the host's where they are."""
        if self._mesh is None:
            return jax.device_put(transfers.upload_small(tree)) if transfers.is_needed() else tree
        return self._put(tree, self.find_shardings(tree))

    def place_evaluated(self, tree: Any) -> Any:
        """Return what is to be evaluated, split if the replica is."""
        if self._count == 1 or self._sharding == "none":
            return tree
        return self._put(tree, self.find_shardings(tree, evaluated=True))

    def find_shardings(self, tree: Any, *, evaluated: bool = False) -> Any:
        """Return where each array of a tree is placed. No pipeline evaluates, so what is evaluated has no stages."""
        sharding = "fsdp" if evaluated and self._sharding == "pipeline" else self._sharding
        return jax.tree.map_with_path(partial(self._of, sharding=sharding), tree)

    def spread(self, tree: Any) -> Any:
        """Return arrays with a whole copy on every device."""
        return tree if self._mesh is None else self._put(tree, NamedSharding(self._mesh, PartitionSpec()))

    def own(self, tree: Any) -> Any:
        """Return copies on the devices in memory of their own, which may be donated: that of `place` may be shared."""
        return tree if self._mesh is None else self._copy(self.place(tree))

    def whole(self, tree: Any) -> Any:
        """Return arrays as one piece, in the memory of the host."""
        return tree if self._count == 1 else jax.device_get(tree)

    def deal(self, batches: Batches) -> Batches:
        """Return the batches of a window with the samples of each batch dealt to the devices, if these divide them."""
        if self._mesh is None or self._sharding == "tensor" or batches.indices.shape[1] % self._count:
            return batches
        dealt = NamedSharding(self._mesh, PartitionSpec(None, AXIS))
        indices, samples = self._put((batches.indices, batches.samples), dealt)
        return batches._replace(indices=indices, samples=samples)

    def pinned(self, function: Callable[..., Any]) -> Callable[..., Any]:
        """Return a function whose results lie where `place` puts them, for compilation."""
        if self._mesh is None:
            return function

        def pin(path: Any, leaf: Any) -> Any:
            return jax.lax.with_sharding_constraint(leaf, self._of(path, leaf))

        return lambda *arguments: jax.tree.map_with_path(pin, function(*arguments))

    def _of(self, path: Any, leaf: Any, sharding: str | None = None) -> NamedSharding:
        assert self._mesh is not None
        axis = split(np.shape(leaf), self._count, sharding or self._sharding, name_of(path), self._layout)
        return along(self._mesh, axis)
