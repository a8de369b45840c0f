"""A machine with GPUs, as far as distopt can tell: `nvidia-smi`, and a CUDA backend that computes on the CPU."""

import os
from pathlib import Path

PLUGIN = """
import os

def initialize():
    from jax._src import hardware_utils, xla_bridge

    def start():
        with open({log!r}, "a") as log:
            print(os.getpid(), os.environ.get("CUDA_VISIBLE_DEVICES", "all"), file=log)
        return xla_bridge.make_cpu_client()

    hardware_utils.has_visible_nvidia_gpu = lambda: True
    xla_bridge.register_backend_factory("cuda", start, priority=500, fail_quietly=False)
"""


class StandIns:
    """The files of some GPUs in a folder; `variables` let a process find them."""

    def __init__(self, folder: Path, count: int, mebibytes: int = 1000):
        site, self._log = folder / "gpus", folder / "opened"
        (site / "jax_plugins").mkdir(parents=True)
        (site / "jax_plugins" / "stand_in.py").write_text(PLUGIN.format(log=str(self._log)))
        (site / "jax_cuda13_plugin.py").touch()
        rows = "".join(f"echo '{i}, GPU-{i}abc, {mebibytes * (i + 1)}'\n" for i in range(count))
        (site / "nvidia-smi").write_text(f"#!/bin/sh\n{rows}")
        (site / "nvidia-smi").chmod(0o755)
        self._log.touch()
        self.variables = {"PYTHONPATH": str(site), "PATH": f"{site}:{os.environ['PATH']}", "JAX_PLATFORMS": ""}

    def install(self, monkeypatch):
        """Let the test's own process list them; its JAX has started, and stays on the CPU."""
        import jax

        jax.devices()
        monkeypatch.syspath_prepend(self.variables["PYTHONPATH"])
        monkeypatch.setenv("PATH", self.variables["PATH"])
        monkeypatch.delenv("JAX_PLATFORMS", raising=False)
        monkeypatch.delenv("CUDA_VISIBLE_DEVICES", raising=False)

    def list_openings(self) -> list[tuple[int, str]]:
        """Return each process that has started the backend, with the GPUs that it saw."""
        return [(int(pid), seen) for pid, seen in map(str.split, self._log.read_text().splitlines())]
