"""The findings of tunings up to 0.8 ended with remedies that did not follow from them."""

import re

_GUESS = re.compile(r"; (lower the learning rate|allow lower learning|add trials|add seeds|move its search space).*")


def remove_guessed_remedy(words: str) -> str:
    """Return a stored finding as the audit words it today."""
    return _GUESS.sub("", words).replace("its best setting lies", "the best setting lies")
