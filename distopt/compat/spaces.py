"""Packaged search spaces of earlier releases. Up to 0.6, a study stored a hash of them with what the user asked for.

Later studies do so only for an optimizer whose spaces the user's own files change.
"""

from distopt.config.spaces import Choices, Range

#: by optimizer, setting and today's range: an earlier range
Ranges = dict[tuple[str, str, Range | Choices], Range]
UP_TO_0_8: Ranges = {}  # which, like all before it, lacked the spaces `at_server`
UP_TO_0_7: Ranges = {
    ("synchronous", "optimizer.window", Range(1.0, 100.0, log=True, whole=True)): Range(1.0, 5.0, log=True, whole=True),
}
UP_TO_0_5: Ranges = {
    **UP_TO_0_7,
    ("adag", "optimizer.gamma", Range(1e-7, 1e-3, log=True)): Range(1e-5, 1e-3, log=True),
    ("fedbuff", "optimizer.learning_rate", Range(0.01, 4.0, log=True)): Range(0.1, 4.0, log=True),
}
#: by optimizer, the setting that releases up to 0.9 did not search
ADDED_IN_0_10 = {"backup": "optimizer.backups", "ringmaster": "optimizer.threshold", "rennala": "optimizer.batch"}
FORMER_RANGES = (UP_TO_0_8, UP_TO_0_7, UP_TO_0_5)
