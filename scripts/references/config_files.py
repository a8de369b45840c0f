"""The files of `conf/`, with their comments."""

import re
from collections.abc import Iterator
from functools import cache
from typing import Any, NamedTuple

import yaml

from distopt.config.spaces import Declared
from distopt.schema.choices import UNSEARCHED
from distopt.settings import flat
from scripts.references.markdown import escape, join_code
from scripts.references.source import ROOT


class Setting(NamedTuple):
    """A key of a file."""

    key: str
    default: str  # as the file spells it; empty for a key that only holds other keys
    notes: str  # its comment, in Markdown

    @property
    def cells(self) -> tuple[str, str, str]:
        """Its row in a table."""
        return f"`{self.key}`", self.default and f"`{self.default}`", self.notes


class ConfigFile(NamedTuple):
    """What the references show of a file."""

    comments: list[str]  # those at the top level, in Markdown
    inherited: list[str]  # its list `defaults`
    settings: list[Setting]
    tune: dict[str, Any]


@cache
def read_config_file(name: str) -> ConfigFile:
    """Read a file such as `optimizer/diloco`."""
    text = (ROOT / "conf" / f"{name}.yaml").read_text(encoding="utf-8").partition("\nhydra:")[0]
    content = yaml.safe_load(text)
    comments = [escape(comment) for comment in re.findall(r"^# (?!@)(.*)", text, re.MULTILINE)]
    entries = [entry for entry in content.get("defaults", ()) if not re.search("_self_|hydra", str(entry))]
    words = (entry if isinstance(entry, str) else yaml.safe_dump(entry).strip() for entry in entries)
    inherited = [word.removeprefix("override /").replace(": ", "=") for word in words]
    return ConfigFile(comments, inherited, list(_read_settings(yaml.compose(text), text)), content.get("tune") or {})


def render_search_space(file: ConfigFile, prefix: str = "") -> Iterator[str]:
    """Yield what `distopt tune` searches, and the special cases that it tries."""
    spaces = {key: space for key, space in file.tune.items() if key not in (*Declared._fields, UNSEARCHED)}
    spaces |= file.tune.get("momenta", {})
    if ranges := join_code(f"{prefix}{key}={space}" for key, space in flat(spaces).items()):
        inner = f"; also with `local={file.tune['local']}`" if file.tune.get("local") else ""
        if start := " ".join(f"{prefix}{key}={value}" for key, value in file.tune.get("start", {}).items()):
            inner += f"; second start `{start}`"
        yield f"Search space: {ranges}{inner}."
    for other, how in file.tune.get("includes", {}).items():
        overrides, condition = (how, "") if isinstance(how, str) else (how["set"], f", if that has `{how['when']}`")
        if "${" not in overrides and len(overrides.split()) <= 4:  # others serve the search, and no reader
            yield f"With `{overrides}` it is `{other}`{condition}."


def _read_settings(mapping: yaml.Node | None, text: str, prefix: str = "") -> Iterator[Setting]:
    """Yield each key, with the comment that ends its line and the indented comment lines after it."""
    for key, value in mapping.value if mapping else ():
        name = prefix + key.value
        if name in ("defaults", "format", "tune") or (name == "name" and value.value != "null"):
            continue
        nested = isinstance(value, yaml.MappingNode) and not value.flow_style
        comment = re.match(r":?(\n? +#.*)*", text[(key if nested else value).end_mark.index :])
        notes = escape(" ".join(re.findall(r"# (.*)", comment[0] if comment else "")))
        if not nested:
            yield Setting(name, text[value.start_mark.index : value.end_mark.index], notes)
            continue
        if notes:
            yield Setting(name, "", notes)
        yield from _read_settings(value, text, f"{name}.")
