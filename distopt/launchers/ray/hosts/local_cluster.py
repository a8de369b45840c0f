"""A Ray cluster on this machine: on loopback, authenticated, without outbound requests, shielded from stop signals.

Ray has no option for the last two, so parts of its start are replaced. With a version of Ray that lacks one of these
parts the cluster does not start at all, rather than start unprotected.
"""

import os
import re
import secrets
import shutil
import subprocess
import sys
import tempfile
import warnings
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import CancelledError
from contextlib import contextmanager, nullcontext, suppress
from functools import partial
from pathlib import Path
from typing import Any
from unittest.mock import patch

import psutil

from distopt.errors import DistoptError
from distopt.launchers.ray.hosts import session
from distopt.system.files import memory as system_memory
from distopt.system.signals import STOP_SIGNALS, blocked
from distopt.system.terminal import say

SOCKET = "/ray/session_2026-01-01_00-00-00_000000_4194304/sockets/plasma_store.1"
LONGEST_SOCKET = 107  # bytes of the name of a Unix socket
FORCED = {"RAY_AUTH_MODE": "token", "RAY_ENABLE_WINDOWS_OR_OSX_CLUSTER": "0"}  # the second: loopback only
#: Ray would start workers in advance, some of which no actor ever uses.
DEFAULTS = {"RAY_worker_niceness": "0", "RAY_enable_worker_prestart": "0", "RAY_prestart_worker_first_driver": "0"}
DEFAULTS |= {"NCCL_SOCKET_IFNAME": "lo"}  # NCCL would prefer any other interface
STARTS = 3  # that may time out: Ray waits only 30 seconds for its node

_free_at_start: list[int] = []  # bytes, while a cluster runs


@contextmanager
def started(
    cpus: int,
    memory: int | None = None,
    log: bool = False,
    gpus: Sequence[str] = (),
    pause: Callable[[], None] = lambda: None,
) -> Iterator[Any]:
    """Run a cluster for the duration of a block, unless the program is connected to one; yield the module `ray`.

    Its token is `RAY_AUTH_TOKEN`, or a random one that exists only in the environment of its processes. A token file
    would switch on authentication for every later `ray start --head`, but not for the nodes that join it.

    Args:
        cpus: that it offers.
        memory: bytes of its object store; None: Ray's default.
        log: whether to show what actors print.
        gpus: that it offers, by their names in CUDA_VISIBLE_DEVICES; none: as many cards as Ray counts.
        pause: is called once the daemons get ready by themselves. It gives up the start by raising CancelledError.

    Raises:
        DistoptError: it does not start.
        CancelledError: from `pause`; no process and no file is left.
    """
    if ray := session.connected():
        yield ray
        return
    options = {
        "num_cpus": cpus,
        "num_gpus": len(gpus) or None,
        "object_store_memory": memory,
        "log_to_driver": log,
        **_short_folder(),
    }
    # JAX warns of forks, because it has threads. Ray starts another program in each at once.
    warnings.filterwarnings("ignore", r"os\.fork\(\) was called", RuntimeWarning)
    free_bytes = system_memory.free()

    def pause_and_measure() -> None:
        nonlocal free_bytes
        pause()  # in which the driver may load its libraries and data
        free_bytes = system_memory.free()

    skips_gpus = list(gpus) != [str(index) for index in range(len(gpus))]  # Ray would take the first ones
    forced = FORCED | ({"CUDA_VISIBLE_DEVICES": ",".join(gpus)} if skips_gpus else {})
    with session.configured({"RAY_AUTH_TOKEN": secrets.token_hex(32), **DEFAULTS}, forced) as ray:
        _start_patiently(ray, options, pause_and_measure)
        _free_at_start.append(free_bytes)
        try:
            yield ray
        finally:
            _free_at_start.clear()
            ray.shutdown()


def running() -> bool:
    """Return whether the cluster that this process is connected to is one that `started` runs."""
    return bool(_free_at_start)


def read_free_memory() -> int:
    """Return the bytes that are free without the cluster, so that all runs of a sweep get equally many actors."""
    return _free_at_start[0] if running() else system_memory.free()


def _start_patiently(ray: Any, options: dict[str, Any], pause: Callable[[], None]) -> None:
    """Start Ray, and try again if it times out; raises DistoptError."""
    folder = Path(options.get("_temp_dir") or f"{_find_usual_folder()}/ray")
    earlier_sessions = _list_own_sessions(folder)
    for attempt in range(1, STARTS + 1):
        daemons = _Daemons(ray._private.services, pause)
        try:
            _start(ray, options, daemons)
            return
        except CancelledError, KeyboardInterrupt:
            daemons.kill()
            ray.shutdown()
            _remove_sessions(folder, _list_own_sessions(folder) - earlier_sessions)
            raise
        except Exception as error:  # a node that does not come up in time raises a plain Exception
            daemons.kill()
            ray.shutdown()
            words = (str(error).strip() or type(error).__name__).splitlines()[0]
            if attempt == STARTS or not re.search("timed? ?out", f"{type(error).__name__} {words}", re.IGNORECASE):
                raise DistoptError(f"launcher: Ray does not start ({words}); launcher=sim needs no Ray") from None
        say(f"Ray starts slowly, as on a busy machine; attempt {attempt + 1} of {STARTS}", file=sys.stderr)


