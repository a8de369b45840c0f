"""From docstrings and comments to Markdown."""

import re
from collections.abc import Iterable, Iterator, Sequence
from textwrap import dedent

CODE_WIDTH = 80  # characters that fit the site's column


def render_docstring(docstring: str) -> Iterator[str]:
    """Yield the blocks of a docstring: indented ones are code or equations, and sections such as `Args:` lists."""
    for block in re.split(r"\n\s*\n", docstring):
        title, _, rest = block.partition("\n")
        if block.startswith("    "):
            yield f"```text\n{dedent(block)}\n```"
        elif re.fullmatch(r"\w+:", title):
            yield title
            yield "\n".join("- " + escape(re.sub(r"^([*\w]+):", r"`\1`:", item)) for item in split_items(rest))
        else:
            yield escape(block)


def split_items(section: str) -> list[str]:
    """Return the items of a section such as `Args:`, each on one line."""
    return [" ".join(item.split()) for item in re.split(r"\n(?=\S)", dedent(section))]


def render_table(header: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """Return a table; nothing if it has no rows."""
    lines = ["| " + " | ".join(cell.replace("|", r"\|") for cell in row) + " |" for row in rows]
    return "\n".join([f"| {' | '.join(header)} |", "|---" * len(header) + "|", *lines]) if lines else ""


def join_code(words: Iterable[str]) -> str:
    """Return words as code spans, separated by commas."""
    return ", ".join(f"`{word}`" for word in words)


def capitalize(text: str) -> str:
    """Capitalize the first word, unless it is a symbol, an identifier or the name dist-keras."""
    return text[0].upper() + text[1:] if re.match(r"(?!dist-keras)(a |[a-z]{2,}([ ,-]|$))", text) else text


def escape(text: str) -> str:
    """Escape what Markdown would interpret outside code spans."""
    return re.sub(r"(`[^`]*`)|([*<$])", lambda found: found[1] or f"\\{found[2]}", text)
