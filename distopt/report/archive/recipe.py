"""The commands that repeat some runs in another folder, and the user's files that they need.

An ordinary run is repeated from its stored settings, under its folder's name. A search is repeated by its command.
"""

import os
import posixpath
import re
import shlex
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from distopt import plugins
from distopt.analysis.comparison.concealed import VARIABLE
from distopt.analysis.comparison.sources import is_of_tuning
from distopt.errors import listed
from distopt.records import ANSWERED
from distopt.report.archive.places import Places
from distopt.runs import code
from distopt.runs.commands import Command, read_commands
from distopt.runs.environment import RESOLVER, map_texts
from distopt.runs.identity import WITHIN, select_reads
from distopt.runs.results import Run
from distopt.runs.schema import EXTENDED
from distopt.schema import Text, texts
from distopt.settings import changed, flat
from distopt.system.files.bundle import Bundle

#: overrides that name the author's cluster or trackers; without them the same runs are made on the reader's machine
LOCAL = re.compile(r"\+*((launcher\.)?address|[cg]pus_per_trial|hydra[./]launcher[\w.]*|trackers(_output)?)=")
OUTPUT = "results"  # also in place of a folder that the environment named
SETTINGS = "settings"  # the archive's folder with the configuration of each run, beside that of the project


@dataclass
class Step:
    """A command, with the contents that the user's files had then, by their places in the archive."""

    line: str
    files: dict[str, bytes] = field(default_factory=dict)
    origin: str = ""  # the author's command

    def accepts(self, other: "Step") -> bool:
        """Return whether another step repeats this one."""
        return self.line == other.line and all(self.files.get(name, text) == text for name, text in other.files.items())


class Recipe(NamedTuple):
    """What repeats some runs."""

    places: Places
    steps: list[Step]  # in the order in which the commands were given
    outputs: list[str]  # the folders that they write
    import_paths: list[str]  # of modules that commands name, and that are not in the top folder
    caveats: list[str]  # what they cannot repeat
    settings: dict[Run, tuple[str, dict[str, Any]]]  # the name and content of each run's file in `SETTINGS`

    @property
    def files(self) -> dict[str, bytes]:
        """The user's files as they were last, and below `versions/N/` each edited one as step N first needs it."""
        last = {name: text for step in self.steps for name, text in step.files.items()}
        versions = {
            self._name_version(name, step): step.files[name] for step in self.steps for name in self._list_edited(step)
        }
        return last | versions

    def write_script(self, last_line: str) -> str:
        """Return a shell script that takes all steps, and fails if one does."""
        lines = ["#!/bin/sh", 'cd "$(dirname "$0")" || exit', "failed="]
        for path in self.import_paths:
            lines.append(f'export PYTHONPATH="$PWD"/{shlex.quote(path)}"${{PYTHONPATH:+:$PYTHONPATH}}"')
        origin = ""
        for number, step in enumerate(self.steps, start=1):
            if step.origin not in ("", origin, step.line):
                lines.append("# made by: " + " ".join(step.origin.split()))
            origin = step.origin
            for name in self._list_edited(step):
                lines.append(shlex.join(["cp", self._name_version(name, step), f"./{name}"]) + " || exit")
            lines.append(f'{step.line} || failed="$failed {number}"')
        lines += [f"{last_line} || exit", '[ -z "$failed" ] || { echo "failed steps:$failed" >&2; exit 1; }']
        return "\n".join(lines) + "\n"

    def _name_version(self, name: str, step: Step) -> str:
        first = next(i for i, other in enumerate(self.steps, start=1) if other.files.get(name) == step.files[name])
        return f"versions/{first}/{name}"

    def _list_edited(self, step: Step) -> list[str]:
        files = step.files.items()
        return [name for name, text in files if any(other.files.get(name, text) != text for other in self.steps)]


