"""Figures over runs, as PNG, SVG or PDF."""

import os
import sys
from contextlib import suppress


def _import_matplotlib() -> None:
    """Import matplotlib also where it lacks the backend in MPLBACKEND, which notebooks set: files need none."""
    if "matplotlib" in sys.modules or not (backend := os.environ.pop("MPLBACKEND", None)):
        return
    try:
        import matplotlib
    finally:
        os.environ["MPLBACKEND"] = backend
    with suppress(ValueError, RuntimeError):
        matplotlib.rcParams["backend"] = backend


_import_matplotlib()
