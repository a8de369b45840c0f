"""A Ray cluster as the place of simulated runs: its checks, its room, and the start of actors."""

import sys
import threading
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from typing import Any

from rich.console import Console

from distopt import models, plugins
from distopt.errors import ConfigError, DistoptError
from distopt.launchers.interface import is_virtual
from distopt.launchers.ray.hosts import nodes
from distopt.launchers.ray.hosts.host import ServiceFactory, TrialHost
from distopt.launchers.ray.hosts.layout import gpu_places, nvidia_gpus, without_gpus
from distopt.launchers.ray.remote import Stored
from distopt.launchers.ray.transport.link import Link
from distopt.launchers.ray.trials.protocol import NodeApi
from distopt.launchers.ray.trials.remote import Actor
from distopt.runner.executor.inputs import DriverData, Orders
from distopt.runner.executor.scheduler import Lost
from distopt.runner.placement import count_devices, find_framework
from distopt.runner.preparation import ensure_validated
from distopt.runner.resources import Resources
from distopt.schema.spelling import spell_remedy
from distopt.system.files.untrusted import reason
from distopt.system.gpus import JAX, Framework, build_environment

KEY = "address"
POLL_S = 0.2
FRESH_S = 2.0  # for which the list of nodes is reused
PATIENCE_S = 30.0  # before the user is told that the cluster is busy
TIMEOUT_S = 120.0  # for an answer of the nodes, and for a node to join when none is left
STARTS = 3  # failed ones for each slot, with no success between them, that end the command


@contextmanager
def connected(
    resources: Resources, configs: Sequence[Mapping[str, Any]], console: Console, data: DriverData
) -> Iterator["Cluster"]:
    """Join a cluster for the duration of a block; raises DistoptError if it cannot make runs like `configs`."""
    address = str(resources.address)
    valid = []
    for config in configs:
        with suppress(ConfigError):  # such a run fails by itself
            valid.append(ensure_validated(config))
    if not all(map(is_virtual, valid)):
        way = f"add launcher=sim, or give real workers {spell_remedy('launcher.address', address)}"
        raise ConfigError(f"{KEY}={address}: is for simulated runs; {way}")
    for name, each in (pair for config in valid for pair in plugins.bundles(config).items()):
        if each.problem:
            what = f"{plugins.short(name)} cannot be sent to other nodes ({each.problem})"
            raise ConfigError(f"{KEY}={address}: {what}; move it into a file")
    nodes.call(address, KEY)
    with nodes.joined(address, key=KEY) as ray:
        framework = find_framework(valid) if nvidia_gpus(ray.nodes()) else JAX
        yield Cluster(ray, resources, count_devices(valid), console, data, list_converters(valid), framework)


def list_converters(configs: Sequence[Mapping[str, Any]]) -> tuple[str, ...]:
    """Return the packages with which each node converts the models of some runs, once the driver has read them."""
    names = {config["model"]["name"] for config in configs}
    if "hf" in names:
        return "torch", "transformers", "peft", "tokenizers"
    return ("torch",) if "torch" in sys.modules and any(map(models.is_foreign, names)) else ()


