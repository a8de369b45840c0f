"""A run whose processes are killed and stopped at moments drawn from a seed, and whose calls get lost."""

import os
import random
import signal
import time
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Any, NamedTuple

import psutil
import pyarrow as pa

from distopt.runs import checkpoints, results
from distopt.system.signals import STOP_SIGNALS
from scripts.chaos import disk, jammed
from scripts.chaos.node import Node
from scripts.tools.network import Network
from scripts.tools.processes import ACCESS, Launched

STOP_S = (0.2, 1.0)  # shortest and longest stop of a process
CALLS = 0.02  # probability of each kind of fault of a call
CUT_S = 3.0
NAME = "run"
JAM = "jam"
SERVERS = ("ServerHost", "RegionHost", "CoordinatorHost", "RegistryHost")
RESTORING = ("server killed", "driver killed", "host killed", "disk filled")  # faults that need a checkpoint
RERUN = ("driver killed", "driver signalled", "disk filled")  # after which the command is repeated
LOSSES = ("worker killed", "worker stuck")  # after which it is too, unless the run is to survive them
FATAL = (
    "worker killed",
    "worker silenced",
    "worker stuck",
    "node removed",
    "driver signalled",
    *RESTORING,
)  # those that a run has to recover from


class Fault(NamedTuple):
    """A fault in the processes of a run."""

    kind: str  # one of `FATAL`, worker stopped, or link cut
    after: float  # happens once this share of the run's commits is recorded


def plan(rng: random.Random, kills: int, stops: int) -> list[Fault]:
    """Draw faults and their moments in the first half of a run; later there may be no process left to disturb."""
    kinds = ["worker killed"] * kills + ["worker stopped"] * stops
    rng.shuffle(kinds)
    moments = sorted(rng.uniform(0.05, 0.5) for _ in kinds)
    return [Fault(*fault) for fault in zip(kinds, moments, strict=True)]


def disturbed(
    folder: Path,
    overrides: Sequence[str],
    seed: int,
    faults: Sequence[Fault],
    commits: int,
    node: Node | None = None,
    network: Network | None = None,
    latency: float = 0.0,
    *,
    survives_losses: bool = True,
) -> tuple[Path, list[str]]:
    """Train in `folder` and cause the planned faults.

    Args:
        folder: the command's working directory; must not exist.
        overrides: of `distopt run`.
        seed: decides the faults of calls and the processes that are hit.
        faults: the faults in processes.
        commits: the expected number of commits.
        node: the second node of the cluster that the run joins, if it is to be removed.
        network: the hosts of that cluster, if a link is cut or a host killed; the driver is on the first.
        latency: mean seconds added to each call, so that training outlasts the faults on a machine of any speed.
        survives_losses: whether the run goes on by itself after it has lost a worker.

    Returns:
        the run's folder, and the kinds of the faults that happened before the run ended.
    """
    folder.mkdir(parents=True)
    chaos = f"{{seed:{seed},request:{CALLS},reply:{CALLS},late:{CALLS},twice:{CALLS},latency:{latency:.4f}}}"
    command = ["run", f"name={NAME}", f"launcher.chaos={chaos}", *overrides]
    run = folder / "results" / NAME
    rng = random.Random(seed)
    done: list[str] = []
    where: dict[str, Any] = {"before": network.on(1), **network.environment} if network else {**ACCESS} if node else {}
    where[jammed.VARIABLE] = str(folder / JAM)
    with ExitStack() as stack:
        launched, progress = stack.enter_context(Launched(*command, cwd=folder, **where)), -1
        for fault in faults:
            while launched.process.poll() is None and not _due(run, fault, commits, progress):
                launched.processes()
                time.sleep(0.05)
            if not _hit(launched, rng, fault.kind, folder, node, network):
                continue
            done.append(fault.kind)
            if fault.kind in RERUN or (fault.kind in LOSSES and not survives_losses):
                launched.end()
                launched = stack.enter_context(Launched(*command, cwd=folder, **where))
            if checkpoints.exists(run):  # all actors may restart: the next fault waits until they train again
                time.sleep(1)
                progress = max(recorded(run), progress)
        code = launched.end()
        left = launched.left_over()
    if code or left:
        raise SystemExit(f"{folder}: exit code {code}, processes left: {left}\n{launched.output}")
    return run, done


def _due(run: Path, fault: Fault, commits: int, progress: int) -> bool:
    """Return whether a run has got to a fault's moment, and beyond a number of commits."""
    count = recorded(run)
    restorable = fault.kind not in RESTORING or checkpoints.exists(run)
    return count >= fault.after * commits and count > progress and restorable


def _hit(
    launched: Launched, rng: random.Random, kind: str, folder: Path, node: Node | None, network: Network | None
) -> bool:
    """Cause a fault; return whether there was something to hit."""
    if launched.process.poll() is not None:
        return False
    if kind == "worker stuck":
        (folder / JAM).touch()
        return True
    if kind == "disk filled":
        _fill_disk(launched, folder)
        return True
    if kind == "node removed":
        assert node is not None
        return node.remove() > 0
    if kind == "link cut":
        assert network is not None
        network.cut(host := rng.choice((2, 3)))
        time.sleep(CUT_S)
        network.heal(host)
        return True
    if kind == "host killed":
        assert network is not None
        network.replace(rng.choice((2, 3)))
        return True
    if kind == "driver signalled":
        os.killpg(launched.process.pid, rng.choice(STOP_SIGNALS))
        return True
    if kind == "driver killed":
        os.killpg(launched.process.pid, signal.SIGKILL)
        return True
    try:
        hosts = SERVERS if kind == "server killed" else ("WorkerHost",)
        victim = rng.choice([process for host in hosts for process in launched.actors(host)])
        if kind in ("worker killed", "server killed"):
            victim.kill()
            return True
        victim.send_signal(signal.SIGSTOP)
        if kind == "worker silenced":
            return True
        time.sleep(rng.uniform(*STOP_S))
        victim.send_signal(signal.SIGCONT)
    except IndexError, psutil.Error:
        return False
    return True


def _fill_disk(launched: Launched, folder: Path) -> None:
    """Keep the disk full until the run has ended, which must skip a checkpoint and save its last center."""
    with disk.filled(folder):
        launched.end()
    run = results.load(folder / "results" / NAME)
    has_failed = run.status == "failed" and "No space left" in run.info["reason"]
    has_warned = any("checkpoint is skipped" in warning for warning in run.info["warnings"])
    if not (has_failed and has_warned and (run.folder / "model.npz").is_file()):
        raise SystemExit(f"{run.folder}: on a full disk it has not warned, stopped and saved its model: {run.info}")


def recorded(run: Path) -> int:
    """Return the number of recorded commits of a run under way."""
    rows = 0
    try:
        with (run / "commits.arrow").open("rb") as file:
            for batch in pa.ipc.open_stream(file):
                rows += batch.num_rows
    except OSError, pa.ArrowException:
        pass
    return rows