def build_recipe(runs: Sequence[Run]) -> Recipe:
    """Return the recipe of runs; raises ResultsError if a run's copy of the user's code is damaged."""
    runs = sorted(runs, key=lambda run: str(run.info.get("started")))
    commands = {run: read_commands(run.folder) for run in runs}
    sources = {run: code.read_copies(run.folder, run.config) for run in runs}
    top = next((command.folder for run in runs for command in commands[run]), os.getcwd())
    places = _choose_places(runs, commands, sources, top)
    recipe = Recipe(places, [], [], [], _list_missing(runs, commands, sources), {})
    repeated: set[str] = set()  # the author's folders of ordinary runs, which keep their names
    for run in runs:
        command, output = next(iter(commands[run]), None), _locate_output(run, commands[run])
        folder = command.folder if command else top
        _add_settings(recipe, run, os.path.join(output, run.folder.name), folder, repeated)
        if command and command.arguments[0] != "run":
            step = _repeat_search(recipe, run, command)
        elif run.status in ANSWERED and (command or not is_of_tuning(run)):
            step = _repeat_run(recipe, run, folder)
            repeated.add(os.path.join(output, run.folder.name))
        else:
            continue
        step.files |= _place_code(sources[run], places)
        step.origin = _spell(command, places) if command else ""
        if earlier := next((other for other in recipe.steps if other.accepts(step)), None):
            earlier.files |= step.files
        else:
            recipe.steps.append(step)
    outputs = {places.find(_locate_output(run, commands[run])) or "." for run in runs}
    bundles = [each for run in runs for each in sources[run].values()]
    roots = {places.find(each.root) or "." for each in bundles if _is_module(each)}
    roots |= {places.find(root) or "." for each in bundles for root in each.other_roots.values()}
    caveats = [*dict.fromkeys(recipe.caveats)]
    return recipe._replace(outputs=sorted(outputs), import_paths=sorted(roots - {"."}), caveats=caveats)


def remove_local_settings(config: Mapping[str, Any]) -> dict[str, Any]:
    """Return a configuration without the author's cluster and trackers."""
    address = {"launcher.address": None} if "address" in config.get("launcher", {}) else {}
    return changed(config, {"trackers": [], "trackers_output": None, "resume": None, **address})


def _add_settings(recipe: Recipe, run: Run, path: str, working_folder: str, repeated: set[str]) -> None:
    """Add the configuration that makes a run at a path again, with caveats if it needs a run that is not repeated."""
    config = remove_local_settings(run.config) | {"name": run.folder.name, "output": os.path.dirname(path)}
    config["seeds"] = None
    reasons = [str(entry.get("reason")) for entry in run.info.get("resumed") or ()]
    for shorter in [reason.removeprefix(EXTENDED) for reason in reasons if reason.startswith(EXTENDED)][-1:]:
        config["resume"] = next((folder for folder in sorted(repeated) if os.path.basename(folder) == shorter), None)
        if config["resume"] is None:
            recipe.caveats.append(f"the script cannot resume {shorter}, so it trains the longer run from its start")
    for key, file in WITHIN.items():
        if config.get(key) and os.path.normpath(config[key]).removesuffix(f"/{file}") not in repeated:
            source = recipe.places.anonymize(config[key])
            recipe.caveats.append(f"the script does not make {key}={source}; add that run to the report, or supply it")
    name = f"{len(recipe.settings) + 1}-" + re.sub(r"[^\w-]", "_", run.folder.name, flags=re.ASCII)
    recipe.settings[run] = name, map_texts(config, lambda text: recipe.places.anonymize(text, working_folder))


def _repeat_run(recipe: Recipe, run: Run, working_folder: str) -> Step:
    """Return the step of an ordinary run: a sweep of one, which is skipped once it has finished."""
    (name, config), place = recipe.settings[run], recipe.places.find(working_folder) or "."
    files = posixpath.relpath(f"/{SETTINGS}", f"/project/{place}")
    line = shlex.join(["distopt", "run", "-m", "--config-dir", files, "--config-name", name])
    if not run.finished:  # to diverge again is no failure
        info = f"./{config['output']}/{config['name']}/run.json"
        line += " || " + shlex.join(["grep", "-q", f'"status": "{run.status}"', info])
    return Step(_enter_folder(place, line))


def _repeat_search(recipe: Recipe, run: Run, command: Command) -> Step:
    line = _spell(command, recipe.places)
    if RESOLVER in str(run.config.get("output")):
        line += f" output={OUTPUT}"
    if (command.study or command.config_dir) and not command.files:
        recipe.caveats.append(f"the configuration files of `{line}` were not recorded; add them")
    place = recipe.places.find(command.folder) or "."
    return Step(_enter_folder(place, line), _place_configuration(command, recipe.places))


def list_inputs(run: Run) -> dict[str, str]:
    """Return the files and folders that a run read, by setting; any other absolute path is taken for one too."""
    unread = texts(Text.PLACE) | {"resume"} | plugins.named(run.config).keys()
    settings = {key: value for key, value in flat(run.config).items() if isinstance(value, str) and key not in unread}
    return {key: text for key, text in settings.items() if key in texts(Text.SOURCE) or re.match(r"~?/.+", text)}


