"""The hashes of inputs that runs of earlier releases did not record."""

from collections.abc import Mapping
from typing import Any


def lacks_weight_hashes(config: Mapping[str, Any]) -> bool:
    """Return whether a run may have loaded weights without recording their hash."""
    return config["release"] in ("0.1", "0.2", "0.3", "0.4")
