"""XLA's CUDA compiler without a device. It needs the packages and variables of `make test-gpu-compile`.

That target runs the files `compile_*.py`, whose names keep them out of the others.
"""

import json
import re
from functools import cache

import jax
import numpy as np
from jax.experimental import topologies
from jax.sharding import Mesh, NamedSharding, PartitionSpec

from distopt.cli import main
from distopt.launchers.ray.transport.collective import AXIS

PROPERTIES = {  # of an A100 with 80 GB, as XLA's GpuDeviceInfoProto names them
    "cuda_compute_capability": "{major: 8}",
    "core_count": 108,
    "fpus_per_core": 64,
    "clock_rate_ghz": 1.41,
    "device_memory_size": 80 * 2**30,
    "memory_bandwidth": 2039 * 10**9,
    "l2_cache_size": 40 * 2**20,
    "threads_per_warp": 32,
    "threads_per_block_limit": 1024,
    "threads_per_core_limit": 2048,
    "registers_per_block_limit": 2**16,
    "registers_per_core_limit": 2**16,
    "shared_memory_per_block": 48 * 2**10,
    "shared_memory_per_block_optin": 163 * 2**10,
    "shared_memory_per_core": 164 * 2**10,
    "block_dim_limit_x": 2**31 - 1,
    "block_dim_limit_y": 2**16 - 1,
    "block_dim_limit_z": 2**16 - 1,
}
OPTIONS = {
    "xla_gpu_autotune_level": 0,  # this and the next would time kernels on a device
    "xla_gpu_enable_triton_gemm": False,
    "xla_gpu_disable_gpuasm_optimizations": True,  # saves time, and changes no buffer
}


@cache
def make_mesh(gpus):
    jax.devices()  # which loads the plugin
    properties = " ".join(f"{name}: {value}" for name, value in PROPERTIES.items())
    target = f'platform_name: "CUDA" dnn_version_info {{major: 9}} gpu_device_info {{{properties}}}'
    topology = topologies.get_topology_desc(platform="cuda", target_config=target, topology=f"1x1x{gpus}")
    return Mesh(np.array(topology.devices), AXIS)


def lower_for_gpu(jitted, *arguments, gpus=1):
    """Lower a jitted function for arrays like these, of which each GPU has a copy. It must not call the host."""
    copied = NamedSharding(make_mesh(gpus), PartitionSpec())
    shapes = jax.eval_shape(lambda given: given, arguments)
    placed = jax.tree.map(lambda leaf: jax.ShapeDtypeStruct(leaf.shape, leaf.dtype, sharding=copied), shapes)
    traced = jitted.trace(*placed)
    assert re.findall(r"(\w*callback|debug_print)\[", str(traced.jaxpr)) == [], "host callback"
    return traced.lower(lowering_platforms=("cuda",))


def compile_for_gpu(function, *arguments, donate=(), gpus=1):
    jitted = jax.jit(function, donate_argnums=donate, keep_unused=True)  # unused arguments take memory too
    return lower_for_gpu(jitted, *arguments, gpus=gpus).compile(OPTIONS)


def count_bytes(compiled):
    """Return the device memory of a program while it runs."""
    sizes = compiled.memory_analysis()
    results = sizes.output_size_in_bytes - sizes.alias_size_in_bytes
    return sizes.argument_size_in_bytes + sizes.temp_size_in_bytes + results


def predict_memory(overrides, capsys):
    capsys.readouterr()
    assert main(["predict", "--memory", "--format=json", *overrides.split()]) == 0
    return json.loads(capsys.readouterr().out)
