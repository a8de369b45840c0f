"""What the pages of the manual ask their reader to type."""

import re
import shlex
from pathlib import Path

DOCS = Path(__file__).parents[2] / "docs"
BLOCK = re.compile(r"^```\w*\n(.*?)^```", re.MULTILINE | re.DOTALL)


def read(page: Path) -> str:
    """Return the text of a page."""
    return page.read_text(encoding="utf-8")


def blocks(page: Path, language: str = "") -> list[str]:
    """Return the code blocks in a language; commands have none, and their output has `text`."""
    return [found[1] for found in BLOCK.finditer(read(page)) if found[0].startswith(f"```{language}\n")]


def commands(page: Path) -> list[list[str]]:
    """Return the arguments of each `distopt` command of a page."""
    lines = re.findall(r"(?:^| )distopt ([^|\n]+)", "".join(blocks(page)).replace("\\\n", " "), re.MULTILINE)
    return [shlex.split(line, comments=True) for line in lines]


def write_sources(page: Path, folder: Path = Path()) -> None:
    """Write the Python files that a page shows with their name in a first comment."""
    for source in blocks(page, "python"):
        if named := re.match(r"# (\w+\.py)\n", source):
            (folder / named[1]).write_text(source, encoding="utf-8")
