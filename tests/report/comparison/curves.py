"""Curves whose times to a target are known."""

from scripts.tools import folders


def straight(slope: float, end: float = 10.0):
    """Validation and training accuracy grow as slope * time, evaluated every second."""
    evals = folders.evals(points=11, updates=10, step_s=end / 10)
    return evals.assign(accuracy=slope * evals["time_s"], loss=2 - slope * evals["time_s"])
