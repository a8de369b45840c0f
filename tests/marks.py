"""Marks for single rows of a parametrization."""

import sys
from typing import Any

import pytest


def needs_linux(feature: str) -> pytest.MarkDecorator:
    """Return a mark that skips a test on other systems, which lack a feature."""
    return pytest.mark.skipif(sys.platform != "linux", reason=f"needs Linux, for {feature}")


def slow(*values: Any) -> Any:
    """Return a row that `make test` leaves out."""
    return pytest.param(*values, marks=pytest.mark.slow)


def threads(*values: Any, id: str | None = None) -> Any:
    """Return a row that runs the Ray launcher's actors as threads."""
    return pytest.param(*values, marks=pytest.mark.threads, id=id)
