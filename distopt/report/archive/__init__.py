"""One zip file for reviewers: report, tables, commands, the user's code, versions and data hashes, all anonymous."""

import getpass
import io
import platform
import re
import shlex
import zipfile
from collections.abc import Mapping, Sequence
from contextlib import suppress
from os.path import normpath
from pathlib import Path

import pandas as pd
import yaml

from distopt import plugins
from distopt.errors import listed
from distopt.report import page
from distopt.report.archive.anonymous_page import build_page_content
from distopt.report.archive.places import Places, has_absolute_path
from distopt.report.archive.recipe import SETTINGS, Recipe, build_recipe, list_inputs
from distopt.report.comparison.compare import Comparison
from distopt.report.table import render
from distopt.runs import code
from distopt.runs.commands import read_commands
from distopt.runs.results import Run
from distopt.system.files.generated import GeneratedFile

FOLDER = "project"  # of the archive, with all that the commands read and write
SCRIPT = f"{FOLDER}/commands.sh"
ARCHIVE = GeneratedFile("archive.zip", rf"PK\x03\x04.{{26}}README\.md.*{SCRIPT}")  # the names of two entries
APART = ("python", "distopt")  # which a reviewer does not get from a package index
GENERIC_NAMES = ("root", "user", "localhost")  # which identify nobody, and occur in any code
README = """\
# Results made with distopt

| file | content |
|---|---|
| `report.html` | findings, curves and tables; open it in a browser |
| `tables/` | `table.csv` has a row for each configuration, as `distopt compare --format csv` prints it |
| `project/` | `commands.sh`, with the code and the configuration files that it needs |
| `settings/` | the whole configuration of each run, from which the script repeats it |
| `requirements.txt` | the versions of Python, distopt and the libraries |
| `data.csv` | the data and weights, which are not included, with their hashes; check a file with `b2sum` |

To repeat the experiments, install these versions, and put the files of `data.csv` at their paths below `project/`.
Then run:

    sh project/commands.sh

It writes `project/reproduced.csv`, and fails if a step does. For simulated runs that file equals `tables/table.csv`, up
to rounding. Runs on the wall clock have other times, and asynchronous ones another order of updates.
"""


def build_archive(comparison: Comparison, runs: Sequence[Run], options: Sequence[str]) -> tuple[bytes, list[str]]:
    """Return the archive of a comparison, and warnings about what it lacks or may give away.

    Args:
        comparison: of the runs that the report shows.
        runs: these and, of tunings, the trials, whose commands are needed too.
        options: those of `distopt compare` that give this comparison.

    Raises:
        ResultsError: a run's copy of the user's code is damaged.
    """
    shown = [run for group in comparison.groups for run in group.runs]
    runs = [*dict.fromkeys([*shown, *filter(_is_of_search, runs)])]  # without copies and superseded attempts
    recipe = build_recipe(runs)
    requirements, version_caveats = _list_requirements(runs)
    caveats = [*recipe.caveats, *version_caveats]
    shows_result = "--trials" in options or any(group.tuning for group in comparison.groups)
    if not shows_result and any(map(_is_of_search, shown)):
        caveats.append("the script repeats a whole search, of which this report shows only runs, so tables may differ")
    folders = [f"./{folder}" for folder in recipe.outputs]
    compare = shlex.join(["distopt", "compare", *folders, *map(recipe.places.anonymize, options)])
    generated = {
        "README.md": README + "".join(f"\nNote: {caveat}.\n" for caveat in caveats),
        "requirements.txt": requirements,
        "data.csv": _list_data(shown, recipe.places),
        SCRIPT: recipe.write_script(f"{compare} --format csv > reproduced.csv"),
        **_render_tables(comparison, recipe.places),
        **_render_settings(shown, recipe),
    }
    own = {f"{FOLDER}/{name}": text for name, text in recipe.files.items()}
    files = {name: text.encode(errors="replace") for name, text in generated.items()} | own
    warnings = [*caveats, *_find_identifying(files, own, runs)]
    files["report.html"] = page.fill(build_page_content(comparison, recipe)).encode(errors="replace")
    return _compress(files), warnings


def _is_of_search(run: Run) -> bool:
    return any(command.arguments[0] != "run" for command in read_commands(run.folder)[:1])