def _choose_places(
    runs: Sequence[Run],
    commands: Mapping[Run, Sequence[Command]],
    sources: Mapping[Run, Mapping[str, Bundle]],
    top: str,
) -> Places:
    folders: dict[str, str] = {}
    inputs: dict[str, str] = {}
    for run in runs:
        folders[_locate_output(run, commands[run])] = "results"
        for each in sources[run].values():
            if not each.checksum:
                folders |= dict.fromkeys(map(os.path.normpath, (each.root, *each.other_roots.values())), "code")
        for command in commands[run]:
            folders[command.folder] = "project"
            if command.config_dir:
                folders[command.config_dir] = "config"
            for argument in command.arguments:  # a tuning writes each workload into a folder below it
                if argument.lstrip("+").startswith("output="):
                    folders[command.locate(argument.partition("=")[2].strip("'\""))] = "results"
            if command.study:
                folders[os.path.dirname(_locate_output(run, commands[run]))] = "results"
                folders[os.path.dirname(command.study)] = "study"
        for key, path in list_inputs(run).items():
            located = commands[run][0].locate(path) if commands[run] else os.path.abspath(path)
            inputs[located] = "data" if key == "dataset.root" else os.path.basename(located)
    places = Places(top)
    for path in sorted(folders, key=len):
        places.add(path, folders[path])
    for path, name in inputs.items():
        places.add(path, name)
    return places


def _locate_output(run: Run, commands: Sequence[Command]) -> str:
    """Return the folder into which a run was written, wherever it is now."""
    output = str(run.config.get("output") or OUTPUT)
    output = OUTPUT if RESOLVER in output else output
    return commands[0].locate(output) if commands else os.path.abspath(output)


def _spell(command: Command, places: Places) -> str:
    kept = [places.anonymize(argument, command.folder) for argument in command.arguments if not LOCAL.match(argument)]
    return shlex.join(["distopt", *kept])


def _enter_folder(folder: str, line: str) -> str:
    return line if folder == "." else f"(mkdir -p ./{shlex.quote(folder)} && cd ./{shlex.quote(folder)} && {line})"


def _place_configuration(command: Command, places: Places) -> dict[str, bytes]:
    texts = {places.find(path): places.relocate(text, command.folder) for path, text in command.files.items()}
    return {place: text.encode(errors="replace") for place, text in texts.items() if place}


def _place_code(sources: Mapping[str, Bundle], places: Places) -> dict[str, bytes]:
    """Return the user's source files. A pickled function is none, and may hold anything that its notebook had."""
    return {
        posixpath.normpath(f"{places.find(each.find_root(name))}/{name}"): text
        for each in sources.values()
        if not each.checksum
        for name, text in each.files.items()
    }


def _is_module(sources: Bundle) -> bool:
    return bool(sources.module) and not sources.checksum


def _list_missing(
    runs: Sequence[Run], commands: Mapping[Run, Sequence[Command]], sources: Mapping[Run, Mapping[str, Bundle]]
) -> list[str]:
    """Return what the runs have no record of."""
    caveats = []
    if unrecorded := sum(not commands[run] and is_of_tuning(run) for run in runs):
        caveats.append(f"{unrecorded} runs of a tuning record no command, so the script does not repeat them")
    if cut_off := sum(run.status not in ANSWERED and not is_of_tuning(run) for run in runs):
        caveats.append(f"{cut_off} of {len(runs)} runs failed or were interrupted, and the script does not repeat them")
    settings = [remove_local_settings(run.config) | {"output": None, "name": None} for run in runs]
    if variables := sorted(set(VARIABLE.findall(str(settings)))):
        caveats.append(f"the script needs the environment variables {listed(variables)}, whose values are left out")
    if reads := {key.partition(":")[2] for run in runs for key in select_reads(run.info.get("contents") or {})}:
        names = sorted(map(os.path.basename, reads))
        caveats.append(f"the code reads {listed(names, 5)}, which data.csv lists and the archive does not include")
    absent = {
        plugins.short(name): None
        for run in runs
        for name in plugins.named(run.config).values()
        if name not in sources[run] or sources[run][name].checksum
    }
    if absent:
        caveats.append(f"no source file is included for {listed(absent)}, which came from a notebook or a package")
    return caveats
