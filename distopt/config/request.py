"""What `Overrides` mean: their values, the files that they choose, and which methods a shared one applies to."""

from collections.abc import Iterable, Mapping, Sequence
from itertools import islice
from typing import Any, NamedTuple

from omegaconf import DictConfig, OmegaConf

from distopt.config.combinations import combine
from distopt.config.composition import chooses, compose_unchecked
from distopt.config.grammar import parse, words
from distopt.config.method_settings import METHOD_GROUPS as METHOD_GROUPS
from distopt.config.method_settings import find_missing_keys, list_method_keys
from distopt.config.names import check_overrides
from distopt.config.overrides import compose, normalize
from distopt.config.python import spell_argument
from distopt.config.quoting import single
from distopt.errors import ConfigError
from distopt.schema.overrides import Overrides
from distopt.settings import flat

NO_SWEEP = Overrides({"hydra.sweeper.params": None})  # leaves out the sweep of an experiment


class Parts(NamedTuple):
    """Overrides by their kind."""

    choices: Overrides  # of configuration files, perhaps several of a group; also additions and deletions
    values: Overrides  # settings with one value
    spaces: Overrides  # settings with several values, or a range


def parse_request(arguments: Sequence[str] | str) -> Overrides:
    """Parse the arguments of a search, where a comma in a path or a name is part of it; raises ConfigError."""
    return Overrides.parse(single(words(arguments)))


def normalize_request(overrides: Overrides, folder: str | None = None) -> Overrides:
    """Return overrides in the one spelling of `normalize`; raises ConfigError."""
    return Overrides.parse(normalize(overrides.to_args(), folder))


def check_request(overrides: Overrides, folder: str | None = None) -> None:
    """Raise ConfigError if normalized overrides name a choice or a key that does not exist."""
    check_overrides(overrides.to_args(), folder)


def compose_request(overrides: Overrides, folder: str | None = None) -> DictConfig:
    """Return the configuration that `distopt run` makes of overrides; raises ConfigError."""
    return compose(overrides.to_args(), folder)


def apply_request(overrides: Overrides, folder: str | None = None) -> DictConfig:
    """Compose overrides that are normalized and checked already, as the many trials of a search are."""
    return compose_unchecked(overrides.to_args(), folder)


def divide_request(overrides: Overrides) -> Parts:
    """Divide normalized overrides by their kind; raises ConfigError."""
    parsed = dict(zip(overrides, parse(overrides.to_args()), strict=True))
    choices = overrides.filter(lambda key: chooses(parsed[key]))
    spaces = overrides.subtract(choices).filter(lambda key: parsed[key].is_sweep_override())
    return Parts(choices, overrides.subtract(choices).subtract(spaces), spaces)


def select_sweeps(overrides: Overrides) -> Overrides:
    """Return the overrides with several values, also those that choose files; raises ConfigError."""
    parsed = dict(zip(overrides, parse(overrides.to_args()), strict=True))
    return overrides.filter(lambda key: parsed[key].is_sweep_override())


def read_value(key: str, text: str) -> Any:
    """Return the one value of a command's own setting; raises ConfigError."""
    if (" " in text or "]:" in text) and text[0] not in "\"'":  # the label of a method, or an IPv6 address
        text = f'"{text}"'
    (override,) = parse([f"{key}={text}"])
    if override.is_sweep_override():
        raise ConfigError(f"{override.input_line}: give one value")
    return override.value()


def list_values(key: str, text: str, most: int) -> list[str]:
    """Return the first values of a list or a `range`; none of an interval or a glob. Raises ConfigError."""
    (override,) = parse([f"{key}={text}"])
    if (override.is_choice_sweep() or override.is_range_sweep()) and "glob(" not in text:
        return list(islice(override.sweep_string_iterator(), most))
    return []


def expand_choices(choices: Overrides, folder: str | None = None) -> list[Overrides]:
    """Return each combination of the chosen files; raises ConfigError."""
    return [Overrides.parse(run.words) for run in combine(NO_SWEEP.merge(choices).to_args(), folder)]


def select_applicable(shared: Overrides, method: Overrides, folder: str | None = None) -> Overrides:
    """Return the shared overrides that a method gets: a setting such as `optimizer.gamma` is for those that have it.

    A method that cannot be composed gets all of them, and is refused with its own reason later.
    """
    if not any("." in key for key in shared.select(*METHOD_GROUPS)):
        return shared
    try:
        choices = divide_request(normalize_request(shared.merge(method), folder)).choices
        configs = [apply_request(each, folder) for each in expand_choices(choices, folder)]
    except ConfigError:
        return shared
    missing = find_missing_keys(list_method_keys(normalize(shared.select(*METHOD_GROUPS).to_args(), folder)), configs)
    return shared.filter(lambda key: key not in missing)


def find_unused(shared: Overrides, methods: Sequence[Overrides], folder: str | None = None) -> Overrides:
    """Return the shared overrides that no method gets."""
    unused = shared
    for method in methods:
        if unused:
            unused = unused.subtract(select_applicable(shared, method, folder))
    return unused


def reset_groups(overrides: Overrides, choices: Mapping[str, str], folder: str | None = None) -> Overrides:
    """Return overrides with groups at the defaults of some choices, also where an experiment file sets their keys."""
    overrides = overrides.without(*choices).merge(choices)
    wanted, composed = (_read_groups(each, choices, folder) for each in (Overrides(choices), overrides))
    restored = {key: spell_argument(key, value, {}) for key, value in wanted.items() if composed.get(key, ...) != value}
    deleted = {f"~{key}": "" for key in composed if key not in wanted}
    return overrides.merge(deleted, restored)


def _read_groups(overrides: Overrides, groups: Iterable[str], folder: str | None) -> dict[str, Any]:
    config = apply_request(overrides, folder)
    return flat({group: OmegaConf.to_container(config[group]) for group in groups})