def _list_own_sessions(folder: Path) -> set[Path]:
    """Return the folders with logs and sockets that Ray has made for a process with this id."""
    return set(folder.glob(f"session_*_{os.getpid()}"))


def _remove_sessions(folder: Path, sessions: set[Path]) -> None:
    """Remove some sessions from Ray's folder, with its link to the latest one, and the folder if nothing is left."""
    for each in sessions:
        shutil.rmtree(each, ignore_errors=True)
    with suppress(OSError):  # others use the folder too
        if not (latest := folder / "session_latest").exists():
            latest.unlink(missing_ok=True)
        folder.rmdir()


def _start(ray: Any, options: dict[str, Any], daemons: "_Daemons") -> None:
    """Start Ray without its API server and its detection of TPUs: both query cloud metadata services.

    Without the dashboard the API server only collects usage statistics, and it queries before it reads their switch.
    The autoscaler has nothing to scale and the log monitor only serves `log_to_driver`; each takes a second to start.
    """
    services, node = ray._private.services, ray._private.node.Node
    with (
        patch.object(node, "start_monitor"),
        nullcontext() if options["log_to_driver"] else patch.object(node, "start_log_monitor"),
        patch("ray._private.node.Node.start_api_server"),
        patch("ray._private.ray_constants.ENABLE_RAY_CLUSTER", False),
        patch.object(services, "start_ray_process", daemons.start),
        patch("os.setpgrp"),  # see `_Daemons`
    ):
        session.init(ray, address="local", include_dashboard=False, resources={"TPU": 0}, **options)


class _Daemons:
    """Starts Ray's daemons with the stop signals blocked; its workers inherit the mask.

    `timeout`, a closed terminal and Slurm signal every process of a job, and the driver still needs the actors to save
    the model. The daemons die with the driver in any case. On macOS a *reaper* ensures that by killing its process
    group. Ray would make the driver lead that group, which takes it out of the reach of Ctrl-C under `make`; here the
    reaper leads it.
    """

    def __init__(self, services: Any, pause: Callable[[], None]) -> None:
        self._services = services
        self._pause = pause
        self._spawn: Callable[..., Any] = services.start_ray_process
        self._processes: list[subprocess.Popen[bytes]] = []
        self._group: int | None = None  # the reaper's

    def start(self, command: list[str], process_type: str, **options: Any) -> Any:
        """Do as Ray's `start_ray_process`."""
        is_reaper = process_type == "reaper"  # which depends on its own SIGTERM
        open_in_group = partial(self._services.ConsolePopen, process_group=0 if is_reaper else self._group)
        with blocked(() if is_reaper else STOP_SIGNALS), patch.object(self._services, "ConsolePopen", open_in_group):
            daemon = self._spawn(command, process_type, **options)
        self._processes.append(daemon.process)
        if is_reaper:
            self._group = daemon.process.pid
        else:
            daemon.process.terminate = partial(_kill_tree, daemon.process.pid)  # `ray.shutdown` would wait in vain
        if process_type == "raylet":  # the last one, for which Ray waits a second
            self._pause()
        return daemon

    def kill(self) -> None:
        """End the daemons of a start that has failed, which Ray has forgotten."""
        for process in self._processes:
            if process.poll() is None:
                _kill_tree(process.pid)
            process.wait()


def _kill_tree(pid: int) -> None:
    with suppress(psutil.NoSuchProcess):
        root = psutil.Process(pid)
        root.suspend()  # so that it starts no further child
        for process in (root, *root.children(recursive=True)):
            with suppress(psutil.NoSuchProcess):
                process.kill()


def _find_usual_folder() -> str:
    return os.environ.get("RAY_TMPDIR") or tempfile.gettempdir()


def _short_folder() -> dict[str, str]:
    """Return where Ray shall put its files, if the names of its sockets would be too long where it puts them itself.

    Raises:
        DistoptError: there is no folder with a short name.
    """
    usual = _find_usual_folder()
    if len(os.fsencode(f"{usual}{SOCKET}")) <= LONGEST_SOCKET:
        return {}
    short = next((folder for folder in ("/tmp", "/var/tmp") if os.access(folder, os.W_OK | os.X_OK)), None)
    if short is None:
        raise DistoptError(
            f"TMPDIR={usual}: the names of Ray's sockets there have more than {LONGEST_SOCKET} bytes; set "
            "RAY_TMPDIR to a folder with a short name"
        )
    return {"_temp_dir": f"{short}/ray"}
