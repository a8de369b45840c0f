"""Marks for single rows of a parametrization."""

import sys
from collections.abc import Iterable
from typing import Any

import pytest


def needs_linux(feature: str) -> pytest.MarkDecorator:
    """Return a mark that skips a test on other systems, which lack a feature."""
    return pytest.mark.skipif(sys.platform != "linux", reason=f"needs Linux, for {feature}")


def repetition(*values: Any, id: str | None = None) -> Any:
    """Return a row that repeats another row with other settings, and that CI runs less often."""
    return pytest.param(*values, marks=pytest.mark.repetition, id=id)


def mark_repetitions(rows: Iterable[Any], originals: Iterable[Any]) -> list[Any]:
    """Return rows of one value each, of which all but the originals are repetitions."""
    rows, originals = list(rows), list(originals)
    missing = [row for row in originals if row not in rows]
    assert not missing, f"no such rows: {missing}"
    return [row if row in originals else repetition(row) for row in rows]


def threads(*values: Any, id: str | None = None) -> Any:
    """Return a row that runs the Ray launcher's actors as threads."""
    return pytest.param(*values, marks=pytest.mark.threads, id=id)
