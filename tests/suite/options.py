"""A pytest plugin with the options `--tiers`, `--unmeasured` and `--record-durations`."""

from collections.abc import Mapping

import pytest

from tests.suite import IS_MAIN_PROCESS
from tests.suite.durations import read_durations, update_durations
from tests.suite.processor_time import ProcessorTime
from tests.suite.ray_cluster import is_on_ray
from tests.suite.selection import Case, assign_tiers, expand_tiers

CASES = pytest.StashKey[list[Case]]()  # all that were collected, before any is deselected
PROCESSOR_TIME = pytest.StashKey[ProcessorTime]()
GUARD = "tests/suite/test_budgets.py"  # runs with every tier, since it checks the cases that were collected with it


def pytest_addoption(parser: pytest.Parser) -> None:
    group = parser.getgroup("distopt")
    group.addoption(
        "--tiers", metavar="A,B", help="only these: quick, core, shards, repetitions, shard-N, repetitions-N"
    )
    group.addoption("--unmeasured", action="store_true", help="only the cases that the table of durations lacks")
    group.addoption("--record-durations", action="store_true", help="write the passed cases into that table")


def pytest_configure(config: pytest.Config) -> None:
    if config.option.tiers is not None:
        expand_tiers(config.option.tiers)  # a mistake shows before the collection
    config.stash[PROCESSOR_TIME] = ProcessorTime()
    config.pluginmanager.register(config.stash[PROCESSOR_TIME])


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    durations = read_durations()
    cases = [describe_case(item, durations) for item in items]
    config.stash[CASES] = cases
    if config.option.tiers is not None:
        wanted_tiers = expand_tiers(config.option.tiers)
        tiers = {case.id: tier for case, tier in assign_tiers(cases).items()}
        cases = [case for case in cases if tiers[case.id] in wanted_tiers or case.file == GUARD]
    if config.option.unmeasured:
        cases = [case for case in cases if case.seconds is None]
    selected = {case.id for case in cases}
    config.hook.pytest_deselected(items=[item for item in items if item.nodeid not in selected])
    items[:] = [item for item in items if item.nodeid in selected]


def describe_case(item: pytest.Function, durations: Mapping[str, float]) -> Case:
    return Case(
        item.nodeid,
        durations.get(item.nodeid),
        on_ray=is_on_ray(item),
        is_repetition=item.get_closest_marker("repetition") is not None,
        fixtures=list_module_fixtures(item),
    )


def list_module_fixtures(item: pytest.Function) -> frozenset[str]:
    """Return the fixtures that a case shares with others of its file; each parameter of a fixture makes another one."""
    parameters = item.callspec.params if hasattr(item, "callspec") else {}
    return frozenset(
        f"{name} {parameters.get(name)}"
        for name, definitions in item._fixtureinfo.name2fixturedefs.items()
        if definitions[-1].scope == "module" and definitions[-1].func.__module__ != "tests.conftest"
    )


def pytest_sessionfinish(session: pytest.Session) -> None:
    if IS_MAIN_PROCESS and session.config.option.record_durations:
        update_durations(session.config.stash[PROCESSOR_TIME].select_passed_cases())
