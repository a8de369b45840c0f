"""Starting the installed `distopt` command, and finding the processes it leaves behind."""

import contextlib
import os
import secrets
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import Any

import psutil

EXECUTABLE = str(Path(sys.executable).with_name("distopt"))
LIMIT_S = 900  # of every wait in a test: it ends a hang, and no busy machine reaches it
SCAN_S = 0.5  # between two searches for a command's descendants, each of which reads all processes of the machine
ALL_INTERFACES = "RAY_ENABLE_WINDOWS_OR_OSX_CLUSTER"  # 0: nodes and drivers use loopback alone, also on Linux
#: of the clusters that this process starts
ACCESS = {"RAY_AUTH_MODE": "token", "RAY_AUTH_TOKEN": secrets.token_hex(32), ALL_INTERFACES: "0"}
JOINED = {"RAY_ADDRESS", *ACCESS}  # variables with which a command joins a cluster instead of starting its own


def node_environment(folder: Path) -> dict[str, str]:
    """Return the variables for `ray start`: the token, loopback, and a home below a folder.

    A head node queries cloud metadata services unless its home has a cluster configuration, and it reports that usage
    statistics are off unless it has no URL to report to.
    """
    home = folder / "ray-home"
    home.mkdir(exist_ok=True)
    (home / "ray_bootstrap_config.yaml").write_text("{}\n")
    return {**ACCESS, "HOME": str(home), "RAY_USAGE_STATS_ENABLED": "0", "RAY_USAGE_STATS_REPORT_URL": ""}


def distopt(*arguments: str, cwd: Path) -> subprocess.CompletedProcess[str]:
    """Run a command to its end and return exit code and output."""
    return subprocess.run([EXECUTABLE, *arguments], cwd=cwd, capture_output=True, text=True, timeout=LIMIT_S)


class Launched:
    """A command in its own process group, with which a test interferes; a context manager that kills what is left.

    before: words before the command, which say where it runs.
    """

    def __init__(self, *arguments: str, cwd: Path, before: Sequence[str] = (), **environment: str) -> None:
        self._seen: dict[int, psutil.Process] = {}
        self._output = cwd / "output.txt"
        with self._output.open("w") as file:
            self.process = subprocess.Popen(
                [*before, EXECUTABLE, *arguments],
                cwd=cwd,
                stdout=file,
                stderr=subprocess.STDOUT,
                start_new_session=True,
                env={name: value for name, value in os.environ.items() if name not in JOINED} | environment,
            )

    def __enter__(self) -> "Launched":
        """Return the command, already started."""
        return self

    def __exit__(self, *_: object) -> None:
        """Kill whatever is left."""
        kill(self.processes())
        self.process.kill()
        self.process.wait()

    @property
    def output(self) -> str:
        """What the command has printed so far."""
        return self._output.read_text()

    def processes(self) -> list[psutil.Process]:
        """Return all descendants seen so far; call it while they run."""
        if self.process.poll() is None:
            for process in psutil.Process(self.process.pid).children(recursive=True):
                self._seen[process.pid] = process
        return list(self._seen.values())

    def server(self) -> psutil.Process:
        """Return the process of the parameter server."""
        return self.actors("ServerHost")[0]

    def regions(self) -> list[psutil.Process]:
        """Return the processes of the servers of regions."""
        return self.actors("RegionHost")

    def workers(self) -> list[psutil.Process]:
        """Return the processes of the worker actors."""
        return self.actors("WorkerHost")

    def evaluators(self) -> list[psutil.Process]:
        """Return the processes of the actors that only evaluate."""
        return self.actors("EvaluatorHost")

    def head(self) -> psutil.Process:
        """Return the process of Ray's control store, which every node and driver joins."""
        (store,) = [process for process in self.processes() if _title(process).split(" ")[0].endswith("gcs_server")]
        return store

    def actors(self, host: str) -> list[psutil.Process]:
        """Return the processes of the actors of a class of `Host`."""
        return [process for process in self.processes() if _title(process).startswith(f"ray::{host}")]

    def wait_for(self, happened: Callable[[], Any]) -> Any:
        """Return the first true value of a condition, polled while the command runs."""
        end, scanned_at = time.monotonic() + LIMIT_S, 0.0
        while not (value := happened()):
            assert self.process.poll() is None, f"ended with {self.process.returncode}:\n{self.output}"
            assert time.monotonic() < end, f"nothing happened:\n{self.output}"
            time.sleep(0.1)
            if time.monotonic() - scanned_at > SCAN_S:
                self.processes()
                scanned_at = time.monotonic()
        self.processes()
        return value

    def end(self) -> int:
        """Wait for the end and return the exit code."""
        while self.process.poll() is None:
            self.processes()
            try:
                self.process.wait(SCAN_S)
            except subprocess.TimeoutExpired:
                continue
        return self.process.returncode

    def interrupt(self) -> None:
        """Send SIGINT to the whole process group, as Ctrl-C does."""
        os.killpg(self.process.pid, signal.SIGINT)

    def left_over(self) -> list[str]:
        """Return the descendants that do not end after the command."""
        return [f"{process.pid} {_title(process)}" for process in wait_for_end(self._seen.values())]


