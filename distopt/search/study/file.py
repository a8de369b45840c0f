"""What a study file or a command line says, read and checked."""

import re
import shlex
from collections.abc import Mapping, Sequence
from fnmatch import fnmatchcase
from importlib import resources
from pathlib import Path
from typing import Any, NamedTuple

import yaml

from distopt.config.overrides import unknown
from distopt.config.quoting import split_values
from distopt.config.request import apply_request, parse_request
from distopt.errors import ConfigError, listed
from distopt.schema.choices import descriptions
from distopt.schema.overrides import Overrides
from distopt.schema.run import NAME
from distopt.search.points import BY
from distopt.search.tuning import settings as tuning
from distopt.settings import NAMED, PATH, TEXT, Check, list_of, or_null, problem, shown
from distopt.system.files.encodings import decoded
from distopt.system.files.untrusted import BROKEN, read_mapping, reason

CHECKS: Mapping[str, Check] = {
    "optimizers": list_of(TEXT, "a list of different ones, such as [adag, diloco local=sgd]", different=True, least=1),
    "workloads": Check("workloads by name", lambda value: NAMED.accepts(value) and bool(value)),
    "settings": or_null(TEXT._replace(words="overrides for all workloads, such as launcher=sim epochs=4")),
    "transfer": or_null(list_of(TEXT, "a list of patterns of workloads' names, such as [mnist_*, text_*]")),
    "unreported": or_null(list_of(TEXT, "a list of workloads' names")),
    "output": PATH,
    BY: or_null(Check("one or two settings, such as optimizer.window", lambda value: _list_keys(value) is not None)),
    **tuning.CHECKS,
}
NEEDED = ("optimizers", "workloads")
RELATIONS = ("transfer", "unreported")
OUTPUT = Overrides({"output": "tuning"})  # of a command line: apart from other runs, as there are many
_OWN_SETTING = re.compile(r"\s[+~]*[\w.@]+=")
_QUOTED_ENTRY = re.compile(rf"""'[^']*{_OWN_SETTING.pattern}[^']*'|"[^"]*{_OWN_SETTING.pattern}[^"]*\"""")
_TAG = "tag:yaml.org,2002:"


class _Loader(yaml.CSafeLoader):
    """Reads keys and the output folder as they are written, also `007` and `no`, and `1e-3` and `"5"` as numbers."""

    def construct_mapping(self, node: yaml.MappingNode, deep: bool = False) -> Any:
        self.flatten_mapping(node)
        for key, value in node.value:
            for each in (key, value) if key.value == "output" and value.tag != f"{_TAG}null" else (key,):
                if isinstance(each, yaml.ScalarNode):
                    each.tag = f"{_TAG}str"
            if isinstance(value, yaml.ScalarNode) and str(key.value) in tuning.CHECKS:
                value.tag = self.resolve(yaml.ScalarNode, value.value, (True, False))  # as if it had no quotes
        return super().construct_mapping(node, deep)


_Loader.add_implicit_resolver(f"{_TAG}float", re.compile(r"[-+]?(\d+\.?\d*|\.\d+)[eE][-+]?\d+$"), [*"-+.0123456789"])


class Asked(NamedTuple):
    """A study or a command line in words."""

    name: str  # of the file; a command line has none
    question: str  # the first line of the file
    optimizers: list[str]  # each with its own overrides, as `diloco local=sgd`; none if the workload lists them
    workloads: dict[str, Overrides]  # those of `distopt tune` for each, without the optimizers
    output: Path
    transfer: tuple[tuple[str, ...], ...] = ()  # disjoint groups, in which a workload starts from the one before
    unreported: tuple[str, ...] = ()  # workloads that are tuned for transfer, and left out of tables and figures

    @property
    def is_file(self) -> bool:
        """Whether it is a study's file."""
        return bool(self.name)


def read_command(overrides: Overrides, folder: str | None = None) -> Asked:
    """Return what the overrides of a command line say; raises ConfigError."""
    overrides = OUTPUT.merge(overrides)
    output = Path(apply_request(overrides.select("output"), folder).output)
    if not _OWN_SETTING.search(overrides.get("optimizer", "")):
        return Asked("", "", [], {"": overrides}, output)
    shared = overrides.filter(lambda key: key != "optimizer")
    return Asked("", "", _split_optimizers(overrides["optimizer"]), {"": shared}, output)


def _split_optimizers(text: str) -> list[str]:
    """Return the entries of `optimizer=`, which commas separate; raises ConfigError."""
    entries = [shlex.split(each)[0] if _QUOTED_ENTRY.fullmatch(each) else each for each in split_values(text)]
    if told := problem("optimizer", entries, CHECKS["optimizers"]):
        raise ConfigError(told)
    return entries


def _list_keys(value: Any) -> list[str] | None:
    keys = value if isinstance(value, list) else [value]
    return keys if all(map(TEXT.accepts, keys)) else None


