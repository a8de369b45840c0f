"""A machine with GPUs, as far as distopt can tell: JAX has a CUDA backend that computes on the CPU."""

import os
from functools import cache
from pathlib import Path

from distopt.system import gpus

PLUGIN = """
import os, sys

def initialize():
    from jax._src import hardware_utils, xla_bridge
    from jax._src.lib import xla_client

    def start():
        chosen = os.environ.get("CUDA_VISIBLE_DEVICES", "all")
        if sys.argv[0].endswith("gpu_query.py"):
            xla_client.Device.memory_stats = lambda device: {{"bytes_limit": {limit} * (device.id + 1)}}
            return xla_client.make_cpu_client(num_devices={count} if chosen == "all" else len(chosen.split(",")))
        with open({log!r}, "a") as log:
            print(os.getpid(), chosen, file=log)
        return xla_bridge.make_cpu_client()

    if error := os.environ.get("STAND_IN_ERROR"):
        raise RuntimeError(error)
    hardware_utils.has_visible_nvidia_gpu = lambda: True
    xla_bridge.register_backend_factory("cuda", start, priority=500, fail_quietly=False)
"""


class StandIns:
    """The files of some GPUs in a folder; `variables` let a process find them."""

    def __init__(self, folder: Path, count: int, mebibytes: int = 1000):
        site, self._log = folder / "gpus", folder / "opened"
        (site / "jax_plugins").mkdir(parents=True)
        plugin = PLUGIN.format(log=str(self._log), count=count, limit=int(gpus.USABLE * mebibytes * 2**20))
        (site / "jax_plugins" / "stand_in.py").write_text(plugin)
        (site / "jax_cuda13_plugin.py").touch()
        self._log.touch()
        self._site, paths = site, filter(None, [str(site), os.environ.get("PYTHONPATH")])
        self.variables = {"PYTHONPATH": os.pathsep.join(paths), "JAX_PLATFORMS": ""}

    def install(self, monkeypatch):
        """Let the test's own process list them; its JAX has started, and stays on the CPU."""
        import jax

        jax.devices()
        monkeypatch.syspath_prepend(self._site)
        monkeypatch.setenv("PYTHONPATH", self.variables["PYTHONPATH"])
        monkeypatch.setattr(gpus, "ask", cache(gpus.ask.__wrapped__))
        monkeypatch.delenv("JAX_PLATFORMS", raising=False)
        monkeypatch.delenv("CUDA_VISIBLE_DEVICES", raising=False)

    def list_openings(self) -> list[tuple[int, str]]:
        """Return each process that has started the backend to compute, with the GPUs that it saw."""
        return [(int(pid), seen) for pid, seen in map(str.split, self._log.read_text().splitlines())]


def pretend_gpus(monkeypatch, count=1):
    """Let JAX seem to have found some GPUs, without a child process."""
    monkeypatch.setattr(gpus, "has_gpu_build", gpus.JAX.__eq__)
    monkeypatch.setattr(gpus, "ask", lambda *_: ([gpus.Gpu(str(index)) for index in range(count)], ""))
