"""The one order in which a configuration wraps an optimizer. Checkpoints address arrays by it, so it must stay.

| stages, from the inside | in | depend on |
|---|---|---|
| optimizer, federation, quorum, aggregation, diagnostics, attack, fragments, compression | `exchanging` | settings |
| schedule, windows by learning rate, averaging, batch statistics, clients | `Source.rules` | also budgets and model |
"""

import json
from collections.abc import Hashable, Mapping, Sequence
from typing import Any, NamedTuple

import jax
import optax

from distopt import optimizers, plugins
from distopt.optimizers import local
from distopt.optimizers.parts.federated import unweighable
from distopt.rules import DistributedOptimizer, Statistic
from distopt.rules.layout import NO_LAYOUT, Layout
from distopt.settings import ARGUMENTS, changed
from distopt.training.pipeline import debugging, statistics
from distopt.training.pipeline.averaging import with_average
from distopt.training.pipeline.factories import Build, once, rules_of
from distopt.training.pipeline.rates import with_rates
from distopt.training.pipeline.scheduling import Followed, follow
from distopt.training.pipeline.visits import with_clients


def exchanging(
    config: Mapping[str, Any], build: Build = once, layout: Layout = NO_LAYOUT
) -> tuple[optax.GradientTransformation, DistributedOptimizer]:
    """Return the inner optimizer, and the rules with all stages that decide what is exchanged, and when."""
    method = build(local.build, config["local"], False, layout, config["release"])
    return method, build(optimizers.from_config, rules_of(config), method, layout)


def unwrapped(config: Mapping[str, Any], layout: Layout = NO_LAYOUT) -> DistributedOptimizer:
    """Return the rules of the group `optimizer`, without what other groups put around them."""
    own = {key: config[key] for key in ("optimizer", "local", "workers", "release")}
    return exchanging(own | {"compression": {"name": "none"}}, layout=layout)[1]


def can_weigh(config: Mapping[str, Any]) -> bool:
    """Return whether the optimizer of a configuration accepts `clients.weighting=samples`."""
    return unweighable(unwrapped(config)) is None


class Source(NamedTuple):
    """What the rules of a run follow from."""

    config: Mapping[str, Any]
    reach: Mapping[str, float]  # how far each clock of a schedule gets; unused without a schedule
    statistics: tuple[Statistic, ...] = ()  # that commits carry
    layout: Layout = NO_LAYOUT  # of the parameters, if anything reads it

    def rules(self, build: Build = once) -> Followed:
        """Return what workers run, the optimizer's rules, and the schedule where workers follow one."""
        method, rules = exchanging(self.config, build, self.layout)
        method, rules, schedule = follow(self.config, method, rules, self.reach, build, self.layout)
        rules = with_rates(self.config, rules, schedule, self.reach, build)
        rules = with_average(self.config, rules, build)
        rules = statistics.carried(self.config, rules, self.statistics, build)
        return method, with_clients(self.config, rules, method, build), schedule

    def given(self, names: Sequence[str], values: jax.Array) -> "Source":
        """Return the source with other values, which may be traced, in the place of settings."""
        return self._replace(config=changed(self.config, {name: values[i] for i, name in enumerate(names)}))

    def key(self, names: Sequence[str]) -> Hashable:
        """Return everything that rules follow from but these settings."""
        config = changed(self.config, dict.fromkeys(names))
        evaluate, schedule = config["evaluate"], config["schedule"]
        rules = [rules_of(config), config["local"], schedule, evaluate.get("average"), evaluate.get("decay")]
        rules += [config["release"], debugging.is_eager(config)]
        reach = self.reach.get("updates") if schedule["name"] != "constant" else None  # at the server a constant
        code = plugins.version({group: config[group] for group in ARGUMENTS})
        return code, json.dumps([*rules, reach], sort_keys=True), tuple(names), self.statistics, self.layout

    def key_of_steps(self, names: Sequence[str]) -> Hashable:
        """Return everything that local steps follow from but these settings, if the optimizer leaves them alone."""
        config = changed(self.config, dict.fromkeys(names))
        code = plugins.version({group: config[group] for group in ("local", "schedule")})
        settings = json.dumps([config[key] for key in ("local", "schedule", "attack", "release")], sort_keys=True)
        return code, settings, tuple(names), self.layout if local.needs_layout(self.config["local"]) else None