def read(name: str, arguments: Sequence[str] = ()) -> Asked:
    """Return what a file says, given by its path or by the name of a packaged one below `conf/study`.

    `arguments` replace it: keys of the file, such as `trials=4`, `optimizer=adag,agn`, or settings of all runs.

    Raises:
        ConfigError: no such file, unknown keys, missing ones, or wrong values.
    """
    overrides = parse_request(arguments)
    if alone := overrides.select(*NEEDED, "settings", *RELATIONS):
        ways = "give optimizer=adag,agn, output=FOLDER, words of `distopt tune` such as trials=4, or settings of runs"
        raise ConfigError(f"{alone}: only the file has this key; {ways}")
    path = _path(name)
    given, first = read_yaml(path)
    if problems := [f"{path.name}: {told}" for told in _problems(given)]:
        raise ConfigError(problems)
    common = Overrides(given).select(*tuning.CHECKS).merge(parse_request(given.get("settings") or ""))
    if given.get(BY):
        common = common.merge({BY: ",".join(_list_keys(given[BY]) or ())})
    of_workloads = overrides.filter(lambda key: key not in ("optimizer", "output"))
    optimizers = [find_optimizer_file(path, each) for each in given["optimizers"]]
    if chosen := overrides.get("optimizer"):
        optimizers = _split_optimizers(chosen)
    unreported = tuple(given.get("unreported") or ())
    if not {*unreported} < {*given["workloads"]}:
        raise ConfigError(
            f"{path.name}: unreported={shown([*unreported])} must name some, but not all, of the workloads "
            f"{listed(given['workloads'])}"
        )
    return Asked(
        path.stem,
        first.lstrip("# ") if first.startswith("#") else path.stem,
        optimizers,
        {name: common.merge(parse_request(text), of_workloads) for name, text in given["workloads"].items()},
        Path(Overrides.parse(arguments).get("output") or given.get("output") or f"study/{path.stem}").expanduser(),
        _groups(given.get("transfer") or (), [*given["workloads"]], path),
        unreported,
    )


def read_yaml(path: Path) -> tuple[dict[str, Any], str]:
    """Return the keys and values of a file that a person wrote, and its first line; raises ConfigError."""
    try:
        read_mapping(path)  # refuses what is too large, too deep, or no mapping
        content = decoded(path.read_bytes())
        return yaml.load(content, _Loader) or {}, content.partition("\n")[0].rstrip()
    except BROKEN as error:
        raise ConfigError(f"{path}: cannot be read ({reason(error)})") from None


def split_name(arguments: Sequence[str]) -> tuple[str | None, list[str]]:
    """Return the study that the arguments of `distopt tune` begin with, if they do, and the overrides."""
    if arguments and not re.match(r"[+~]*[\w.@/]+=|~\w", arguments[0]):
        return arguments[0], list(arguments[1:])
    return None, list(arguments)


def find_optimizer_file(study: Path, optimizer: str) -> str:
    """Return an optimizer whose file is looked for beside the study's, and only then in the working directory."""
    found = re.match(r"([^\s\"']+\.py)(:\w+)?(?= |$)", optimizer)
    if not found or study.parent == Path() or not (file := study.parent / found[1]).is_file():
        return optimizer
    return shlex.quote(f"{file.absolute()}{found[2] or ''}") + optimizer[found.end() :]


def _groups(patterns: Sequence[str], names: Sequence[str], path: Path) -> tuple[tuple[str, ...], ...]:
    """Return the workloads that each pattern matches; raises ConfigError."""
    groups: dict[str, tuple[str, ...]] = {}
    for pattern in patterns:
        group, told = tuple(name for name in names if fnmatchcase(name, pattern)), f"{path.name}: transfer: {pattern}"
        if len(group) < 2:
            matched = f"only {group[0]}" if group else "no workload"
            raise ConfigError(f"{told} matches {matched}; give a pattern with * for at least two of {listed(names)}")
        for other, taken in groups.items():
            if both := [name for name in group if name in taken]:
                raise ConfigError(f"{told} and {other} both match {both[0]}; a workload can be in one group only")
        groups[pattern] = group
    return tuple(groups.values())


def _path(name: str) -> Path:
    """Return the path of a file, or of a packaged study."""
    packaged = descriptions("study")
    if name in packaged:
        return Path(str(resources.files("distopt.conf").joinpath("study", f"{name}.yaml")))
    if not name.lower().endswith((".yaml", ".yml")):
        raise ConfigError(unknown(f"study {name}", name, [*packaged, "FILE.yaml"]))
    return Path(name).expanduser()


def _problems(given: Mapping[str, Any]) -> list[str]:
    """Return what is wrong with the content of a study file."""
    found = [unknown(key, key, [*CHECKS], "key") for key in given if key not in CHECKS]
    found += [f"{key}: there are none; the file must have {CHECKS[key].words}" for key in NEEDED if not given.get(key)]
    left = {key: value for key, value in given.items() if key in CHECKS and (value or key not in NEEDED)}
    found += [told for key, value in left.items() if (told := problem(key, value, CHECKS[key]))]
    workloads = given.get("workloads")
    for name, text in workloads.items() if isinstance(workloads, dict) else ():
        if told := problem("workloads", name, NAME):
            found.append(told)
        elif not isinstance(text, str):
            found.append(f"workloads.{name} must be overrides in one line, such as dataset=digits workers=8")
    return found
