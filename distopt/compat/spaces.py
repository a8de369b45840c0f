"""Packaged search spaces of earlier releases. Up to 0.6, a study stored a hash of them with what the user asked for."""

from distopt.config.spaces import Choices, Range

#: by optimizer, setting and today's range: the range up to 0.5
FORMER_RANGES: dict[tuple[str, str, Range | Choices], Range] = {
    ("adag", "optimizer.gamma", Range(1e-7, 1e-3, log=True)): Range(1e-5, 1e-3, log=True),
    ("fedbuff", "optimizer.learning_rate", Range(0.01, 4.0, log=True)): Range(0.1, 4.0, log=True),
}