class Cluster:
    """A Ray cluster of one node, started outside the run; a context manager that returns its address."""

    def __init__(self, folder: Path, *options: str, **environment: str) -> None:
        self._options = options
        self._log = folder / "cluster.txt"
        self._environment = os.environ | environment | node_environment(folder)
        with socket.socket() as probe:
            probe.bind(("127.0.0.1", 0))
            self._port = probe.getsockname()[1]

    def __enter__(self) -> str:
        """Start the cluster and wait until it is ready."""
        ray = str(Path(sys.executable).with_name("ray"))
        options = f"--head --block --port={self._port} --num-cpus=2 --include-dashboard=false --disable-usage-stats"
        # Ray notes its address in its temporary folder, where that of the user's cluster or another user's may lie.
        self._temporary = tempfile.mkdtemp(prefix="ray-", dir="/tmp")  # short, for the names of sockets
        options += f" --temp-dir={self._temporary}"
        with self._log.open("w") as file:
            command = [ray, "start", *options.split(), *self._options, "--object-store-memory=200000000"]
            self._process = subprocess.Popen(command, stdout=file, stderr=subprocess.STDOUT, env=self._environment)
        end = time.monotonic() + LIMIT_S
        while "block forever" not in self._log.read_text():
            assert self._process.poll() is None and time.monotonic() < end, self._log.read_text()  # noqa: PT018
            time.sleep(0.1)
        return f"127.0.0.1:{self._port}"

    def __exit__(self, *_: object) -> None:
        """Stop the cluster and what it has started."""
        below = psutil.Process(self._process.pid).children(recursive=True)
        self._process.terminate()
        self._process.wait(LIMIT_S)
        kill(psutil.wait_procs(below, timeout=10)[1])
        shutil.rmtree(self._temporary, ignore_errors=True)


def wait_for_end(processes: Iterable[psutil.Process]) -> list[psutil.Process]:
    """Wait until processes have ended; return those that hang."""
    end = time.monotonic() + LIMIT_S
    running = list(filter(_is_running, processes))
    while running and time.monotonic() < end:
        time.sleep(0.1)
        running = list(filter(_is_running, running))
    return running


def _is_running(process: psutil.Process) -> bool:
    try:
        return process.is_running() and process.status() != psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return False


def kill(processes: Iterable[psutil.Process]) -> None:
    """Kill processes; those that have ended meanwhile are passed over."""
    for process in processes:
        with contextlib.suppress(psutil.NoSuchProcess):
            process.kill()


def _title(process: psutil.Process) -> str:
    try:
        return " ".join(process.cmdline())
    except psutil.Error:
        return ""
