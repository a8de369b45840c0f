"""How long a setting's updates take on a network, by the cluster model alone: the basis of re-timing."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from itertools import islice
from typing import Any, Literal, NamedTuple

import numpy as np

from distopt.advice.search.simulated_only import REQUANTIZE, explain_simulated_only
from distopt.cluster import Cluster, Workload, predict, schedule
from distopt.cluster.unsuited import check
from distopt.config import validate
from distopt.errors import ConfigError
from distopt.launchers.workload import cluster, workload
from distopt.rules import modes
from distopt.rules.modes import COLOCATED
from distopt.schema.cluster import FASTER
from distopt.schema.overrides import NO_OVERRIDES, Overrides
from distopt.search.tuning.contenders import Contender
from distopt.training.checks.collective import can_all_reduce
from distopt.training.checks.properties import require_mode
from distopt.training.plan.experiment import Experiment

COLLECTIVE = "cluster.network.collective"
PATTERNS = ("ring", "halving", "doubling")  # of equally fast ones the first is advised
EQUAL = 1.02  # the ratio of times up to which they count as equally fast
SMALLER = 0.9  # the share of the uncompressed bytes below which compression is offered
LONG = 8  # the window from which an asynchronous method needs about the same updates on every network
COMMITS, ROUNDS = 1500, 4  # that are simulated, of the latter at least; later updates keep their pace
PACE_COMMITS = 4000  # that are simulated for a pace; with 16 workers and stragglers, its standard error is 4 % at most
ENDLESS = 1e9  # updates, over which the first ones do not count
Accuracy = Literal["exact", "approximate", "unknown"]
Build = Callable[[Mapping[str, Any]], Experiment]


def pick_fastest[T](options: Sequence[T], seconds: Callable[[T], float]) -> T:
    """Return the first of the options that are about as fast as the fastest."""
    least = min(map(seconds, options))
    return next(option for option in options if seconds(option) <= EQUAL * least)


class Network(NamedTuple):
    """Links that all workers have, both ways."""

    bytes_per_s: float
    latency_s: float


class Timing(NamedTuple):
    """A setting on the user's cluster, with one way to exchange: through a server, by all-reduce, or by gossip."""

    experiment: Experiment
    load: Workload
    model: Cluster

    @classmethod
    def of(cls, experiment: Experiment) -> "Timing":
        """Return the timing of an experiment; raises ConfigError if its cluster cannot run it."""
        found = cls(experiment, workload(experiment), cluster(experiment))
        if problems := check(found.model, found.load):
            raise ConfigError(problems)
        if absences := found.model.absences:
            first = next(update for update in schedule(found.model, found.load) if update.commits or update.stalled)
            if first.stalled:
                raise ConfigError(f"cluster.failures.trace={absences.path}: no update is made, as {first.stalled}")
        return found

    @property
    def collective(self) -> str:
        """The all-reduce algorithm, or `server`."""
        return modes.collective(self.experiment.config)

    @property
    def accuracy(self) -> Accuracy:
        """How well the updates to a target carry over from another network; `scripts.advice.retiming` measures it."""
        load, synchrony = self.load, self.load.synchrony
        if load.until is not None or load.regions or self.model.can_fail:
            return "unknown"
        if load.peering:
            return "unknown" if load.peering.meetings else "exact"
        if synchrony.barrier(load.workers):
            return "exact"
        plain = (
            synchrony.quorum == synchrony.period == 1
            and synchrony.direct
            and not (synchrony.overlap or synchrony.grace)
        )
        return "approximate" if plain and load.window >= LONG else "unknown"

    @property
    def served(self) -> bool:
        """Whether workers exchange with a parameter server."""
        return not (self.model.collective or self.load.peering or self.load.regions)

    @property
    def bytes_per_exchange(self) -> int:
        """What a worker sends and receives; in an all-reduce, on average."""
        if (among := self.model.collective) is None:
            return self.load.bytes_up + self.load.bytes_down
        return 2 * sum(among.cost(range(self.load.workers), self.load.bytes_up).bytes) // self.load.workers

    def with_links(self, **settings: Any) -> "Timing":
        """Return the timing with other values in the group `cluster.network`."""
        return self._change_cluster("network", settings)

    def _change_cluster(self, section: str, settings: Mapping[str, Any]) -> "Timing":
        values = {f"cluster.{section}.{key}": value for key, value in settings.items()}
        experiment = self.experiment.with_settings(values)
        return self._replace(experiment=experiment, model=cluster(experiment))

    def colocate_server(self) -> "Timing":
        """Return the timing with a shard of the server on each worker, if that is possible and left open.

        A server then has the same hardware as all-reduce and gossip.
        """
        if not self.served or self.experiment.config["cluster"]["server"].get("colocated") is not None:
            return self
        colocated = self._change_cluster("server", {"colocated": True})
        return self if check(colocated.model, self.load) else colocated

    def adapt_to_ray(self, more_settings: Mapping[str, Any]) -> "Timing":
        """Return the timing of what Ray makes of this way to exchange: a ring, or one server behind one link."""
        if self.model.collective:
            return self.with_links(collective="ring", requantize=False)
        if self.model.colocated and explain_simulated_only(self.experiment, more_settings):
            return self._change_cluster("server", {"colocated": False}).with_links(shared=True)
        return self

    def on(self, network: Network) -> "Timing":
        """Return the timing on another network, with the same workers and server."""
        link = network._asdict()
        return self.with_links(up=link, down=link, workers=dict.fromkeys(link))

    def best_pattern(self) -> "Timing":
        """Return the timing with the fastest all-reduce algorithm, if it has one."""
        if (among := self.model.collective) is None:
            return self
        everybody, size = range(self.load.workers), self.load.bytes_up
        best = pick_fastest(PATTERNS, lambda name: among._replace(pattern=name).cost(everybody, size).seconds)
        return self if best == among.pattern else self.with_links(collective=best)

    def seconds(self, updates: float, seed: int, commits: int = COMMITS) -> float:
        """Return the time of an update by its number, with the delays that a seed draws."""
        load = self.load._replace(seed=seed, cohorts=self.load.cohorts and self.load.cohorts._replace(seed=seed))
        most = min(round(updates), self._rounds(commits) * load.workers // self.experiment.budget.quorum)
        made = (update.time_s for update in schedule(self.model, load) if update.commits)
        times = [self.model.start_s, *islice(made, max(1, most))]
        done = len(times) - 1
        settled = min(load.workers // self.experiment.budget.quorum, done - 1)  # first windows wait for no reply
        return float(times[-1] + (updates - done) * (times[-1] - times[settled]) / (done - settled))

    def compute_pace(self) -> float:
        """Return the time of an update in a long run, in steps."""
        endless = self._replace(load=self._extend_budget(PACE_COMMITS * self.load.window))
        return endless.seconds(ENDLESS, 0, PACE_COMMITS) / ENDLESS / self.model.plain_step_s

    def _extend_budget(self, steps: int) -> Workload:
        if self.model.trace or self.experiment.config["clients"]["epochs"]:  # whose steps are given
            return self.load
        return self.load._replace(steps=np.full(self.load.workers, steps))

    def steady(self, window: int, overlap: int = 0) -> dict[str, Any]:
        """Return the prediction of some rounds with a window, and their `utilisation`: the share of time in steps.

        Unequal workers have their typical speeds, and not those of one seed. `speedup` is the steps per second over
        those of one worker.
        """
        rounds = min(self._rounds(COMMITS // 3), 40)
        load = self._extend_budget(4 * rounds * window)
        load = load._replace(window=window, shared_steps=None, synchrony=load.synchrony._replace(overlap=overlap))
        typical = self.model._replace(start_s=0.0, typical_speeds=True)
        found = predict(typical, load, rounds * load.workers // self.experiment.budget.quorum)
        cycle_s, alone_s = found["compute_s"] + found["exchange_s"], found["steps"] * self.model.mean_step_s
        speedup = load.workers * alone_s / (max(found["commits"], 1) * cycle_s)
        return found | {"utilisation": found["compute_s"] / cycle_s, "speedup": speedup}

    def _rounds(self, commits: int) -> int:
        return max(ROUNDS, commits // self.load.workers)


class Exchanges(NamedTuple):
    """The ways in which a setting can exchange."""

    timings: tuple[Timing, ...]
    free: bool  # whether the user has left the all-reduce algorithm open
    given: str  # the cluster's own collective
    undone: Overrides = NO_OVERRIDES  # turns off what Ray lacks, in case the user has asked for it
    is_open: bool = False  # whether a run would take the faster of server and ring by itself

    @classmethod
    def of(cls, method: Contender, setting: Overrides, build: Build) -> "Exchanges":
        """Return them; a collective that the user chose holds where it can. Raises ConfigError if there is none."""
        config: Any = method.config(setting)
        given = modes.collective(config)
        free = given == "server" and COLLECTIVE not in method.overrides
        found, errors = [], []
        for pattern in dict.fromkeys(("ring" if free else given, "server")):
            try:
                experiment = build(validate(method.config(setting, {COLLECTIVE: pattern})))
                if experiment.mode == "allreduce":
                    require_mode(experiment)
                if pattern == "server" or experiment.mode == "allreduce":
                    found.append(Timing.of(experiment).colocate_server())
            except ConfigError as error:
                errors.append(error)
        if not found:
            raise errors[-1]
        return cls(
            tuple(found if free else found[:1]), free, given, is_open=config.cluster.network.collective == FASTER
        )

    def on(self, network: Network | None = None) -> list[Timing]:
        """Return the timings on a network; None: on the user's."""
        found = [each.on(network) if network else each for each in self.timings]
        return [each.best_pattern() if self.free else each for each in found]

    def select_smaller(self, plain: "Exchanges") -> "Exchanges":
        """Return those that send clearly fewer bytes than their like without compression; there may be none.

        Compressed commits are all-gathered instead of all-reduced, which with many workers sends more.
        """
        sizes = {timing.collective: timing.bytes_per_exchange for timing in plain.timings}
        smaller = (each for each in self.timings if each.bytes_per_exchange < SMALLER * sizes.get(each.collective, 0))
        return self._replace(timings=tuple(smaller))

    def adapt_to_ray(self, more_settings: Mapping[str, Any]) -> "Exchanges":
        """Return the nearest ways that Ray has, for the setting with some more; there may be none."""
        adapted = [each.adapt_to_ray(more_settings) for each in self.timings]
        real = tuple(each for each in adapted if not explain_simulated_only(each.experiment, more_settings))
        undone = {COLOCATED: False}
        if any(each.experiment.config["cluster"]["network"]["requantize"] for each in self.timings):
            undone[REQUANTIZE] = False
        return self._replace(timings=real, free=False, undone=Overrides(undone))

    def spell_exchange(self, timing: Timing) -> Overrides:
        """Return the overrides that choose one of them."""
        may_get_ring = self.is_open and not timing.model.colocated and can_all_reduce(timing.experiment)
        is_implied = timing.collective == self.given and not may_get_ring
        chosen = NO_OVERRIDES if is_implied else Overrides({COLLECTIVE: timing.collective})
        chosen = chosen.merge(self.undone if timing.served else self.undone.without(COLOCATED))
        return chosen.merge({COLOCATED: True}) if timing.model.colocated else chosen


def describe_servers(timings: Iterable[Timing]) -> list[str]:
    """Return which hardware the parameter servers of some timings have, in words."""
    return [*dict.fromkeys(_describe_server(timing.model) for timing in timings if timing.served)]


def _describe_server(model: Cluster) -> str:
    if model.colocated:
        return f"A parameter server is sharded over the workers and shares their links; {COLOCATED}=false separates it."
    machines = "is a single extra machine" if model.servers == 1 else f"is sharded over {model.servers} extra machines"
    links = "with a link like a worker's" if model.shared else "with unlimited bandwidth"
    return f"A parameter server {machines}, {links}."
