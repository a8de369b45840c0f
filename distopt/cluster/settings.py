"""The `cluster` group of the configuration as a value: what takes how long in virtual time."""

from collections.abc import Mapping
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from distopt.cluster.collectives import Collective
from distopt.cluster.laws import Law
from distopt.cluster.links import Link, WorkerLinks
from distopt.datasets.absences import Absences, read_absences
from distopt.datasets.numeric_tables import NumericTable, read_table
from distopt.errors import ConfigError
from distopt.schema import SETTINGS, checks
from distopt.schema.cluster import FASTER, HERE, LEAST_STEP_S
from distopt.settings import flat, problem
from distopt.system.files import formats

RULES = checks("cluster")
#: the values of the settings that a file may leave out
OPTIONAL = {key: neutral for key in RULES if (neutral := SETTINGS[f"cluster.{key}"].neutral) is not ...}
Trace = dict[int, NDArray[np.float64]]


class Cluster(NamedTuple):
    """Durations of everything a run does, in seconds of virtual time.

    step: a local step. spread: coefficient of variation, across workers, of their mean step times (lognormal).
    trace: recorded step times by worker, for the law `trace`. A window straggles with probability straggler_chance,
    and always on the straggler_workers; it then takes straggler_factor times as long. up, down: links; with shared
    all messages under way share the server's port, one each way, else every worker has a line of its own. server: work
    on one commit, first come first served. servers: how many there are, each with an equal part of the parameters, a
    port and a processor. collective: how workers add up their commits among themselves; the server,
    its port and its work then take no time. local: links inside a region that has a server of its own, where up and
    down lead to the one above; None: as these. Workers fail after an exponential time of computing with mean failure_s
    and come back downtime_s later. start_s: fixed time before the first local step. queued_pull: the pull after a
    commit is a second message; see `served.queues_pulls`. links: of single workers, in place of up and down.
    colocated: each worker holds a shard of the server; see `place_servers`. typical_speeds: the workers' mean step
    times are quantiles of their distribution, and the seed decides only who gets which. straggles_per_step: the
    chance is that of each step, and not of each window. gradients: that a step takes, each in an equal part of it.
    absences: of a trace, besides those failures. continues: updates go on without a failed worker, from detection_s
    after its failure.
    """

    step: Law
    server: Law = Law(0.0)
    up: Link = Link()
    down: Link = Link()
    shared: bool = False
    servers: int = 1
    collective: Collective | None = None
    local: Link | None = None
    spread: float = 0.0
    trace: Trace | None = None
    straggler_chance: float = 0.0
    straggler_factor: float = 1.0
    straggler_workers: tuple[int, ...] = ()
    failure_s: float = float("inf")
    downtime_s: float = 0.0
    start_s: float = 0.0
    name: str = "custom"
    queued_pull: bool = False
    links: WorkerLinks = WorkerLinks()
    colocated: bool = False
    typical_speeds: bool = False
    straggles_per_step: bool = False
    gradients: int = 1
    absences: Absences | None = None
    continues: bool = False
    detection_s: float = 0.0

    @property
    def has_equal_workers(self) -> bool:
        """Whether all workers are equally fast on average, have equal links, and neither straggle nor fail."""
        straggles = self.straggler_factor != 1 and (self.straggler_chance or self.straggler_workers)
        return not (self.spread or straggles or self.trace or self.can_fail or any(self.links))

    @classmethod
    def from_settings(cls, settings: Mapping[str, Any]) -> "Cluster":
        """Build a cluster from the `cluster` group of a configuration; raises `ConfigError` with all problems."""
        if problems := check_settings(settings):
            raise ConfigError(problems)
        step, server, network = settings["step"], settings["server"], settings["network"]
        up, down = (Link(network[way]["latency_s"], _or_inf(network[way]["bytes_per_s"])) for way in ("up", "down"))
        trace = read_trace(step["trace"]) if step["law"] == "trace" else None
        given = OPTIONAL | flat(settings)
        links = WorkerLinks(*(tuple(given[f"network.workers.{key}"] or ()) for key in Link._fields))
        return cls(
            step=_trace_law(trace) if trace else _read_law(step),
            server=_read_law(server),
            up=up,
            down=down,
            shared=network["shared"],
            servers=given["server.count"],
            collective=_collective(network, links.slowest(up), links.slowest(down)),
            local=_local(network, up, down) if {*network["local"].values()} != {None} else None,
            spread=step["spread"],
            trace=trace,
            straggler_chance=settings["stragglers"]["chance"],
            straggler_factor=settings["stragglers"]["factor"],
            straggler_workers=tuple(settings["stragglers"]["workers"]),
            failure_s=_or_inf(settings["failures"]["mean_time_s"]),
            downtime_s=settings["failures"]["downtime_s"],
            start_s=settings["start_s"],
            name=settings["name"],
            queued_pull=given["server.pull"] == "queued",
            links=links,
            colocated=bool(given["server.colocated"]) and network["collective"] in (FASTER, "server"),
            straggles_per_step=given["stragglers.per"] == "step",
            absences=read_absences(given["failures.trace"]) if given["failures.trace"] else None,
            detection_s=given["failures.detection_s"],
        )

    @property
    def can_fail(self) -> bool:
        """Whether workers may fail or be absent."""
        return self.absences is not None or self.failure_s < float("inf")

    @property
    def plain_step_s(self) -> float:
        """The time of a step with one gradient. It is the workload's, and so the unit in which methods are compared."""
        return self.step.seconds / self.gradients

    @property
    def mean_step_s(self) -> float:
        """The mean of `plain_step_s` for a worker of average speed, with chance stragglers and downtime."""
        straggling = 1 + self.straggler_chance * (self.straggler_factor - 1)
        return self.plain_step_s * straggling * (1 + self.downtime_s / self.failure_s)

    def place_servers(self, workers: int) -> "Cluster":
        """Return the cluster with the servers and links that a colocated server has; any other cluster as it is.

        Each of n workers holds a shard, so an n-th of its messages stays at home. Every message crosses every worker's
        link, and goes at the pace of the slowest, as an all-reduce does.
        """
        if not self.colocated:
            return self
        slowest = self.links.slowest(slower(self.up, self.down))
        link = Link(slowest.latency_s, slowest.bytes_per_s * workers / (workers - 1)) if workers > 1 else Link()
        return self._replace(up=link, down=link, links=WorkerLinks(), shared=True, servers=workers)

    def isolate_worker(self) -> "Cluster":
        """Return the cluster of the one-worker baseline: a worker of average speed, without network or server."""
        free = self._replace(up=Link(), down=Link(), links=WorkerLinks(), server=Law(0.0))
        return free._replace(spread=0.0, straggler_workers=())

    def scaled(self, factor: float) -> "Cluster":
        """Return the cluster on which every message takes as long as one with `factor` times its bytes."""

        def slowed(link: Link) -> Link:
            return link._replace(bytes_per_s=link.bytes_per_s / factor)

        among = self.collective
        return self._replace(
            up=slowed(self.up),
            down=slowed(self.down),
            local=self.local and slowed(self.local),
            collective=among and among._replace(wide=slowed(among.wide), local=slowed(among.local)),
            links=self.links._replace(bytes_per_s=tuple(each / factor for each in self.links.bytes_per_s)),
        )

    def __str__(self) -> str:
        return f"{self.name}: step times {self.step}"


