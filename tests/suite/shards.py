"""A pytest plugin with the option `--ci-shard`, which selects what CI runs after `make test`."""

import zlib

import pytest

SHARDS = 10
LAWS = "tests/laws/"
PYTORCH = "tests/pytorch/"  # needs an extra that `make test` does not install


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--ci-shard",
        type=int,
        metavar="N",
        help=f"only the laws, the PyTorch tests that are not slow, and shard N modulo {SHARDS} of the slow tests",
    )


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if config.option.ci_shard is None:
        return
    shard = config.option.ci_shard % SHARDS
    config.hook.pytest_deselected(items=[item for item in items if not runs_with_shard(item, shard)])
    items[:] = [item for item in items if runs_with_shard(item, shard)]


def runs_with_shard(item: pytest.Function, shard: int) -> bool:
    if not item.get_closest_marker("slow"):
        return item.nodeid.startswith(PYTORCH)
    if item.nodeid.startswith(LAWS):
        return True
    return assign_shard(item) == shard


def assign_shard(item: pytest.Function) -> int:
    """Hash a test's name, or its file's if it shares a fixture, which each shard would otherwise build again."""
    name = item.nodeid
    if shares_fixture(item):
        name = name.partition("::")[0]
    return zlib.crc32(name.encode()) % SHARDS


def shares_fixture(item: pytest.Function) -> bool:
    """Return whether a test takes a fixture of module scope, other than those that every test has."""
    for definitions in item._fixtureinfo.name2fixturedefs.values():
        fixture = definitions[-1]
        if fixture.scope == "module" and fixture.func.__module__ != "tests.conftest":
            return True
    return False
