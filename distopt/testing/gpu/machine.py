"""Runs the commands of the GPU checks as a user would: each in a process of its own, on the GPUs or on the CPU."""

import json
import os
import signal
import subprocess
import sys
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from distopt.runs import results
from distopt.runs.results import Run
from distopt.system import gpus

LIMIT_S = 600  # of one command, after which it counts as hanging
VERDICTS = ("failed", "diverged", "different", "inconclusive")  # with which `run` and `replay` tell a failure
SHOWN = 30  # last lines of a failed command's output that a report has


class Failure(Exception):
    """Why a check has failed, with the last output of a command if there is any."""

    def __init__(self, reason: str, output: str = "") -> None:
        super().__init__(reason)
        self.output = "\n".join(output.splitlines()[-SHOWN:])


class Answer(NamedTuple):
    """How a command has ended."""

    code: int
    stdout: str
    stderr: str


class Machine:
    """This machine, with a folder for the runs."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self._made: dict[str, Failure | None] = {}

    def is_gpu(self, kind: str) -> bool:
        """Return whether a kind of device, as JAX names it, is one of those to check."""
        return kind != "cpu"

    def find_torch_device(self) -> str:
        """Return the device on which to check an eager module; raises Failure if PyTorch has none that works."""
        if problem := gpus.explain_unusable(gpus.TORCH):
            raise Failure(problem)
        return "cuda"

    def call(self, arguments: Sequence[str], *, on_cpu: bool = False) -> str:
        """Run a command of distopt, and return what it has printed; raises Failure."""
        code, stdout, stderr = self.execute(arguments, on_cpu=on_cpu)
        if code == 0:
            return stdout
        lines = (stderr.strip() or stdout.strip()).splitlines()
        reasons = [line for line in stdout.splitlines() if line.startswith(VERDICTS)]
        reason = (reasons or lines or [f"exit code {code}"])[-1]
        command = f"distopt {' '.join(arguments)}"
        raise Failure(f"on the CPU: {reason}" if on_cpu else reason, f"{stdout}{stderr}\nof: {command}")

    def measure_attention(self) -> dict[str, float]:
        """Return what the program `attention` finds; raises Failure."""
        code, stdout, stderr = self.execute(["attention"], on_cpu=False, program="distopt.testing.gpu.attention")
        if code:
            raise Failure((stderr.strip().splitlines() or [f"exit code {code}"])[-1], stderr)
        return dict(json.loads(stdout.splitlines()[-1]))

    def execute(self, arguments: Sequence[str], *, on_cpu: bool, program: str = "distopt") -> Answer:
        """Run a command of distopt, or one of its modules, to its end; raises Failure if it has none."""
        variables = {name: value for name, value in os.environ.items() if name != "RAY_ADDRESS"}
        if on_cpu:
            variables["JAX_PLATFORMS"] = "cpu"
        with subprocess.Popen(
            [sys.executable, "-m", program, *arguments],
            cwd=self.folder,
            env=variables,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            errors="replace",
            start_new_session=True,
        ) as command:
            try:
                stdout, stderr = command.communicate(timeout=LIMIT_S)
            except subprocess.TimeoutExpired as late:
                output = (late.stdout or b"") + (late.stderr or b"")
                reason = f"distopt {arguments[0]} was stopped after {LIMIT_S:g} seconds"
                raise Failure(reason, output.decode(errors="replace")) from None
            finally:
                with suppress(ProcessLookupError):
                    os.killpg(command.pid, signal.SIGKILL)
        return Answer(command.returncode, stdout, stderr)

    def train(self, name: str, overrides: Sequence[str], *, on_cpu: bool = False) -> list[Run]:
        """Return the runs of `distopt run`, which is called once for each name.

        Raises:
            Failure: it has failed, or has not used the GPUs.
        """
        output = self.folder / name
        if name not in self._made:
            self._made[name] = None
            try:
                self.call(["run", *overrides, f"output={output.name}"], on_cpu=on_cpu)
            except Failure as failure:
                self._made[name] = failure
        if stored_failure := self._made[name]:
            raise stored_failure
        runs = [results.load(file.parent) for file in sorted(output.glob("*/run.json"))]
        for run in () if on_cpu else runs:
            if not all(self.is_gpu(process["device"]) for process in run.info.get("actors") or [run.info]):
                warnings = [warning for warning in run.info["warnings"] if "GPU" in warning]
                raise Failure("; ".join(["it trained on the CPU", *warnings]))
        return runs
