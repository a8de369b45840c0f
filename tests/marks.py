"""Marks for single rows of a parametrization."""

import sys
from collections.abc import Iterable
from typing import Any

import pytest


def needs_linux(feature: str) -> pytest.MarkDecorator:
    """Return a mark that skips a test on other systems, which lack a feature."""
    return pytest.mark.skipif(sys.platform != "linux", reason=f"needs Linux, for {feature}")


def slow(*values: Any, id: str | None = None) -> Any:
    """Return a row that only `make test-all` runs: it repeats with other settings what another row covers."""
    return pytest.param(*values, marks=pytest.mark.slow, id=id)


def thorough(*values: Any) -> Any:
    """Return a row that CI runs, and `make test` leaves out because it takes long."""
    return pytest.param(*values, marks=pytest.mark.thorough)


def threads(*values: Any, id: str | None = None) -> Any:
    """Return a row that CI runs with the Ray launcher's actors as threads."""
    return pytest.param(*values, marks=[pytest.mark.threads, pytest.mark.thorough], id=id)


def quick(rows: Iterable[Any], kept: Iterable[Any], others: Any = slow) -> list[Any]:
    """Return rows of one value each, of which `make test` takes those to be kept."""
    rows, kept = list(rows), list(kept)
    missing = [row for row in kept if row not in rows]
    assert not missing, f"no such rows: {missing}"
    return [row if row in kept else others(row) for row in rows]
