"""Special cases: the settings with which a contender is a simpler method, at that method's best."""

from collections.abc import Iterator, Mapping, Sequence

from omegaconf import OmegaConf

from distopt.config.spaces import Inclusion
from distopt.tuning.contenders import Contender, as_point, as_words
from distopt.tuning.goal import Goal
from distopt.tuning.tuned import Tuned, Words, ranked


def special_cases(
    contender: Contender, contenders: Sequence[Contender], found: Mapping[str, Tuned], goal: Goal
) -> tuple[dict[str, Words], dict[str, Words]]:
    """Return the settings to try, by the name of the included method; and the included contenders' own settings.

    An included method that is tuned too lends its best setting for which the relation holds. Otherwise the contender's
    own best setting is moved into the special case. Settings that the user has fixed are never changed.

    Args:
        contender: whose special cases are wanted.
        contenders: all of the tuning.
        found: their trials, by label.
        goal: that ranks trials.
    """
    own = as_point(ranked(found[contender.label].trials, goal)[0].words)
    tried, included = {}, {}
    for relation in contender.includes:
        if not contender.permits(relation.set):
            continue
        point = dict(own)
        for other, words in _lent(contender, relation, contenders, found, goal):
            point = adopted(own, words)
            included[other.label] = words
        if contender.accepts(words := reduced(contender, as_words(point), relation)):
            tried[relation.other] = words
    return tried, included


def simplifications(method: Contender) -> list[Inclusion]:
    """Return the special cases that hold at every window, and that the user's settings permit."""
    return [each for each in method.includes if not each.when and method.permits(each.set)]


def adopted(own: Mapping[str, str], words: Words) -> dict[str, str]:
    """Return a setting with another method's inner optimizer, and its values of the keys that both have."""
    return {key: value for key, value in own.items() if not key.startswith("local")} | {
        key: value for key, value in as_point(words).items() if key.startswith("local") or key in own
    }


def is_included(contender: Contender, relation: Inclusion, other: Contender) -> bool:
    """Return whether another contender is the included method, under the same conditions."""
    theirs = {word for word in other.words if not word.startswith("optimizer=")} - {*relation.when}
    ours = {word for word in contender.words if not word.startswith("optimizer")} - {*relation.when}
    return other.config().optimizer.name == relation.other and ours <= theirs <= {*contender.words}


def reduced(contender: Contender, words: Words, relation: Inclusion) -> Words:
    """Return a setting that is moved into a special case; values that depend on other settings become numbers."""
    config, wanted = contender.config(*words, *relation.set), as_point(relation.set)
    resolved = {key: f"{OmegaConf.select(config, key):g}" for key, value in wanted.items() if "${" in value}
    return as_words(as_point(words) | wanted | resolved)


def _lent(
    contender: Contender, relation: Inclusion, contenders: Sequence[Contender], found: Mapping[str, Tuned], goal: Goal
) -> Iterator[tuple[Contender, Words]]:
    """Yield the contender that is the included method under the same conditions, if any, with its best setting."""
    for other in contenders:
        if not is_included(contender, relation, other):
            continue
        order = ranked(found[other.label].trials, goal)
        if trial := next((each for each in order if other.has(each.words, relation.when)), None):
            yield other, trial.words
            return
