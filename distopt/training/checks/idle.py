"""Settings that differ from their defaults, and have no effect on a run."""

from collections.abc import Iterator

from distopt.schema import GROUPS, find_idle
from distopt.schema.choices import descriptions, packaged, read_defaults
from distopt.settings import flat, shown
from distopt.training.plan.experiment import Experiment


def warn_of_idle_settings(experiment: Experiment) -> Iterator[str]:
    """Yield a warning for each changed setting that lacks what its declaration `needs`."""
    given = flat(experiment.config)
    defaults = flat(packaged("config"))
    for group in GROUPS:
        if (name := given.get(f"{group}.name", "")) in descriptions(group):
            defaults |= read_defaults(group, name)
    for key, needs in find_idle(given).items():
        if given[key] != defaults.get(key, given[key]):
            yield f"{key}={shown(given[key])} has no effect without {' or '.join(needs)}"
