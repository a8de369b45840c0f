"""Settings that differ from their defaults, and have no effect on a run."""

from collections.abc import Iterator, Mapping
from typing import Any

from distopt.schema import GROUPS, find_idle
from distopt.schema.choices import descriptions, packaged, read_default_choices, read_defaults
from distopt.settings import flat, shown
from distopt.training.plan.experiment import Experiment

#: compressors of the difference to an estimate, in which errors stay anyway
TRACKING = ("compression.encoder", "compression.commits.encoder", "compression.replies", "optimizer.encoder")
COMMITS = ("compression", "compression.commits")  # the same holds for these if they encode elastic differences


def warn_of_idle_settings(experiment: Experiment) -> Iterator[str]:
    """Yield a warning for each of them."""
    given, recipe = flat(experiment.config), experiment.spec.recipe
    yield from _warn_of_unmet_needs(given)
    usual_inner = read_defaults("local", read_default_choices()["local"])
    if experiment.method.portions and not usual_inner.items() <= given.items():
        yield f"{recipe.local.label} has no effect: {recipe.optimizer.label} takes no steps with it"
    is_elastic = experiment.method.optimizer.worker.sends == "encoded elastic"
    for part in (*TRACKING, *COMMITS) if is_elastic else TRACKING:
        key, name = f"{part}.error_feedback", given.get(f"{part}.name")
        is_packaged = key in given and name in descriptions("compression") and ":" not in recipe.optimizer.name
        if is_packaged and given[key] != packaged(f"compression/{name}").get("error_feedback"):
            yield f"{key}={shown(given[key])} has no effect: what this compressor leaves out is always sent later"


def _warn_of_unmet_needs(given: Mapping[str, Any]) -> Iterator[str]:
    """Yield a warning for each changed setting that lacks what its declaration `needs`."""
    defaults = flat(packaged("config"))
    for group in GROUPS:
        if (name := given.get(f"{group}.name", "")) in descriptions(group):
            defaults |= read_defaults(group, name)
    for key, needs in find_idle(given).items():
        if given[key] != defaults.get(key, given[key]):
            yield f"{key}={shown(given[key])} has no effect without {' or '.join(needs)}"
