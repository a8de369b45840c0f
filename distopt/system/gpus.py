"""Which process sees which device.

| process | sees |
|---|---|
| a command, or a call of the Python API | the CPU, from `withhold` on; every GPU once it trains by itself, see `take` |
| a Ray worker, or a trial on a cluster | the GPUs that Ray assigns to it; see `build_environment` |
| a server | the CPU |
| a trial process of this machine | its own GPUs; see `build_trial_environment` |

JAX starts all its backends together, even for work on the CPU, and then holds a context on every GPU that it sees. So a
driver is kept off the GPUs as a whole, and its code may call JAX freely. For a module that runs eagerly, the GPU is
PyTorch's and JAX stays on the CPU.
"""

import importlib.util
import json
import math
import os
import runpy
import subprocess
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from functools import cache
from pathlib import Path
from typing import Any, Final, Literal, NamedTuple

USABLE = 0.9  # of a GPU's memory; the rest is for what CUDA keeps for each process
QUERY_S = 120  # a first import from a network file system is slow
Framework = Literal["JAX", "PyTorch"]
JAX: Final = "JAX"
TORCH: Final = "PyTorch"
BUILDS = {JAX: "distopt[cuda13]", TORCH: "its CUDA build"}
PLUGINS = ("jax_cuda12_plugin", "jax_cuda13_plugin")

_withheld: str | None = None  # JAX's platforms before `withhold`, empty for all; None: nothing is withheld
_other_device: str | None = None  # the kind of the device on which another framework computes for this process
_are_given_away = False  # whether trial processes have this machine's GPUs, which may be PyTorch's alone


class Gpu(NamedTuple):
    """A GPU of this machine."""

    name: str  # in CUDA_VISIBLE_DEVICES
    memory_bytes: int | None = None  # that the framework may use
    kind: str = "GPU"


def withhold() -> None:
    """Keep JAX in this process on the CPU until `take`, unless it has started. Child processes are not affected."""
    global _withheld
    if _withheld is not None or os.environ.get("JAX_PLATFORMS") == "cpu" or not importlib.util.find_spec("jax_plugins"):
        return
    import jax

    if not _has_started():
        allocate_on_demand()  # the plugin may read that when JAX starts, even on the CPU
        _withheld = jax.config.values["jax_platforms"] or ""
        jax.config.update("jax_platforms", "cpu")


def take() -> None:
    """Undo `withhold`. If JAX has computed meanwhile it starts again, and copies its arrays when they are next used."""
    global _withheld, _are_given_away
    _are_given_away = False
    if _withheld is None:
        return
    import jax
    from jax.extend.backend import clear_backends

    platforms, _withheld = _withheld, None
    if platforms and "cpu" not in platforms.split(","):
        platforms += ",cpu"  # for `find_host`
    jax.config.update("jax_platforms", platforms or None)
    if _has_started():
        clear_backends()


@contextmanager
def withheld() -> Iterator[None]:
    """Apply `withhold` during a block of the user's program, whose own code gets the GPUs afterwards."""
    was_withheld = _withheld is not None
    withhold()
    try:
        yield
    finally:
        if not was_withheld:
            take()


@contextmanager
def keep_jax_on_cpu() -> Iterator[None]:
    """Make the CPU JAX's default platform in all threads during a block, without ending its other backends."""
    import jax

    if jax.local_devices()[0] == find_host():
        yield
        return
    before = jax.config.read("jax_platform_name")
    jax.config.update("jax_platform_name", "cpu")
    jax.clear_caches()  # which remember the default
    try:
        yield
    finally:
        jax.config.update("jax_platform_name", before)
        jax.clear_caches()


def give_away() -> None:
    """Note that other processes make the runs on this machine's GPUs, until `take`."""
    global _are_given_away
    _are_given_away = True


def are_left_to_others() -> bool:
    """Return whether this machine has GPUs for training, and this process stays off them."""
    return _are_given_away or (_withheld is not None and bool(list_visible()))


def note_other_device(kind: str | None) -> None:
    """Note the device on which this process's model computes in place of JAX's; None: there is none."""
    global _other_device
    _other_device = kind


def read_other_device() -> str | None:
    """Return what `note_other_device` was given."""
    return _other_device


def _has_started() -> bool:
    from jax._src.xla_bridge import backends_are_initialized

    return backends_are_initialized()


def find_host() -> Any:
    """Return JAX's CPU device, whose memory is the host's; None if the user has started JAX without it."""
    import jax

    with suppress(RuntimeError):
        return jax.local_devices(backend="cpu")[0]
    return None


def has_gpu_build(framework: Framework) -> bool:
    """Return whether a framework is installed with CUDA support, without importing it."""
    if framework == JAX:
        return any(map(importlib.util.find_spec, PLUGINS))
    with suppress(OSError, ValueError):  # a broken installation must not fail runs that need no PyTorch
        if (spec := importlib.util.find_spec("torch")) and spec.origin:
            return bool(runpy.run_path(str(Path(spec.origin).with_name("version.py"))).get("cuda"))
    return False


def explain_unusable(framework: Framework = JAX, node: str | None = None) -> str | None:
    """Return why a framework computes on no NVIDIA GPU of this machine, which may be named; None if it does."""
    subject = f"{framework} on {node}" if node else f"this {framework}"
    if not has_gpu_build(framework):
        return f"{subject} has no CUDA support; install {BUILDS[framework]}"
    if framework == JAX and (disabled := explain_disabled()):
        return disabled
    visible, error = ask(framework, os.environ.get("CUDA_VISIBLE_DEVICES"))
    return None if visible else f"{subject} finds no GPU that works ({error}); see `nvidia-smi`"