class Cluster:
    """A `Backend` with an actor for each slot. Unlike a Ray task, an actor keeps its GPU and its compiled programs."""

    retries = 2  # most losses are those of nodes, for which no task is to blame

    def __init__(
        self,
        ray: Any,
        resources: Resources,
        devices: int,
        console: Console,
        data: DriverData,
        packages: tuple[str, ...] = (),
        framework: Framework | None = JAX,
    ) -> None:
        """Check the nodes for runs with some devices and packages, and say what will be used; raises DistoptError."""
        self._ray, self._resources, self._devices, self._console = ray, resources, devices, console
        self._orders, self._turn = Orders(ray, data), data.turn
        self._packages, self._framework = packages, framework
        self._cpus, self._gpus = resources.cpus_per_trial or 1, self._gpus_per_trial()
        self._listed, self._room = 0.0, dict[str, int]()
        self._failures, self._quiet = 0, False
        self._host = ray.remote(TrialHost)
        each = f"{self._cpus} CPU" + (f" + {self._gpus:g} GPU" if self._gpus else "")
        if not (room := self._nodes()):
            way = "lower cpus_per_trial or gpus_per_trial, or add a node; see `ray status`"
            raise ConfigError(f"{KEY}={resources.address}: no node has the {each} of a trial; {way}")
        nodes.require_same_versions(ray, room, self._answers, KEY, self._packages)
        self._sending = {node: threading.Lock() for node in room}  # of the nodes that are checked
        limit = f" (processes={resources.processes})" * (self.slots() < sum(room.values()))
        where = f"{len(room)} node{'s' * (len(room) > 1)}"
        self._say(f"Ray cluster: {where}, up to {self.slots()} at a time{limit}, each with {each}")

    def _gpus_per_trial(self) -> float:
        asked, gpus = self._resources.gpus_per_trial, nvidia_gpus(self._ray.nodes())
        if asked == 0 or not gpus:
            return asked or 0
        if without := without_gpus(nodes.lacking_cuda(self._ray, self._answers, self._framework, KEY), self._framework):
            if asked:
                raise ConfigError(f"gpus_per_trial={asked}: {without}")
            self._say(f"warning: training on CPUs, although Ray has {gpus:g} GPUs: {without}", "yellow")
            return 0
        if asked and max(asked, 1) < self._devices:
            raise ConfigError(f"gpus_per_trial={asked}: a run needs {self._devices} devices; leave it out")
        return asked or self._devices

    def _answers(self, references: list[Any], what: str) -> Any:
        try:
            return self._ray.get(references, timeout=TIMEOUT_S)
        except self._ray.exceptions.RayError as error:
            told = f"waited in vain for {what} ({reason(error)}); see `ray status`"
            raise DistoptError(f"{KEY}={self._resources.address}: {told}") from None

    def _nodes(self) -> dict[str, int]:
        """Return the slots of every living node that has some."""
        if time.monotonic() - self._listed > FRESH_S:
            room = {node["NodeID"]: self._slots_of(node["Resources"]) for node in self._ray.nodes() if node["Alive"]}
            self._listed, self._room = time.monotonic(), {node: slots for node, slots in room.items() if slots}
        return self._room

    def _slots_of(self, has: Mapping[str, float]) -> int:
        slots = int(has.get("CPU", 0) // self._cpus)
        return min(slots, gpu_places(has.get("GPU", 0), self._gpus)) if self._gpus else slots

    def slots(self) -> int:
        """Return how many actors the living nodes have room for, within `processes`."""
        room = max(1, sum(self._nodes().values()))
        return min(room, self._resources.processes or room)

    def start(self, index: int, wanted: Callable[[], bool]) -> Actor | None:
        """Return an actor once Ray has placed it.

        Raises:
            Lost: it died.
            DistoptError: so did many before it, no node is left, or a new node has other versions.
        """
        from distopt.launchers.ray.trials.node import Node  # which imports Ray

        del index
        ray, variables = self._ray, build_environment(self._cpus, self._gpus, self._devices, self._framework)
        options = {"num_cpus": self._cpus, "num_gpus": self._gpus, "scheduling_strategy": "SPREAD"}
        handle = NodeApi(Link(self._host.options(**options).remote(variables, ServiceFactory(Stored(Node)))))
        try:
            answer = handle.where.submit()
            if not self._placed(answer.reference, wanted):
                handle.kill()
                return None
            node, host = answer.get()
        except ray.exceptions.RayError as error:
            self._failures += 1
            if self._failures < STARTS * self.slots():
                raise Lost from None
            why = str(error).strip().splitlines()[-1]
            raise DistoptError(
                f"{KEY}={self._resources.address}: actors do not start ({why}); see Ray's logs"
            ) from None
        self._failures, self._quiet = 0, True
        if node not in self._sending:
            with self._turn:
                nodes.require_same_versions(ray, [node], self._answers, KEY, self._packages)
        return Actor(ray, handle, host, self._orders, self._turn, self._sending.setdefault(node, threading.Lock()))

    def _placed(self, answer: Any, wanted: Callable[[], bool]) -> bool:
        """Wait for a new actor's first answer while it is wanted; return whether that has come."""
        began = had_room = time.monotonic()
        while wanted():
            if self._ray.wait([answer], timeout=POLL_S)[0]:
                return True
            now = time.monotonic()
            had_room = now if self._nodes() else had_room
            if now - had_room > TIMEOUT_S:
                told = "no node is left for trials; add one, and repeat the command to resume"
                raise DistoptError(f"{KEY}={self._resources.address}: {told}")
            if now - began > PATIENCE_S and not self._quiet:
                self._quiet = True
                self._say("waiting for free resources on the cluster; see `ray status`")
        return False

    def _say(self, words: str, style: str | None = None) -> None:
        self._console.print(words, style=style, markup=False, soft_wrap=True, highlight=False)
