"""The local cluster of a command's only run: it starts while the driver imports and checks, and ends while it draws.

Ray's daemons die with the thread that has started them, so one thread holds the cluster from start to end. While the
daemons get ready, that thread stands still in the middle of `ray.init`. From there a refused run ends them at once, and
never do both threads import, or change the environment, at the same time.
"""

import gc
import sys
import threading
from collections.abc import Iterator
from concurrent.futures import CancelledError, Future
from contextlib import contextmanager
from types import ModuleType
from typing import Any

from omegaconf import DictConfig, OmegaConf
from omegaconf.errors import OmegaConfBaseException

from distopt import plugins
from distopt.launchers.ray.hosts import local_cluster, session
from distopt.launchers.ray.needs import LEAST_BYTES, Needs
from distopt.runs.provenance import cores
from distopt.system import gpus


class EarlyCluster:
    """A local cluster in a thread of its own. Its methods are for the main thread."""

    def __init__(self, needs: Needs) -> None:
        self.needs = needs
        self._has_paused = threading.Event()  # or has failed before that
        self._may_continue = threading.Event()
        self._may_end = threading.Event()
        self._ray: Future[ModuleType] = Future()
        self._thread = threading.Thread(target=self._hold, name="cluster", daemon=True)

    def begin(self) -> None:
        """Start the daemons, and return while they get ready."""
        self._thread.start()
        self._has_paused.wait()

    def take(self) -> ModuleType:
        """Complete the start, and return the module `ray`; raises DistoptError."""
        with session.keeping_sigterm_handler():
            self._may_continue.set()
            return self._ray.result()

    def begin_end(self) -> None:
        """Let the cluster end in the background, or give up its start."""
        self._may_end.set()
        self._may_continue.set()

    def end(self) -> None:
        """End the cluster, and wait for that."""
        self.begin_end()
        if self._thread.is_alive():
            self._thread.join()

    def _hold(self) -> None:
        needs = self.needs
        try:
            with local_cluster.started(cores(), needs.store, needs.log, needs.gpus, pause=self._pause) as ray:
                self._ray.set_result(ray)
                self._may_end.wait()
        except Exception as error:
            if self._ray.done():
                raise
            self._ray.set_exception(error)
        finally:
            self._has_paused.set()

    def _pause(self) -> None:
        self._has_paused.set()
        self._may_continue.wait()
        if self._may_end.is_set():
            raise CancelledError


_clusters: list[EarlyCluster] = []  # at most one


@contextmanager
def started_for(config: DictConfig) -> Iterator[None]:
    """Start the local cluster that a configuration will most likely need, if any; it ends with the block."""
    needs = foresee_needs(config)
    has_imported_runner = "distopt.runner.run" in sys.modules  # as a program has that calls the command
    if needs is None or has_imported_runner or session.connected():
        yield
        return
    cluster = EarlyCluster(needs)
    _clusters.append(cluster)
    try:
        cluster.begin()
        yield
    finally:
        _clusters.clear()
        cluster.end()


def foresee_needs(config: DictConfig) -> Needs | None:
    """Return the needs of a run with few data, from settings that are not checked yet; None: it starts no cluster now.

    The user's code may set variables that actors must inherit, or start Ray itself. So it has to run first.
    """
    try:
        launcher: Any = OmegaConf.to_container(config.launcher, resolve=True)
    except OmegaConfBaseException, RecursionError, ValueError:  # the checks say what is wrong
        return None
    if launcher.get("name") != "ray" or launcher.get("address") is not None:
        return None
    unresolved: Any = OmegaConf.to_container(config)
    if plugins.named(unresolved) or launcher.get("object_store_bytes") is not None:
        return None
    visible = gpus.list_visible() if launcher.get("gpus_per_actor") != 0 else []
    return Needs(None, launcher.get("log_to_driver") is True, LEAST_BYTES, tuple(gpu.name for gpu in visible))


def take(needs: Needs) -> ModuleType | None:
    """Return the module `ray` if an early cluster meets a run's needs; one that does not is ended.

    Raises:
        DistoptError: it does not start.
    """
    if not _clusters:
        return None
    if _clusters[0].needs.covers(needs):
        return _clusters[0].take()
    _clusters.pop().end()
    return None


def begin_end() -> None:
    """Let an early cluster end in the background, once its run is over."""
    for cluster in _clusters:
        gc.freeze()  # Ray ends a process that collects one of its references while it shuts down
        cluster.begin_end()
