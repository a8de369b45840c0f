"""Lets a process without a GPU trace and lower what it would for one."""

from collections import OrderedDict

import jax
from jax._src.cudnn import fused_attention_stablehlo as cudnn

from distopt.tasks import attention, tracing
from distopt.training.checks import capacity
from distopt.training.plan import program_cache
from distopt.training.worker.worker_programs import Replica


class TraceKey:
    """Keeps JAX from reusing what it has traced for another device."""

    _context = jax.make_user_context(None)
    device = property(lambda self: self._context.get_global(), lambda self, value: self._context.set_global(value))


def pretend_gpu(monkeypatch, capability=None, limit=None):
    """Take the branches for GPUs. With a compute capability, attention may be fused, and then cannot be run."""
    monkeypatch.setattr(TraceKey(), "device", ("gpu", capability))
    monkeypatch.setattr(jax, "default_backend", lambda: "gpu")
    monkeypatch.setattr(program_cache, "_programs", OrderedDict())
    monkeypatch.setattr(capacity, "read_device_limit", lambda: limit)
    if capability:
        monkeypatch.setattr(cudnn, "check_cudnn_version", lambda: 91500)
        monkeypatch.setattr(cudnn, "check_compute_capability", lambda least: float(least) <= capability)
        monkeypatch.setattr(cudnn, "is_cuda_compute_capability_equal", lambda other: float(other) == capability)


def stand_in_for_cudnn(monkeypatch):
    """Let JAX's unfused kernel take the calls of cuDNN's, in any type, so that what surrounds it runs on a CPU."""
    of_jax = jax.nn.dot_product_attention
    monkeypatch.setattr(TraceKey(), "device", "stand-in")
    monkeypatch.setattr(attention, "_can_fuse", lambda *_: not tracing._is_portable.value)
    monkeypatch.setattr(jax.nn, "dot_product_attention", lambda *a, implementation, **k: of_jax(*a, **k))


def lower_for_cuda(function, *arguments):
    """Return the StableHLO of a function for a GPU."""
    return jax.jit(function).trace(*arguments).lower(lowering_platforms=("cuda",)).as_text()


def lower_window(experiment):
    """Return the StableHLO of a worker's window for a GPU, with the names of its operations."""
    return Replica(experiment).trace_window().lower(lowering_platforms=("cuda",)).as_text(debug_info=True)
