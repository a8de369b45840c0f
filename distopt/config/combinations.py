"""The configurations of a sweep: one per combination of values."""

import itertools
import math
import os
import shlex
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from functools import partial
from typing import TYPE_CHECKING, NamedTuple

from omegaconf import DictConfig, OmegaConf

from distopt.config import own_inner
from distopt.config.composition import select_simulator
from distopt.config.grammar import swept
from distopt.config.method_settings import find_missing_keys, list_method_keys
from distopt.config.overrides import (
    base,
    check_overrides,
    check_single,
    choices,
    chooses,
    compose_unchecked,
    normalize,
    parse,
    words,
)
from distopt.config.quoting import single
from distopt.config.recorded import recorded
from distopt.config.validation import validate
from distopt.errors import ConfigError
from distopt.schema.simulated import COLLECTIVE

if TYPE_CHECKING:
    from hydra.core.override_parser.types import Override

MOST_RUNS = 10_000  # per sweep; composing this many takes minutes, their folders and tables take hours
PLUGINS = {"launcher": "BasicLauncher", "sweeper": "BasicSweeper"}
INSTEAD = {"launcher": "only `distopt run -m` uses it", "sweeper": "`distopt tune` searches, and -m sweeps a grid"}


class Combination(NamedTuple):
    """One configuration of a sweep."""

    words: tuple[str, ...]  # its overrides, each with one value
    config: DictConfig


def combine(
    overrides: Sequence[str],
    folder: str | None = None,
    name: str = "config",
    *,
    multirun: bool = True,
    launchers: bool = False,
) -> list[Combination]:
    """Return the configurations that overrides describe; the last override varies fastest.

    A method's setting, such as `optimizer.gamma`, is left out for the methods that lack it, and these run only once.

    Args:
        overrides: as on the command line; with `multirun`, several values by commas, `range(3)` and the like, in
            addition to those of the chosen experiment under `hydra.sweeper.params`.
        folder: the user's own configuration files.
        name: the primary configuration.
        multirun: allow several values; `hydra.mode=MULTIRUN` in the configuration also does.
        launchers: the caller uses `hydra/launcher`, see `plugin_words`.

    Raises:
        ConfigError: unknown names, a setting that no method has, no run or more than `MOST_RUNS`, several of one name,
            or a sweep that Hydra would carry out.
    """
    if folder and name == "config" and os.path.isfile(os.path.join(folder, "run.json")):
        raise ConfigError(
            f"--config-dir={folder}: is a run's folder, whose config.yaml would be ignored; to repeat the run, use the "
            f"command that `distopt report {shlex.quote(str(folder))}` shows"
        )
    overrides = normalize(words(overrides), folder, name)
    if (resumed := recorded(overrides)) is not None:
        if multirun:
            raise ConfigError(
                f"resume={resumed.resume} is one run: leave -m out; to resume a sweep, repeat its command"
            )
        return [Combination(tuple(overrides), resumed)]
    if name == "config":
        check_overrides(overrides, folder, optional=list_method_keys(overrides))
    parsed = parse(overrides)
    hydra, _ = base([o.input_line for o in parsed if not o.is_sweep_override() and chooses(o)], folder, name)
    if not multirun and str(hydra.mode) != "RunMode.MULTIRUN":
        overrides = single(overrides)
        if name == "config" and list_method_keys(overrides):
            check_overrides(overrides, folder)
        check_single(overrides)
        return _named(_per_seed(Combination(tuple(overrides), compose_unchecked(overrides, folder, name))))
    for plugin in PLUGINS:
        if not (launchers and plugin == "launcher") and not _is_basic(hydra, plugin):
            raise ConfigError(f"hydra/{plugin}: {INSTEAD[plugin]}; leave it out")
    if any(override.is_sweep_override() and override.key_or_group == COLLECTIVE for override in parsed):
        parsed = parse(select_simulator(overrides, folder, name))  # so that all its values have the same clock
    runs: list[Combination] = []
    for each in _composed(_distribute(_expand_sweeps(parsed, folder, name), folder, name), folder, name):
        runs += _per_seed(each)
        _limit(len(runs))
    for override in parsed:
        if override.key_or_group in ("metric", "target", "cost") and override.is_sweep_override():
            remedy = f"give one, and others to `distopt compare --{override.key_or_group}`"
            raise ConfigError(f"{override.input_line}: changes no run, only their ranking; {remedy}")
    return _named(runs)


def _expand_sweeps(overrides: Sequence["Override"], folder: str | None, name: str) -> list[tuple[str, ...]]:
    """Return the combinations of values. Where experiments are swept, each brings the sweep of its own file."""
    requests = [list(overrides)]
    for i, override in enumerate(overrides):
        if override.key_or_group == "experiment" and override.is_sweep_override():
            requests = [[*overrides[:i], choice, *overrides[i + 1 :]] for choice in parse(_values(override))]
    if not any(_read_sweeper_params(request, folder, name) for request in requests):
        requests = [list(overrides)]  # so that the last override varies fastest
    combinations: list[tuple[str, ...]] = []
    for request in requests:
        values = _list_values(request, _read_sweeper_params(request, folder, name))
        _limit(len(combinations) + math.prod(map(len, values)))
        combinations += itertools.product(*values)
    return combinations


def _read_sweeper_params(overrides: Sequence["Override"], folder: str | None, name: str) -> list["Override"]:
    """Return the sweep that the chosen files have under `hydra.sweeper.params`."""
    chosen = [override.input_line for override in overrides if not override.is_sweep_override() and chooses(override)]
    hydra, _ = base(chosen, folder, name)
    params = hydra.sweeper.get("params") or {}
    return list(parse([f"{key}={value}" for key, value in params.items()]))