def read_trace(path: str) -> Trace:
    """Read recorded step times, a table with the columns `worker` and `step_s` and one row per local step in order.

    Raises `ConfigError` if the file is missing, has other columns, or times that are not positive.
    """
    return read_table("cluster.step.trace", path, (("worker", "step_s"),), _parse_step_times)


def _parse_step_times(table: NumericTable) -> Trace:
    workers = table.read_workers()
    seconds = table.read_column("step_s")
    if not len(workers):
        raise ConfigError(f"cluster.step.trace={table.path}: needs at least one row")
    table.require("step_s", (seconds > 0) & np.isfinite(seconds), "must be a positive number of seconds")
    order = np.argsort(workers, kind="stable")
    distinct, firsts = np.unique(workers[order], return_index=True)
    return dict(zip(distinct.tolist(), np.split(seconds[order], firsts[1:]), strict=True))


def _read_law(settings: Mapping[str, Any]) -> Law:
    law = "deterministic" if _lacks_variation(settings) else settings["law"]
    return Law(LEAST_STEP_S if settings["seconds"] is None else settings["seconds"], law, settings["cv"])


def _lacks_variation(settings: Mapping[str, Any]) -> bool:
    return settings["law"] in ("gamma", "lognormal", "pareto") and settings["cv"] == 0


