"""Asks for what a run would say of its model."""

from distopt.config import compose, validate
from distopt.errors import ConfigError
from distopt.training.building import build
from distopt.training.checks import probes


def list_faults(overrides):
    """Return why a request is refused, and check that `conversion_check=warn` makes warnings of the same faults."""
    try:
        probes.warnings(build(validate(compose(overrides))))
    except ConfigError as error:
        faults = [problem.removesuffix(", or accept that with conversion_check=warn") for problem in error.problems]
        accepted = build(validate(compose(f"{overrides} conversion_check=warn")))
        known = [f"{accepted.spec.inputs.model.label}: {fault}" for fault in accepted.problem.model.faults]
        assert set(faults) <= {*probes.warnings(accepted), *known}
        return [fault.partition(": ")[2] for fault in faults]
    return []


def list_doubts(overrides):
    """Return the warnings about a model that is not refused."""
    return [each.partition(": ")[2] for each in probes.warnings(build(validate(compose(overrides))))]
