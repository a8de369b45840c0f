"""The value of `launcher.chaos`: how often calls to the server fail, and in which way."""

from collections.abc import Mapping
from typing import Any

from distopt.settings import Check

FAULTS = {
    "request": "the call never arrives",
    "reply": "the call is done, its answer gets lost",
    "late": "the sender hears nothing, and the call arrives when it has sent it again",
    "twice": "the call arrives two times",
}
MOST = 0.8  # the largest share of calls with a fault
LATENCY_S = 10  # the largest mean latency
WORDS = (
    f"null, or probabilities of {', '.join(FAULTS)} that add up to {MOST} at most, a latency of 0 to {LATENCY_S} "
    "seconds, and a seed"
)


def accepts(settings: Any) -> bool:
    """Return whether `launcher.chaos` can have this value."""
    if settings is None:
        return True
    if not isinstance(settings, Mapping) or set(settings) - {*FAULTS, "latency", "seed"}:
        return False
    chances, latency = [settings.get(name, 0) for name in FAULTS], settings.get("latency", 0)
    numbers = all(isinstance(p, int | float) and not isinstance(p, bool) and p >= 0 for p in (*chances, latency))
    return numbers and sum(chances) <= MOST and latency <= LATENCY_S and type(settings.get("seed", 0)) is int


CHECK = Check(WORDS, accepts)