def _trace_law(trace: Trace) -> Law:
    times = np.concatenate(list(trace.values()))
    return Law(float(times.mean()), "trace", float(times.std() / times.mean()))


def _collective(network: Mapping[str, Any], up: Link, down: Link) -> Collective | None:
    """Return how workers add up their commits."""
    if network["collective"] in (FASTER, "server"):
        return None
    local = _local(network, up, down)
    return Collective(network["collective"], slower(up, down), local, network["group_size"] or 1)


def _local(network: Mapping[str, Any], up: Link, down: Link) -> Link:
    """Return the links inside a group or region, which are as the others where nothing else is set."""
    own = {key: value for key, value in network["local"].items() if value is not None}
    return slower(up, down)._replace(**own)


def slower(up: Link, down: Link) -> Link:
    """Return the link between two workers, which takes the slower of both directions."""
    return Link(max(up.latency_s, down.latency_s), min(up.bytes_per_s, down.bytes_per_s))


def _or_inf(value: float | None) -> float:
    return float("inf") if value is None else value


def check_settings(settings: Mapping[str, Any]) -> list[str]:
    """Return everything that is wrong with the `cluster` group of a configuration; empty if nothing is."""
    given = OPTIONAL | flat(settings)
    formats.require_known("cluster", given.pop("format", None), f"cluster={given.get('name')}")
    missing = ", ".join(f"cluster.{key}" for key in RULES if key not in given)
    problems = [f"{missing} missing; see cluster=homogeneous"] if missing else []
    problems += [
        f"cluster.{key} is not a cluster setting; there are {', '.join(RULES)}" for key in given.keys() - RULES
    ]
    problems += filter(None, (problem(f"cluster.{key}", given[key], RULES[key]) for key in given.keys() & RULES))
    if given.get("server.law") == "deterministic" and given.get("server.cv"):
        problems.append("cluster.server.cv needs a random distribution; set cluster.server.law=gamma")
    if given.get("step.law") == "trace" and given.get("step.trace") is None:
        problems.append("cluster.step.law=trace needs cluster.step.trace=FILE.csv with the columns worker,step_s")
    if given.get("step.law") != "trace" and given.get("step.trace") is not None:
        problems.append("cluster.step.trace needs cluster.step.law=trace")
    if given["step.accelerator"] and given.get("step.law") == "trace":
        problems.append(
            f"cluster.step.accelerator={given['step.accelerator']}: a trace has its own times; set it to null"
        )
    if given["step.mfu"] != OPTIONAL["step.mfu"] and given["step.accelerator"] in (None, HERE):
        problems.append(f"cluster.step.mfu={given['step.mfu']} needs a name, such as cluster.step.accelerator=a100")
    if given.get("network.collective") == "hierarchical" and given.get("network.group_size") is None:
        problems.append("cluster.network.collective=hierarchical needs cluster.network.group_size=M workers of a group")
    return sorted(problems)