def _render_tables(comparison: Comparison, places: Places) -> dict[str, str]:
    tables = {"table": comparison.rows, "profile": comparison.profile}
    if not any(group.tuning for group in comparison.groups):  # which has one setting of each optimizer
        tables["sensitivity"] = comparison.sensitivity
    return {
        f"tables/{name}.csv": places.anonymize(render(table, "csv")) for name, table in tables.items() if len(table)
    }


def _render_settings(runs: Sequence[Run], recipe: Recipe) -> dict[str, str]:
    files = dict(recipe.settings[run] for run in runs)
    return {f"{SETTINGS}/{name}.yaml": yaml.safe_dump(config, sort_keys=False) for name, config in files.items()}


def _list_requirements(runs: Sequence[Run]) -> tuple[str, list[str]]:
    """Return a requirements file with the versions of the latest run, and a caveat if earlier runs had others."""
    versions: dict[str, list[str]] = {}
    for run in sorted(runs, key=lambda run: str(run.info.get("started"))):
        for package, version in (run.info.get("versions") or {}).items():
            versions.setdefault(package, []).append(str(version).partition("+")[0])  # no index has a local build
    lines = [f"# {name} {used[-1]}" if name in APART else f"{name}=={used[-1]}" for name, used in versions.items()]
    mixed = [f"{name} ({listed(dict.fromkeys(used))})" for name, used in versions.items() if len(set(used)) > 1]
    caveats = [f"the runs used several versions of {listed(mixed)}"] if mixed else []
    return "".join(f"{line}\n" for line in lines), caveats


def _list_data(runs: Sequence[Run], places: Places) -> str:
    """Return a table of inputs. One that code loads, such as a built-in data set, has a name in place of a path."""
    rows = []
    for run in runs:
        paths = list_inputs(run)
        for key, content in (run.info.get("contents") or {}).items():
            setting, _, file = key.partition(":")
            if file:
                copy = code.read_copies(run.folder, run.config).get(plugins.named(run.config).get(setting, ""))
                rows.append((setting, places.anonymize(normpath(Path(copy.root if copy else "", file))), content))
            elif not plugins.KEYS.fullmatch(key):
                group = run.config.get(key.partition(".")[0])
                name = group.get("id") or group.get("name") if isinstance(group, dict) else None
                rows.append((key, places.anonymize(str(paths.pop(key, name))), content))
        rows += [(key, places.anonymize(path), "") for key, path in paths.items()]
    return render(pd.DataFrame(list(dict.fromkeys(rows)), columns=["setting", "source", "hash"]), "csv")


def _find_identifying(files: Mapping[str, bytes], own: Mapping[str, bytes], runs: Sequence[Run]) -> list[str]:
    """Return warnings of names and paths in the user's own files, commands and settings, which are never rewritten."""
    names = {platform.node(), *(str((run.info.get("host") or {}).get("name") or "") for run in runs)}
    with suppress(OSError, KeyError):  # a container's user may have no name
        names.add(getpass.getuser())
    texts = {file: f"{file}\n{content.decode(errors='replace')}" for file, content in files.items()}
    warnings = []
    for name in sorted(names - {"", *GENERIC_NAMES}):
        word = re.compile(rf"(?<![a-z0-9]){re.escape(name)}(?![a-z0-9])", re.IGNORECASE)
        if telling := [file for file, text in texts.items() if word.search(text)]:
            warnings.append(f"the user or host name {name} occurs in {listed(telling, 3)}; check before you share it")
    if with_paths := [file for file in own if has_absolute_path(own[file].decode(errors="replace"))]:
        warnings.append(f"an absolute path occurs in your {listed(with_paths, 3)}; check before you share it")
    return warnings


def _compress(files: Mapping[str, bytes]) -> bytes:
    """Return a zip file whose entries have no date and no owner."""
    with zipfile.ZipFile(buffer := io.BytesIO(), "w") as archive:
        for name, content in files.items():
            entry = zipfile.ZipInfo(name)
            entry.external_attr = (0o100755 if name == SCRIPT else 0o100644) << 16
            archive.writestr(entry, content, zipfile.ZIP_DEFLATED)
    return buffer.getvalue()