def _list_values(overrides: Sequence["Override"], params: Sequence["Override"]) -> list[list[str]]:
    """Return for each key its override with each value; the command line takes precedence over a file's `params`."""
    values = {override.get_key_element(): _values(override) for override in [*params, *overrides]}
    if empty := [key for key, each in values.items() if not each]:
        raise ConfigError([f"{key}: the sweep holds no value" for key in empty])
    for override in params:
        if override.key_or_group == "experiment":  # it consists of others, which take its place
            values["experiment"] = _values(override)
    return list(values.values())


def _distribute(every: Iterable[tuple[str, ...]], folder: str | None, name: str) -> list[tuple[str, ...]]:
    """Return combinations without the settings that their methods lack; raise ConfigError if all lack one."""
    combinations: list[tuple[str, ...]] = []
    reduced: set[tuple[str, ...]] = set()
    unused: set[str] | None = None
    for overrides in every:
        missing = set()
        if keys := list_method_keys(overrides):
            chosen = [override.input_line for override in parse(overrides) if chooses(override)]
            missing = find_missing_keys(keys, [base(chosen, folder, name)[1]])
        unused = missing if unused is None else unused & missing
        applicable = tuple(override for override in overrides if override.partition("=")[0] not in missing)
        if applicable not in reduced:
            combinations.append(applicable)
        if missing:
            reduced.add(applicable)
    if unused:
        if name == "config":  # which suggests what was meant
            check_overrides([*combinations[0], *(f"{key}=0" for key in sorted(unused))], folder)
        raise ConfigError([f"{key}: no method of this sweep has such a key" for key in sorted(unused)])
    return combinations


def _composed(every: Iterable[tuple[str, ...]], folder: str | None, name: str) -> Iterator[Combination]:
    """Compose combinations. Overrides of `local` are for the optimizers that run it; at least one must."""
    without, refusal, applied = set[tuple[str, ...]](), None, False
    for each in every:
        try:
            yield Combination(each, compose_unchecked(each, folder, name))
            applied = True
        except own_inner.InapplicableError as error:
            refusal, rest = error, tuple(word for word in each if word not in own_inner.inapplicable(each))
            if rest not in without:
                without.add(rest)
                yield Combination(rest, compose_unchecked(rest, folder, name))
    if refusal and not applied:
        raise refusal


def labels(runs: Sequence[Combination]) -> list[str]:
    """Return for each run the overrides that not all runs share."""
    shared = set(runs[0].words).intersection(*(run.words for run in runs))
    found = (" ".join(word for word in run.words if word not in shared) for run in runs)
    return [each.replace("\\:", ":").replace("=__main__:", "=") or "the only run" for each in found]


def plugin_words(overrides: Sequence[str], folder: str | None = None, name: str = "config") -> tuple[str, ...] | None:
    """Return the overrides with which Hydra composes a launcher plugin; None if none is selected."""
    parsed = parse(normalize(words(overrides), folder, name))
    chosen = tuple(o.input_line for o in parsed if not o.is_sweep_override() and chooses(o))
    return None if _is_basic(base(chosen, folder, name)[0], "launcher") else chosen


def _is_basic(hydra: DictConfig, plugin: str) -> bool:
    return str(hydra[plugin].get("_target_", PLUGINS[plugin])).endswith(PLUGINS[plugin])


def _named(runs: list[Combination]) -> list[Combination]:
    """Return runs; raise ConfigError if several have one name."""
    read = partial(OmegaConf.select, throw_on_resolution_failure=False)  # `validate` refuses what has no value
    names = Counter((read(run.config, "output"), read(run.config, "name")) for run in runs)
    if several := [own for (_, own), count in names.items() if own and count > 1]:
        raise ConfigError(f"name={several[0]}: several runs cannot have one name; leave it out, or set output instead")
    return runs


def _limit(runs: int) -> None:
    """Raise ConfigError if there are more than `MOST_RUNS` runs."""
    if runs > MOST_RUNS:
        raise ConfigError(f"more than {MOST_RUNS:,} runs: give fewer values, or split the sweep")


def _per_seed(combination: Combination) -> list[Combination]:
    """Return one configuration per entry of `seeds`; the combination itself if there are none."""
    config = combination.config
    if "seeds" in set(config) and OmegaConf.is_interpolation(config, "seeds"):
        raise ConfigError(f"seeds={OmegaConf.to_container(config)['seeds']}: must be written out")  # type: ignore[index, call-overload]
    if config.get("seeds") is None:
        return [combination]
    words = tuple(word for word in combination.words if not word.startswith("seeds="))
    each = ((seed, OmegaConf.merge(config, {"seed": seed, "seeds": None})) for seed in validate(config)["seeds"])
    return [Combination((*words, f"seed={seed}"), one) for seed, one in each]  # type: ignore[arg-type]


def _values(override: "Override") -> list[str]:
    """Return an override once for each of its values, at most `MOST_RUNS` + 1 times."""
    from hydra.core.override_parser.types import Glob, IntervalSweep, RangeSweep

    key, value = override.get_key_element(), override.value()
    if isinstance(value, IntervalSweep):
        raise ConfigError(f"{override.input_line}: is a range for `distopt tune`; give values, such as {key}=0.1,0.3")
    if isinstance(value, RangeSweep) and value.shuffle:  # Hydra builds the whole list to shuffle it
        _limit(sum(1 for _ in itertools.islice(value.range(), MOST_RUNS + 1)))
    if isinstance(value, Glob):
        return [f"{key}={name}" for name in value.filter(list(choices(key)))]
    if override.is_sweep_override():
        return [f"{key}={value}" for value in itertools.islice(swept(override), MOST_RUNS + 1)]
    return [str(override.input_line)]
