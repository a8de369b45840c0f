"""Who takes part in a tuning, and where each of them is searched."""

import re
from collections.abc import Iterable, Mapping, Sequence
from math import ceil
from typing import TYPE_CHECKING, NamedTuple

from omegaconf import DictConfig, OmegaConf

from distopt.config import check_overrides, combine, model_files, validate
from distopt.config.code_choices import guesses
from distopt.config.inferred import with_reader
from distopt.config.overrides import GROUPS, chooses, compose_unchecked, exists, parse
from distopt.config.spaces import Choices, Inclusion, Space, declared, searched, space
from distopt.errors import ConfigError
from distopt.tuning.goal import NO_TEST
from distopt.tuning.names import short_name, short_names

if TYPE_CHECKING:
    from hydra.core.override_parser.types import Override

OWN = ("held_out", "name", "resume")
"""Settings of runs that a tuning sets itself."""
BUDGETS = {"epochs": True, "steps": False, "tokens": False, "stop.updates": False, "stop.seconds": True}
"""What ends a run by its length, and whether it may be a fraction."""
SAME = {"model", "dataset", "launcher", "cluster", "experiment", "workers", "output", "evaluate", "stop", *BUDGETS}
"""Groups and settings that decide what is compared; they have one value."""
ONCE = "hydra.sweeper.params=null"  # without the sweep of an experiment


class Contender(NamedTuple):
    """An optimizer with what belongs to it, such as the local method, and its search space."""

    label: str
    words: tuple[str, ...]  # its overrides, each with one value
    space: Space
    folder: str | None = None  # the user's own configuration files
    variants: tuple["Contender", ...] = ()  # itself with other inner optimizers, which have their own spaces
    inner: tuple[str, ...] = ()  # of a variant: the override that chooses its inner optimizer
    includes: tuple[Inclusion, ...] = ()
    min_rounds: int = 1
    given: frozenset[str] = frozenset()  # the keys whose space the user gave

    def config(self, *more: str) -> DictConfig:
        """Return the configuration of a run with more overrides."""
        return compose_unchecked(last([*self.words, *self.inner, *more]), self.folder)

    def accepts(self, words: Sequence[str]) -> bool:
        """Return whether more overrides give a valid configuration."""
        return not _problems(self.config(*words))

    def permits(self, words: Sequence[str]) -> bool:
        """Return whether overrides leave the user's single values and lists alone."""
        fixed = as_point(self.words)
        for key, value in as_point(words).items():
            dimension = self.space.get(key)
            allowed = dimension.values if isinstance(dimension, Choices) else (fixed.get(key, value),)
            if value not in allowed:
                return False
        return True

    def has(self, words: Sequence[str], wanted: Sequence[str]) -> bool:
        """Return whether a setting already has what some overrides would set; a group counts by its choice."""
        mine, then = self.config(*words), self.config(*words, *wanted)
        keys = [f"{key}.name" if key in GROUPS else key for key in as_point(wanted)]
        return all(OmegaConf.select(mine, key) == OmegaConf.select(then, key) for key in keys)

    def is_special(self, word: str) -> bool:
        """Return whether an override is one that turns the method into a special case."""
        return any(word in relation.set for relation in self.includes)

    def reduces_to(self, words: Sequence[str]) -> list[str]:
        """Return the simpler methods that a setting turns this one into."""

        def needs(relation: Inclusion) -> list[str]:
            return [*relation.set, *(word for word in relation.when if not word.startswith("optimizer"))]

        return [relation.other for relation in self.includes if self.has(words, needs(relation))]

    def space_of(self, words: Sequence[str]) -> Space:
        """Return the space of a setting, which depends on its inner optimizer."""
        space = next((each.space for each in self.variants if {*each.inner} <= {*words}), self.space)
        return {key: dimension for key, dimension in space.items() if key in as_point(words)}

    @property
    def guessed(self) -> str | None:
        """The search spaces that nobody declared, in words; None if there are none."""
        return guesses(
            self.words, self.folder, {key: each for key, each in self.space.items() if key not in self.given}
        )

    @property
    def budgets(self) -> dict[str, float]:
        """The settings that end its runs by their length; `epochs` only counts with data and without others."""
        config = self.config()
        found = {key: value for key in BUDGETS if (value := OmegaConf.select(config, key)) is not None}
        if config.dataset.name == "none" or found.keys() & {"steps", "tokens"}:
            found.pop("epochs", None)
        return found

    def shortened(self, share: float) -> tuple[str, ...]:
        """Return the overrides that leave a share of the budget, at least one step or update."""
        budgets = self.budgets.items()
        return tuple(f"{key}={value * share if BUDGETS[key] else ceil(value * share)}" for key, value in budgets)


def as_point(words: Iterable[str]) -> dict[str, str]:
    """Return the values of overrides by key."""
    return {key: value for key, _, value in (word.partition("=") for word in words)}


