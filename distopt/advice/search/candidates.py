"""Settings with their updates to the target, re-timed for a network; and those worth a run on the user's cluster."""

from collections.abc import Sequence
from contextlib import suppress
from typing import NamedTuple

import numpy as np

from distopt.advice.search import extras
from distopt.advice.search.question import Question
from distopt.advice.search.timing import COMMITS, Accuracy, Build, Exchanges, Network, Timing, pick_fastest
from distopt.config.spaces import Inclusion
from distopt.errors import ConfigError
from distopt.schema.overrides import Overrides
from distopt.search.tuning.contenders import Contender
from distopt.search.tuning.refine import RATE
from distopt.search.tuning.special import adopt_setting, reduced
from distopt.search.tuning.starts import WINDOW

GAIN = 1.1  # the predicted speed-up from which compression or overlap is worth a run
CLOSE = 1.5  # ratio of re-timed times within which the second-best window is run too


class Candidate(NamedTuple):
    """A setting of a method, whatever the network."""

    method: Contender
    setting: Overrides
    updates: float  # to the target
    exchanges: Exchanges

    @classmethod
    def of(cls, method: Contender, setting: Overrides, updates: float, build: Build) -> "Candidate":
        """Return a candidate; raises ConfigError if the cluster cannot run it."""
        return cls(method, setting, updates, Exchanges.of(method, setting, build))

    @property
    def accuracy(self) -> Accuracy:
        """How far re-timing can be trusted."""
        return self.exchanges.timings[0].accuracy

    @property
    def window(self) -> int:
        """Its local steps between two exchanges."""
        return self.exchanges.timings[0].load.window

    def retimed(self, seeds: Sequence[int], network: Network | None = None, commits: int = COMMITS) -> "Retimed":
        """Return its time with the fastest way to exchange, as the median over seeds; None: the user's network."""
        found = [
            Retimed(float(np.median([each.seconds(self.updates, seed, commits) for seed in seeds])), self, each)
            for each in self.exchanges.on(network)
        ]
        return pick_fastest(found, lambda each: each.seconds)


class Retimed(NamedTuple):
    """A candidate on one network."""

    seconds: float
    candidate: Candidate
    timing: Timing

    @property
    def setting(self) -> Overrides:
        """Its overrides, with the collective."""
        return self.candidate.setting.merge(self.candidate.exchanges.spell_exchange(self.timing))


def shortlist(question: Question, own: Sequence[Candidate], seeds: Sequence[int], build: Build) -> list[Retimed]:
    """Return the settings of one method that may be its fastest on the user's cluster, the most promising first.

    They are its best window, a close second, the window between these, and the best with compression and overlap. The
    times of the latter assume that these cost no updates, which only a run can show.
    """
    best, *others = sorted((each.retimed(seeds) for each in own), key=lambda each: each.seconds)
    found = [best, *(each for each in others[:1] if each.seconds <= CLOSE * best.seconds)]
    variants = [each for parent in (best, *others[:1]) for each in _with_extras(question, parent, seeds, build)]
    found += sorted((each for each in variants if GAIN * each.seconds <= best.seconds), key=lambda each: each.seconds)[
        :3
    ]
    if others and WINDOW not in best.candidate.method.given:
        with suppress(ConfigError):
            found.append(_between(best.candidate, others[0].candidate, build).retimed(seeds))
    return sorted(found, key=lambda each: each.seconds)


def with_special_case(
    listed: list[Retimed], relation: Inclusion, simpler: Candidate, seeds: Sequence[int], build: Build
) -> list[Retimed]:
    """Return a shortlist that also has the setting of a simpler method, with that one's compression and overlap."""
    method = listed[0].candidate.method
    point = adopt_setting(listed[0].setting.select("optimizer"), simpler.setting).merge(
        simpler.setting.without("optimizer")
    )
    try:
        setting = reduced(method, point, relation)
        added = Candidate.of(method, setting, simpler.updates, build).retimed(seeds)
    except ConfigError:
        return listed
    if added.setting in (each.setting for each in listed):
        return listed
    return sorted([*listed, added], key=lambda each: each.seconds)


def _between(one: Candidate, other: Candidate, build: Build) -> Candidate:
    """Return the first candidate with the geometric mean of both windows, and of rates of the same inner optimizer."""
    point, theirs = dict(one.setting), other.setting
    point[WINDOW] = str(round((one.window * other.window) ** 0.5))
    if RATE in point and RATE not in one.method.given and point.get("local") == theirs.get("local"):
        point[RATE] = f"{(float(point[RATE]) * float(theirs[RATE])) ** 0.5:.3g}"
    return Candidate.of(one.method, Overrides(point).sort(), (one.updates * other.updates) ** 0.5, build)


def _with_extras(question: Question, parent: Retimed, seeds: Sequence[int], build: Build) -> list[Retimed]:
    """Return a setting with its best compression, and its best form with overlap, where each pays."""
    method, window = parent.candidate.method, parent.candidate.window
    experiment = parent.candidate.exchanges.timings[0].experiment

    def paying(base: Retimed, setting: Overrides) -> list[Retimed]:
        try:
            candidate = Candidate.of(method, base.candidate.setting.merge(setting), base.candidate.updates, build)
        except ConfigError:
            return []
        if "compression" in candidate.setting.subtract(parent.candidate.setting):
            candidate = candidate._replace(exchanges=candidate.exchanges.select_smaller(parent.candidate.exchanges))
        if not candidate.exchanges.timings:
            return []
        changed = candidate.retimed(seeds)
        return [changed] if GAIN * changed.seconds <= base.seconds else []

    def hiding(base: Retimed) -> list[Retimed]:
        steps = base.timing.steady(window)["exchange_s"] / base.timing.model.step.seconds
        return paying(base, setting) if (setting := extras.overlap(question, experiment, window, steps)) else []

    if parent.timing.steady(window)["utilisation"] * GAIN >= 1:
        return []
    compressed = [each for setting in extras.compressions(question, experiment) for each in paying(parent, setting)]
    overlapped = [each for base in (parent, *compressed) for each in hiding(base)]
    return [min(own, key=lambda each: each.seconds) for own in (compressed, overlapped) if own]
