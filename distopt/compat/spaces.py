"""Packaged search spaces of earlier releases, in which their searches resume. None had a second start.

Up to 0.6, a study stored a hash of them with what the user asked for. Later studies do so only for an optimizer whose
spaces the user's own files change.
"""

from typing import NamedTuple

from distopt.config.spaces import Choices, Range

#: by optimizer, setting and today's range: an earlier range
Ranges = dict[tuple[str, str, Range | Choices], Range]
GAMMA = "adag", "optimizer.gamma", Range(1e-7, 1.0, log=True)
UP_TO_0_10: Ranges = {GAMMA: Range(1e-7, 1e-3, log=True)}
UP_TO_0_7: Ranges = {
    **UP_TO_0_10,
    ("synchronous", "optimizer.window", Range(1.0, 100.0, log=True, whole=True)): Range(1.0, 5.0, log=True, whole=True),
}
UP_TO_0_5: Ranges = {
    **UP_TO_0_7,
    GAMMA: Range(1e-5, 1e-3, log=True),
    ("fedbuff", "optimizer.learning_rate", Range(0.01, 4.0, log=True)): Range(0.1, 4.0, log=True),
}
ADDED_IN_0_10 = {"backup": "optimizer.backups", "ringmaster": "optimizer.threshold", "rennala": "optimizer.batch"}


class FormerSpaces(NamedTuple):
    """How the spaces of a release differ from today's. None had the momentum of an inner optimizer at the workers."""

    ranges: Ranges
    unsearched: dict[str, str] = ADDED_IN_0_10  # a setting, by optimizer
    server_momentum: bool = False


FORMER_SPACES = (
    FormerSpaces(UP_TO_0_10, {}, server_momentum=True),
    FormerSpaces(UP_TO_0_10, server_momentum=True),  # 0.9
    FormerSpaces(UP_TO_0_10),  # 0.8
    FormerSpaces(UP_TO_0_7),
    FormerSpaces(UP_TO_0_5),
)
