"""Groups of processes that compute together with JAX's collectives: over gloo on CPUs, over NCCL on GPUs.

Every process of a group must enter each of its programs, in the same order. If one is lost, the others wait in theirs
until JAX ends them, some seconds after `silence`; so whoever starts processes must be ready to lose all of a group.
"""

import math
import os
import socket
from collections.abc import Callable
from functools import partial
from typing import Any

import jax
import numpy as np
from jax._src.config import persistent_cache_min_compile_time_secs
from jax.sharding import AxisType, Mesh, NamedSharding, PartitionSpec

from distopt.launchers.ray.transport import sockets

AXIS = "process"  # the name by which collectives speak to all processes


def place(host: str) -> str:
    """Return an address `HOST:PORT` of this machine that is free, where a group can meet."""
    with socket.socket(sockets.find_family(host)) as probe:
        probe.bind((host, 0))
        return f"[{host}]:{probe.getsockname()[1]}" if ":" in host else f"{host}:{probe.getsockname()[1]}"


def require_reachable(address: str, timeout_s: float) -> None:
    """Raise ConnectionError if a firewall hides a group's address, where JAX would abort the process without a word."""
    host, _, port = address.rpartition(":")
    try:
        socket.create_connection((host.strip("[]"), int(port)), min(timeout_s / 2, 4 * sockets.CONNECT_S)).close()
    except ConnectionRefusedError:
        return  # the first process does not listen yet
    except OSError as error:
        problem = f"collectives cannot connect to {host} port {port} ({error})"
        raise ConnectionError(f"{problem}; {sockets.FIREWALL_REMEDY}") from None


def start_service(address: str, size: int, timeout: int, silence: int) -> object:
    """Start JAX's coordination service outside a group. It runs while the result is kept; its end aborts the group."""
    from jaxlib import _jax

    return _jax.get_distributed_runtime_service(address, size, heartbeat_timeout=silence, shutdown_timeout=timeout)


def join_processes(
    address: str, rank: int, size: int, timeout: int, silence: int, is_served: bool = False, uses_cache: bool = False
) -> None:
    """Start JAX's distributed runtime; see `Group` for the arguments.

    On GPUs the processes of a program autotune it together, so all would wait for one that finds it in its own
    compilation cache. Whoever `uses_cache` must keep such programs out of it.
    """
    jax.config.update("jax_enable_preemption_service", False)  # it would keep the process when it is told to end
    if not uses_cache:
        jax.config.update("jax_enable_compilation_cache", False)
    bypass_proxy(address)
    jax.distributed.initialize(
        *(address, size, rank),
        cluster_detection_method="deactivate",  # Slurm and others would choose among the devices, as Ray has done
        partition_index=rank,  # XLA would group processes by node, and compiles nothing for groups of unequal sizes
        initialization_timeout=timeout,
        heartbeat_timeout_seconds=silence,
        shutdown_timeout_seconds=timeout,
        coordinator_bind_address="localhost:0" if is_served else address,  # process 0 always starts a service
    )
    _listen_at(_own_address(address))


def bypass_proxy(address: str) -> None:
    """Let gRPC reach `HOST:PORT` directly, although the environment names a proxy."""
    host = address.rpartition(":")[0].strip("[]")
    exempt = os.environ.get("no_grpc_proxy", os.environ.get("no_proxy"))  # noqa: SIM112 (gRPC reads lower case)
    os.environ.update(no_grpc_proxy=f"{exempt},{host}" if exempt else host)


class Group:
    """A process's place in a group.

    Make it before the process first uses JAX, and in all processes at the same time.

    Args:
        address: where the group meets: the `place` that was found in process 0, or that of `start_service`.
        rank: this process, from 0.
        size: how many there are.
        timeout: seconds in which all must have come.
        silence: seconds after which a process that is not heard of counts as lost.
        is_served: whether `start_service` runs at the address, so that the others outlive process 0.

    Raises:
        RuntimeError: somebody did not come.
    """

    def __init__(
        self, address: str, rank: int, size: int, timeout: int = 60, silence: int = 30, is_served: bool = False
    ) -> None:
        join_processes(address, rank, size, timeout, silence, is_served, uses_cache=True)
        first = {device.process_index: device for device in reversed(jax.devices())}
        self.size = size
        self.mesh = Mesh(np.array([first[process] for process in range(size)]), AXIS, axis_types=(AxisType.Auto,))
        # Gloo connects in the first collective and waits only 30 s there, so that comes before any long compilation.
        jax.block_until_ready(self.program(lambda one: jax.lax.psum(one, AXIS))(np.ones(1, np.float32)))

    def program(self, function: Callable[[Any], Any]) -> Callable[[Any], Any]:
        """Compile a function of one pytree, in which `jax.lax` collectives over `AXIS` reach the other processes.

        Each process calls it with arrays of its own, of the same shapes everywhere, and gets its own results.
        """
        # Arrays count as copies of one array, though they differ: so they keep their shapes, and nothing is copied.
        every = PartitionSpec()
        sharding = NamedSharding(self.mesh, every)
        own = self.mesh.local_devices[0]

        def enter(x: Any) -> jax.Array:
            x = jax.device_put(x, own)
            return jax.make_array_from_single_device_arrays(x.shape, sharding, [x])

        together = jax.jit(jax.shard_map(function, mesh=self.mesh, in_specs=every, out_specs=every, check_vma=False))

        def run_uncached(tree: Any) -> Any:
            with persistent_cache_min_compile_time_secs(math.inf):  # see `join_processes`
                return jax.tree.map(lambda x: x.addressable_data(0), together(jax.tree.map(enter, tree)))

        return run_uncached


def _own_address(other: str) -> str:
    """Return the address of this machine on the way to another one."""
    host, _, port = other.rpartition(":")
    with socket.socket(sockets.find_family(host), socket.SOCK_DGRAM) as probe:
        probe.connect((host.strip("[]"), int(port)))  # sends nothing
        return probe.getsockname()[0]


def _listen_at(host: str) -> None:
    """Let gloo use an address: by itself it takes that of the machine's name, which often is the loopback one.

    JAX has no setting for it, but takes a client with collectives of its own.
    """
    from jax._src import distributed, xla_bridge
    from jaxlib import _jax

    gloo = _jax.make_gloo_tcp_collectives(distributed_client=distributed.global_state.client, hostname=host)
    xla_bridge.register_backend_factory("cpu", partial(xla_bridge.make_cpu_client, gloo), priority=0)
