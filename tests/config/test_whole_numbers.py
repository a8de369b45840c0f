"""A float without a fraction is a whole number, for every setting that takes one."""

import pytest

from distopt.config import compose, validate
from distopt.errors import ConfigError
from distopt.schema.choices import descriptions, packaged
from distopt.schema.overrides import Overrides
from distopt.search.tuning.settings import read_settings
from distopt.settings import flat


@pytest.mark.parametrize(
    ("overrides", "expected"),
    [
        ("tokens=2.6e9", 2_600_000_000),
        ("stop.updates=1e3", 1000),
        ("model.hidden=[1e2,32]", [100, 32]),
        ("model=gpt dataset=pydoc dataset.context=6.4e1", 64),
        ("cluster.server.count=2e0", 2),
        ("optimizer=diloco quorum.size=3.0", 3),
        ("optimizer=diloco compression=both compression.commits.count=1e2", 100),
        ("local.learning_rate=1e0", 1.0),
        ("local.clip_norm=1.0", 1.0),
    ],
)
def test_a_count_becomes_an_integer_and_other_numbers_stay(overrides, expected):
    key = overrides.split()[-1].partition("=")[0]
    assert repr(flat(validate(compose(overrides.split())))[key]) == repr(expected)


@pytest.mark.parametrize(("override", "problem"), [("steps=2.5", "whole number"), ("steps=1e12", "at most")])
def test_a_fraction_and_an_excess_are_refused(override, problem):
    with pytest.raises(ConfigError, match=problem):
        validate(compose([override]))


def test_so_do_the_settings_of_a_search():
    settings, _ = read_settings(Overrides.parse(["trials=1e2", "within=4.0"]))
    assert repr((settings.trials, settings.within)) == "(100, 4.0)"


def list_problems(overrides):
    try:
        validate(compose(overrides))
    except ConfigError as error:
        return error.problems
    return []


@pytest.mark.slow
@pytest.mark.parametrize("group", ["optimizer", "compression", "fold", "attack", "topology"])
def test_no_packaged_factory_refuses_the_float_of_an_integer_that_it_takes(group):
    method = {"optimizer": [], "topology": ["optimizer=dpsgd"]}.get(group, ["optimizer=diloco"])
    for name in descriptions(group):
        for key, default in packaged(f"{group}/{name}").items():
            if key != "window" and (default is None or type(default) is int):
                chosen = [*method, "workers=8", f"{group}={name}"]
                assert not list_problems([*chosen, f"{group}.{key}=2e0"]) or list_problems(
                    [*chosen, f"{group}.{key}=2"]
                )
