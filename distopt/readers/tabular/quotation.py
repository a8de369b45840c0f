"""Quotation marks in delimited text: whether they quote cells, and whether a stray one would swallow rows.

All functions that take a path raise one of `untrusted.BROKEN`.
"""

import re
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from itertools import islice
from pathlib import Path

from distopt.datasets.cells import number, tidy
from distopt.system.files import text
from distopt.system.files.scans import Scan, scan_files
from distopt.system.files.untrusted import BLOCK, CSV_ROOM

SPACE, UNIT = " ", "\x1f"  # any run of blanks; what `::` becomes, as parsers want one character
EXAMINED, KEPT_LINES = 1000, 50  # most rows and enclosures that are compared, and most lines of each enclosure
ALIKE = 0.8  # share of an enclosure's lines that must look like rows
LONG = 10  # lines like rows that are no text, also in a file whose other cells have line breaks
_INSIDE = r'(?:[^"]++|"")*+'
_QUOTED_ROW = re.compile(rf'\s*(?:"{_INSIDE}"\s*){{2,}}')
_NO_QUOTED_CELL = re.compile(r'(?:^|\t) *"(?!(?:[^"\t]++|"")*+" *(?:\t|$))')  # although it begins like one
_SOUND = "sound"  # the result of a scan is never empty
Kind = tuple[bool, str]  # of a cell: whether a space precedes it, as after a comma in prose, and what it holds


def simplify_separators(line: str, sep: str) -> str:
    """Return a line whose cells are separated by the one character of `simplify_separator`."""
    if sep == SPACE:
        return " ".join(line.split())
    return line.replace("::", UNIT) if sep == "::" else line


def simplify_separator(sep: str) -> str:
    """Return the character by which a parser splits lines."""
    return UNIT if sep == "::" else sep


def remove_literal_marks(lines: Sequence[str]) -> Sequence[str]:
    """Return the first lines of a file without marks that would hide its tabs from the search for a separator."""
    start = _count_titles(lines)
    has_header = not start or '"' not in lines[start]  # else the tabs may be within quoted cells
    if has_header and _has_literal_marks(lines[start:]):
        return [line.replace('"', "") for line in lines]
    return lines


def _count_titles(lines: Sequence[str]) -> int:
    """Return the number of lines before the first one with the usual number of tabs."""
    tabs = [line.count("\t") for line in lines]
    usual = Counter(filter(None, tabs)).most_common(1)
    return tabs.index(usual[0][0]) if usual else 0


def _has_literal_marks(lines: Iterable[str]) -> bool:
    """Return whether all lines have equally many tabs, and some cell begins with a mark that does not quote it."""
    tabs, is_literal = None, False
    for line in filter(str.strip, lines):
        tabs = line.count("\t") if tabs is None else tabs
        if not tabs or line.count("\t") != tabs:
            return False
        if not is_literal and '"' in line:
            is_literal = _NO_QUOTED_CELL.search(line) is not None
    return is_literal


def is_unquoted(path: Path, encoding: str, first_lines: Sequence[str], skipped: int) -> bool:
    """Return whether the quotation marks of tab-separated text are part of its cells, as in corpora of sentences."""
    start = skipped + _count_titles(first_lines[skipped:])
    if any(map(_QUOTED_ROW.fullmatch, first_lines[skipped : start + 1])):  # R quotes the header, and escapes otherwise
        return False
    found = _scan_lines(path, encoding, start, "literal marks", lambda lines: str(_has_literal_marks(lines)))
    return found == str(True)


def refuse_stray_mark(path: Path, encoding: str, sep: str, width: int, start: int, first: int) -> None:
    """Raise ValueError with the line of a quotation mark that is never closed, or that encloses other rows.

    The table has `width` columns. Its header follows `start` lines, and its first sample `first` lines.
    """

    def describe(lines: Iterator[str]) -> str:
        simplified = (simplify_separators(line, sep) for line in lines)
        stray = _Survey(simplify_separator(sep), width, first).find_stray(enumerate(simplified, start + 1))
        return stray.describe() if stray else _SOUND

    found = _scan_lines(path, encoding, start, f"stray marks {sep, width, first}", describe)
    if found != _SOUND:
        raise ValueError(found)


def _scan_lines(path: Path, encoding: str, start: int, name: str, summarize: Callable[[Iterator[str]], str]) -> str:
    """Return what a function makes of the lines after `start`, once for each version of the file."""

    def read_lines() -> Iterator[str]:
        with text.opened(path, encoding, CSV_ROOM) as file:
            while lines := file.readlines(BLOCK):
                file.buffer.raw.restart()  # type: ignore[attr-defined]
                yield from lines

    def summarize_file(_: Iterator[bytes]) -> str:  # the scan's own chunks may be compressed
        has_marks = any(b'"' in block for block in text.blocks(path))
        return summarize(islice(read_lines(), start, None) if has_marks else iter(()))

    return scan_files([Scan(path, f"{name} {encoding} {start}", summarize_file)], f"reading {path.name}")[0]