def explain_disabled() -> str | None:
    """Return a message if the user's environment keeps all processes on the CPU."""
    platforms = os.environ.get("JAX_PLATFORMS", "")
    if platforms and not {"cuda", "gpu"} & {*platforms.split(",")}:
        return f"JAX_PLATFORMS={platforms} keeps it off the GPUs; unset it"
    return None


def list_visible(framework: Framework = JAX) -> list[Gpu]:
    """Return the GPUs on which a framework would compute here; this process opens none."""
    return [] if explain_unusable(framework) else ask(framework, os.environ.get("CUDA_VISIBLE_DEVICES"))[0]


@cache
def ask(framework: Framework, chosen: str | None) -> tuple[list[Gpu], str]:
    """Return a framework's GPUs and its error, from a child process; `chosen` is the value of CUDA_VISIBLE_DEVICES."""
    allocate_on_demand()
    command = [sys.executable, "-P", str(Path(__file__).with_name("gpu_query.py")), framework, str(USABLE)]
    variables = os.environ | {"XLA_PYTHON_CLIENT_PREALLOCATE": "false"}
    try:
        child = subprocess.run(
            command, capture_output=True, errors="replace", timeout=QUERY_S, env=variables, check=False
        )
    except subprocess.TimeoutExpired:
        return [], f"no answer within {QUERY_S} seconds"
    if not (answers := [line for line in child.stdout.splitlines() if line.startswith("[[")]):
        return [], (child.stderr.strip() or f"exit code {child.returncode}").splitlines()[-1]
    described, error = json.loads(answers[-1])
    names = map(str, range(len(described))) if chosen is None else map(str.strip, chosen.split(","))
    working = [(name, gpu) for name, gpu in zip(names, described, strict=False) if gpu]
    return [Gpu(name, size, kind) for name, (kind, size) in working], error


def allocate_on_demand() -> None:
    """Let JAX take a GPU's memory as it needs it, for other processes may use the same one; up to `USABLE` of it."""
    os.environ.setdefault("XLA_PYTHON_CLIENT_PREALLOCATE", "false")
    if not os.environ.get("XLA_PYTHON_CLIENT_MEM_FRACTION"):  # JAX refuses to start if both names have a value
        os.environ.setdefault("XLA_CLIENT_MEM_FRACTION", str(USABLE))


def adopt(variables: Mapping[str, str]) -> None:
    """Apply in a new process the variables that its driver has built, also if it has imported JAX by now."""
    os.environ.update(variables)
    if "JAX_PLATFORMS" in variables and (jax := sys.modules.get("jax")):
        jax.config.update("jax_platforms", variables["JAX_PLATFORMS"])


def build_environment(cpus: float, gpus: float, devices: int = 1, framework: Framework | None = JAX) -> dict[str, str]:
    """Return the variables of a process with some cores and GPUs for a framework, or with `devices` parts of the CPU.

    Of a GPU that several processes share, each takes at most its share of the usable memory. JAX refuses to start if
    the older name of that limit has a value too. Beside a GPU JAX has all cores, as it only compiles with them.
    """
    if gpus and framework != JAX:
        return {name: value for name, value in build_environment(cpus, 0).items() if name != "CUDA_VISIBLE_DEVICES"}
    threads = str(max(1, int(cpus)))
    variables = {"PJRT_NPROC": str(os.cpu_count()) if gpus else threads}
    variables["JAX_PLATFORMS"] = "cuda,cpu" if gpus else "cpu"  # callbacks, such as `jax.debug.print`, need the CPU
    variables |= dict.fromkeys(("OMP_NUM_THREADS", "OPENBLAS_NUM_THREADS", "MKL_NUM_THREADS"), threads)
    if gpus:  # as in the driver's process
        variables["XLA_PYTHON_CLIENT_PREALLOCATE"] = os.environ.get("XLA_PYTHON_CLIENT_PREALLOCATE", "false")
    else:  # Ray leaves all of them visible, and PyTorch would take the first
        variables["CUDA_VISIBLE_DEVICES"] = ""
    if 0 < gpus < 1:
        variables |= {"XLA_CLIENT_MEM_FRACTION": f"{USABLE * gpus:.3f}", "XLA_PYTHON_CLIENT_MEM_FRACTION": ""}
    if devices > 1 and not gpus:
        variables["JAX_NUM_CPU_DEVICES"] = str(devices)
    return variables


def build_trial_environment(
    index: int, processes: int, cores: int, visible: Sequence[Gpu], devices: int = 1, framework: Framework | None = JAX
) -> dict[str, str]:
    """Return the variables of one of several processes that divide this machine.

    Args:
        index: of the process.
        processes: their number. If there are too few GPUs, they take turns at them and divide their memory.
        cores: of the machine.
        visible: its GPUs.
        devices: that a run needs.
        framework: that computes on the GPUs.
    """
    threads = max(1, cores // processes)  # more would only compete
    if not visible:
        return {"PJRT_NPROC": str(threads)}
    places = max(1, len(visible) // devices)
    place = index % places
    sharing = math.ceil((processes - place) / places)
    names = [gpu.name for gpu in visible[place * devices : (place + 1) * devices]]
    return build_environment(threads, 1 / sharing, framework=framework) | {"CUDA_VISIBLE_DEVICES": ",".join(names)}
