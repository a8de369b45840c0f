"""The page of all settings. One that several choices of a group share is described once."""

from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping

from distopt.config.overrides import GROUPS
from distopt.schema.choices import descriptions
from distopt.schema.dataset import SCHEMES
from scripts.references.config_files import ConfigFile, read_config_file, render_search_space
from scripts.references.markdown import escape, join_code, render_table

INTRODUCTION = """\
# Configuration reference

These are the defaults. Select a choice with `GROUP=NAME`, and set a key with `KEY=VALUE` or
`GROUP.KEY=VALUE`. `distopt run --cfg job` prints the result.
Each group begins with the settings that several of its choices share.
Optimizers have [their own pages](optimizers.md)."""


def render_page() -> Iterator[str]:
    """Yield the blocks of the page."""
    yield from (INTRODUCTION, "## Top level", *_render_file(read_config_file("config")))
    for group in GROUPS:
        if group not in ("optimizer", "experiment"):
            yield from _render_group(group)
    rows = [(f"`{name}`", escape(question)) for name, question in descriptions("experiment").items()]
    yield from ("## experiment", render_table(("`experiment=`", "question"), rows))


def _render_group(group: str) -> Iterator[str]:
    files = {name: read_config_file(f"{group}/{name}") for name in descriptions(group)}
    shared = _find_shared_settings(files)
    rows = [(f"`{key}`", notes, _name_choices(names, files)) for (key, notes), names in sorted(shared.items()) if notes]
    yield from (f"## {group}", render_table(("shared key", "notes", "choices"), rows))
    if group == "dataset":
        partitions = [(f"`{name}`", scheme.description) for name, scheme in SCHEMES.items()]
        yield from ("### Partitions", render_table(("`dataset.partition=`", "a worker gets"), partitions))
    for name, file in files.items():
        yield from (f"### `{group}={name}`", *_render_file(file, group, shared))


def _find_shared_settings(files: Mapping[str, ConfigFile]) -> dict[tuple[str, str], list[str]]:
    """Return the choices that have a key with the same notes, by key and notes, if there are several."""
    choices = defaultdict(list)
    for name, file in files.items():
        for setting in file.settings:
            choices[setting.key, setting.notes].append(name)
    return {meaning: names for meaning, names in choices.items() if len(names) > 1}


def _name_choices(names: Collection[str], offered: Collection[str]) -> str:
    others = [name for name in offered if name not in names]
    if len(others) >= len(names):
        return ", ".join(names)
    return f"all but {', '.join(others)}" if others else "all"


def _render_file(file: ConfigFile, group: str = "", shared: Collection[tuple[str, str]] = ()) -> Iterator[str]:
    yield from (*file.comments[:1], "\n".join(file.comments[1:]))
    if file.inherited:
        yield f"Defaults from: {join_code(file.inherited)}"
    own = [setting for setting in file.settings if (setting.key, setting.notes) not in shared]
    yield render_table(("key", "default", "notes"), [setting.cells for setting in own])
    if defaults := [f"{setting.key}={setting.default}" for setting in file.settings if setting not in own]:
        yield f"[Shared](#{group}): {join_code(defaults)}."
    yield from render_search_space(file)