@dataclass
class _Enclosure:
    """A row that quotation marks spread over several lines."""

    first: int  # the number of its first line, from 1
    lines: list[str]  # the first ones
    last: int | None = None  # None: it never ends
    is_malformed: bool = False  # text follows a closing mark, which no program writes

    def describe(self) -> str:
        problem = f"encloses the rows up to line {self.last}" if self.last else "is never closed"
        return f"line {self.first}: a quotation mark {problem}; close or remove it"


@dataclass
class _Survey:
    """Tells enclosed rows from a text with line breaks, by comparing its lines with the table's other rows."""

    sep: str
    width: int
    header_lines: int
    kinds: set[tuple[int, Kind]] = field(default_factory=set)  # that occur in each column

    def __post_init__(self) -> None:
        sep = re.escape(self.sep)
        cell = rf' *+(?:"{_INSIDE}"[^{sep}]*+|[^"{sep}][^{sep}]*+|)'
        self._closed_line = re.compile(rf"{cell}(?:{sep}{cell})*+")
        self._quoted_cell = re.compile(rf'(?<![^{sep}])( *)"{_INSIDE}" *(?={sep}|$)')
        self._text_after_mark = re.compile(rf'{_INSIDE}"[^{sep}\s]')

    def find_stray(self, lines: Iterator[tuple[int, str]]) -> _Enclosure | None:
        """Return the first enclosure of some numbered lines that a stray mark has opened."""
        suspects, count = list[_Enclosure](), 0
        for enclosure in self._list_enclosures(lines):
            if enclosure.last is None or (enclosure.is_malformed and self._has_width(enclosure.lines[0])):
                return enclosure
            if enclosure.first > self.header_lines and self.width > 1 and len(suspects) < EXAMINED:
                count += 1
                if _is_mostly(self._has_width, enclosure.lines):
                    suspects.append(enclosure)
        strays = [each for each in suspects if _is_mostly(self._resembles_row, each.lines)]
        if 2 * len(strays) <= count:  # among many texts with line breaks, a short one may resemble rows by chance
            strays = [each for each in strays if len(each.lines) >= LONG]
        return strays[0] if strays else None

    def _list_enclosures(self, lines: Iterator[tuple[int, str]]) -> Iterator[_Enclosure]:
        """Yield the rows of several lines, and note the `kinds` of the first other rows."""
        examined = 0
        for line_number, line in lines:
            if '"' in line and not self._closed_line.fullmatch(line):
                yield self._read_enclosure(_Enclosure(line_number, [line]), lines)
            elif examined < EXAMINED and line_number > self.header_lines:
                examined += 1
                self.kinds.update(enumerate(map(_classify_cell, self._split_line(line))))

    def _read_enclosure(self, enclosure: _Enclosure, lines: Iterator[tuple[int, str]]) -> _Enclosure:
        for line_number, line in lines:
            if len(enclosure.lines) < KEPT_LINES and line.strip():
                enclosure.lines.append(line)
            if '"' not in line:
                continue
            if self._text_after_mark.match(line):
                enclosure.is_malformed = True
            if self._closed_line.fullmatch(f'"{line}'):
                enclosure.last = line_number
                break
        return enclosure

    def _split_line(self, line: str) -> list[str]:
        """Return the cells of a line on its own, with a placeholder for each that is properly quoted."""
        return self._quoted_cell.sub(r"\1text", line.rstrip("\n")).split(self.sep)

    def _has_width(self, line: str) -> bool:
        return len(self._split_line(line)) == self.width

    def _resembles_row(self, line: str) -> bool:
        cells = self._split_line(line)
        kinds = {(i, _classify_cell(cell)) for i, cell in enumerate(cells) if cell != '"'}  # but for a ditto mark
        return len(cells) == self.width and (kinds <= self.kinds or not self.kinds)


def _classify_cell(cell: str) -> Kind:
    content = tidy(cell.replace('"', ""))
    if not content:
        return False, "empty"
    is_number = number(content) is not None or number(content, ",") is not None
    return cell.startswith(" "), "number" if is_number else "text"


def _is_mostly(test: Callable[[str], bool], lines: Sequence[str]) -> bool:
    return sum(map(test, lines)) >= ALIKE * len(lines)
