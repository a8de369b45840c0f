"""The one order in which a configuration wraps an optimizer. Checkpoints address arrays by it, so it must stay.

`build_exchange` gives the core: the optimizer with the groups that decide what is exchanged, which depend on settings
alone (see `optimizers.from_config`). `WRAPPERS` then lists those that also depend on the budget or the model.
"""

import json
from collections.abc import Hashable, Mapping, Sequence
from typing import Any, NamedTuple

import jax
import optax

from distopt import optimizers, plugins
from distopt.optimizers import local
from distopt.optimizers.parts.federated import unweighable
from distopt.optimizers.schedules import Schedule
from distopt.rules import DistributedOptimizer, Statistic
from distopt.rules.layout import NO_LAYOUT, Layout
from distopt.rules.pacing import Pacing
from distopt.settings import ARGUMENTS, changed
from distopt.training.pipeline import debugging, statistics
from distopt.training.pipeline.averaging import with_average
from distopt.training.pipeline.factories import Build, once, rules_of
from distopt.training.pipeline.rates import with_rates
from distopt.training.pipeline.scheduling import apply_schedule
from distopt.training.pipeline.visits import with_clients


def build_exchange(
    config: Mapping[str, Any], build: Build = once, layout: Layout = NO_LAYOUT
) -> tuple[optax.GradientTransformation, DistributedOptimizer]:
    """Return the inner optimizer, and the rules with all stages that decide what is exchanged, and when."""
    method = build(local.build, config["local"], False, layout, config["release"])
    return method, build(optimizers.from_config, rules_of(config), method, layout)


def unwrapped(config: Mapping[str, Any], layout: Layout = NO_LAYOUT) -> DistributedOptimizer:
    """Return the rules of the group `optimizer`, without what other groups put around them."""
    own = {key: config[key] for key in ("optimizer", "local", "workers", "release")}
    return build_exchange(own | {"compression": {"name": "none"}}, layout=layout)[1]


def can_weigh(config: Mapping[str, Any]) -> bool:
    """Return whether the optimizer of a configuration accepts `clients.weighting=samples`."""
    return unweighable(unwrapped(config)) is None


class Rules(NamedTuple):
    """What the pipeline builds."""

    local: optax.GradientTransformation  # the inner optimizer that workers run
    optimizer: DistributedOptimizer
    schedule: Schedule | None = None  # where workers follow one


class Source(NamedTuple):
    """What the rules of a run follow from."""

    config: Mapping[str, Any]
    reach: Mapping[str, float]  # how far each clock of a schedule gets; unused without a schedule
    statistics: tuple[Statistic, ...] = ()  # that commits carry
    layout: Layout = NO_LAYOUT  # of the parameters, if anything reads it
    steps_per_update: int | None = None  # see `Budget.steps_per_update`; unused without a schedule
    commit_pacing: Pacing | None = None  # see `Budget.commit_pacing`; the same

    def build_rules(self, build: Build = once) -> Rules:
        """Return the rules with all their wrappers."""
        rules = Rules(*build_exchange(self.config, build, self.layout))
        for wrap in WRAPPERS:
            rules = wrap(self, rules, build)
        return rules

    def with_numbers(self, names: Sequence[str], values: jax.Array) -> "Source":
        """Return the source with other values, which may be traced, in the place of settings."""
        return self._replace(config=changed(self.config, {name: values[i] for i, name in enumerate(names)}))

    def key(self, names: Sequence[str]) -> Hashable:
        """Return everything that rules follow from but these settings."""
        config = changed(self.config, dict.fromkeys(names))
        evaluate = config["evaluate"]
        schedule = config["schedule"]
        rules = [rules_of(config), config["local"], schedule, evaluate.get("average"), evaluate.get("decay")]
        rules += [config["release"], debugging.is_eager(config)]
        reach = self.reach.get("updates") if schedule["name"] != "constant" else None  # at the server a constant
        code = plugins.version({group: config[group] for group in ARGUMENTS})
        return (
            code,
            json.dumps([*rules, reach, self.steps_per_update, self.commit_pacing], sort_keys=True),
            tuple(names),
            self.statistics,
            self.layout,
        )

    def key_of_steps(self, names: Sequence[str]) -> Hashable:
        """Return everything that local steps follow from but these settings, if the optimizer leaves them alone."""
        config = changed(self.config, dict.fromkeys(names))
        code = plugins.version({group: config[group] for group in ("local", "schedule")})
        settings = json.dumps([config[key] for key in ("local", "schedule", "attack", "release")], sort_keys=True)
        return code, settings, tuple(names), self.layout if local.needs_layout(self.config["local"]) else None


def _follow_schedule(source: Source, rules: Rules, build: Build) -> Rules:
    scheduled = apply_schedule(
        source.config,
        rules.local,
        rules.optimizer,
        source.reach,
        build,
        source.layout,
        source.steps_per_update,
        source.commit_pacing,
    )
    return Rules(*scheduled)


def _size_windows_by_rate(source: Source, rules: Rules, build: Build) -> Rules:
    return rules._replace(optimizer=with_rates(source.config, rules.optimizer, rules.schedule, source.reach, build))


def _average_center(source: Source, rules: Rules, build: Build) -> Rules:
    return rules._replace(optimizer=with_average(source.config, rules.optimizer, build))


def _carry_statistics(source: Source, rules: Rules, build: Build) -> Rules:
    return rules._replace(
        optimizer=statistics.with_statistics(source.config, rules.optimizer, source.statistics, build)
    )


def _serve_clients(source: Source, rules: Rules, build: Build) -> Rules:
    return rules._replace(optimizer=with_clients(source.config, rules.optimizer, rules.local, build))


#: from the inside out; each leaves the rules as they are unless the configuration asks for it
WRAPPERS = (
    _follow_schedule,
    _size_windows_by_rate,
    _average_center,
    _carry_statistics,
    _serve_clients,
)