def as_words(point: Mapping[str, str]) -> tuple[str, ...]:
    """Return values as overrides, in one order for equal settings: the optimizer's, then the inner optimizer's."""
    return tuple(f"{key}={point[key]}" for key in sorted(point, key=lambda key: (not key.startswith("optimizer"), key)))


def contenders(words: Sequence[str], folder: str | None = None) -> list[Contender]:
    """Return the contenders that overrides describe: one for each combination of chosen files.

    Several values of a setting are its search space, in place of the declared one; a single value is taken as it is.
    A setting that only some contenders have, such as `optimizer.gamma`, is for those.

    Raises:
        ConfigError: unknown names, spaces with values that are not valid, or nobody has a setting.
    """
    words = with_reader(last(model_files.plain(words)), folder)
    parsed = parse(words)
    _check(parsed)
    files = [word for word, override in zip(words, parsed, strict=True) if chooses(override)]
    values = [word for word in words if word not in files]
    chosen = [each.words for each in combine([ONCE, *files], folder)]
    # Only the constructor of a user's model knows its settings.
    free = [word for word in values if word.startswith("model.") and model_files.asked(words)]
    had = [
        [word for word in values if word in free or exists(compose_unchecked(each, folder), _key(word))]
        for each in chosen
    ]
    if unknown := [word for word in values if not any(word in own for own in had)]:
        check_overrides([*chosen[0], *unknown], folder)
    labels = short_names([with_function(_label(each, chosen), each, folder) for each in chosen])
    return [_contender(*each, folder) for each in zip(labels, chosen, had, strict=True)]


def last(words: Iterable[str]) -> list[str]:
    """Return the last word of each key."""
    return [*{_key(word): word for word in words}.values()]


def _check(given: Sequence["Override"]) -> None:
    """Raise ConfigError for overrides that no tuning can have."""
    problems = []
    for override in given:
        key, several = override.key_or_group, override.is_sweep_override()
        if key in OWN and override.input_line != NO_TEST:
            problems.append(f"{override.input_line}: a tuning sets {key} itself; leave it out")
        elif key.partition(".")[0] in SAME and several:
            problems.append(f"{override.input_line}: all are tuned on the same {key}; give one")
        elif key == "seed" and several:
            problems.append(f"{override.input_line}: give the number of seeds, as seeds=2")
    if problems:
        raise ConfigError(problems)


def _label(words: Sequence[str], every: Sequence[Sequence[str]]) -> str:
    """Return what sets the files that a contender chooses apart from those of others, its optimizer at least."""
    shared = set(every[0]).intersection(*every) - {word for word in words if word.startswith("optimizer=")}
    return " ".join(word.removeprefix("optimizer=") for word in words if word not in shared)


def with_function(label: str, files: Sequence[str], folder: str | None) -> str:
    """Return a label in which an optimizer's file or module is written as runs record it, with its function."""
    given = as_point(files).get("optimizer", "")
    if short_name(given) == given:
        return label
    name = compose_unchecked([f"optimizer={given}"], folder).optimizer.name
    return " ".join([name, *re.sub(f"'?{re.escape(given)}'?", "", label, count=1).split()])


def _key(word: str) -> str:
    return word.partition("=")[0]


def _contender(label: str, files: Sequence[str], values: Sequence[str], folder: str | None) -> Contender:
    """Return a contender, with a variant for its paper's inner optimizer unless the user has said anything of that."""
    found, inner = _searched(label, files, values, folder), declared(files, folder).local
    told = any(_key(word).lstrip("+").partition(".")[0] == "local" for word in (*files, *values))
    if inner is None or told or inner == found.config().local.name:
        return found
    word = f"local={inner}"
    check_overrides([word], folder)
    variant = _searched(found.label, [*files, word], values, folder)
    return found._replace(variants=(variant._replace(words=found.words, inner=(word,)),))


def _searched(label: str, files: Sequence[str], values: Sequence[str], folder: str | None) -> Contender:
    """Return a contender without variants; raises ConfigError if its settings or an end of its space are not valid."""
    spaces = {_key(each.input_line): each.input_line for each in parse(values) if searched(each)}
    fixed = {_key(word): word for word in values if _key(word) not in spaces}
    words = *files, *fixed.values()
    config, own = compose_unchecked(words, folder), declared(files, folder)
    validate(config)
    wanted = own.spaces | spaces
    dimensions = space([word for key, word in wanted.items() if key not in fixed], config)
    found = Contender(label or short_name(config.optimizer.name), words, dimensions, folder)
    found = found._replace(includes=own.includes, min_rounds=own.min_rounds, given=frozenset(spaces))
    for relation in own.includes:
        check_overrides([*files, *relation.set], folder)
    problems = [
        f"{wanted[key]}: {problem}"
        for key, dimension in found.space.items()
        for value in dimension.ends
        for problem in _problems(found.config(f"{key}={value}"))
    ]
    if problems:
        raise ConfigError(problems)
    return found


def _problems(config: DictConfig) -> list[str]:
    try:
        validate(config)
    except ConfigError as error:
        return error.problems
    return []
