"""How a table of delimited text is written, from its first lines; settings other than `auto` take precedence."""

import csv
import re
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from itertools import chain, pairwise, zip_longest
from pathlib import Path
from typing import Any, NamedTuple

from distopt.datasets.cells import GAPS, decimal_of, folded, number, tidy
from distopt.readers.tabular import arff, quotation
from distopt.readers.tabular.options import TableOptions
from distopt.readers.tabular.precedent import Precedent, describe_inherited_decimal
from distopt.readers.tabular.quotation import SPACE, simplify_separator, simplify_separators
from distopt.system.files import text

SEPARATORS = (",", ";", "\t", "|", "::")
NAMED = {"tab": "\t", r"\t": "\t", "space": SPACE}
LINES, ENOUGH, FEWEST = 1000, 1 << 18, 30  # lines that are looked at, fewer beyond so many characters
LONGEST, WIDEST = 1 << 24, 100_000  # characters of a line, and columns
SUBHEADERS = 2  # most rows below the header that `_is_subheader` skips
DECLARED = re.compile(r'"?sep=(.)"?\s*')  # Excel's first line
LABELS = ("label", "labels", "target", "class", "y")  # names by which the label column is found
Row = list[str]
Given = Mapping[str, Any]  # the settings other than `auto`


class Dialect(NamedTuple):
    """The first five fields are the settings of the same names."""

    encoding: str
    skip_rows: int
    header: bool
    sep: str
    decimal: str
    names: list[str]  # of the columns; empty where the header has none
    first: int  # lines before the first sample
    regular: float  # the share of the first lines that have as many columns as the table
    skipped: Sequence[int] = ()  # the lines before the first sample that look like samples
    arff: bool = False
    subheaders: int = 0  # rows between the header and the first sample, such as units
    inherited: Sequence[str] = ()  # the settings that come from the first table, and that the file alone would not get
    categories: Mapping[str, list[str]] = {}  # of ARFF's nominal attributes; none of its strings
    is_quoted: bool = True  # False: quotation marks are part of the cells

    @property
    def settings(self) -> dict[str, Any]:
        """The settings that read a file so, and whether it lacks quoting."""
        settings = dict(zip(self._fields[:5], self, strict=False)) | {"sep": _name_separator(self.sep)}
        return settings if self.is_quoted else settings | {"quoting": False}


def _name_separator(sep: str) -> str:
    return next((name for name, each in NAMED.items() if each == sep), sep)


def detect(path: Path, options: TableOptions) -> Dialect:
    """Return the dialect of a file; raises one of `untrusted.BROKEN`."""
    given = {key: value for key in Dialect._fields[:5] if (value := getattr(options, key)) != "auto"}
    precedent = options.precedent or Precedent()
    inherited = []
    if "encoding" not in given and (detected := text.encoding(path)):
        given["encoding"] = precedent.choose_charset(detected)
        if not text.decodes_alike(path, given["encoding"], detected):
            inherited.append(f"dataset.encoding={given['encoding']}")
    encoding = str(text.encoding(path, given.get("encoding", "auto")))
    if given.get("header", True) and not given.get("skip_rows"):
        with text.opened(path, given.get("encoding", "auto")) as file:
            if attributes := arff.header(iter(lambda: file.readline(LONGEST), "")):
                return Dialect(encoding, 0, True, ",", ".", *attributes[:2], 1.0, arff=True, categories=attributes[2])
    lines, skipped = _lines(path, given.get("encoding", "auto")), given.get("skip_rows", 0)
    if "skip_rows" not in given and lines and (declared := DECLARED.fullmatch(lines[0])):
        given, skipped = {"sep": declared[1]} | given, 1
    sep = NAMED.get(given["sep"], given["sep"]) if "sep" in given else _separator(lines[skipped:])
    if precedent.has_other_separator(_name_separator(sep)):
        columns = Precedent(numbers=precedent.numbers, texts=precedent.texts)
        with suppress(ValueError):  # a file that is ambiguous alone inherits all the same
            return detect(path, options._replace(precedent=columns))
    is_quoted = sep != "\t" or not quotation.is_unquoted(path, encoding, lines, skipped)
    rows = {skipped + line: row for line, row in _rows(lines[skipped:], sep, is_quoted=is_quoted).items()}
    if not rows:
        raise ValueError("it holds no rows")
    width, regular = _width([*rows.values()])
    if width > WIDEST:
        raise ValueError(f"it has {width:,} columns, and at most {WIDEST:,} are read; save it as .npz or SVMlight")
    body = [row for row in rows.values() if len(row) == width]
    decimal = given.get("decimal") or _decimal(body, sep, precedent.decimal)
    title, first = _layout(rows, body, decimal, given, options, inherited)
    names = _names(rows[title], body, width) if title is not None else [*map(str, range(width))]
    if precedent.decimal and "decimal" not in given:
        samples = [row for line, row in rows.items() if line >= first and len(row) == width]
        decimal = precedent.choose_decimal(dict(zip(names, zip(*samples, strict=True), strict=False)))
        own = ""
        with suppress(ValueError):
            own = _decimal(body, sep, "")
        inherited += describe_inherited_decimal(chain.from_iterable(samples), decimal, own)
    before = [line for line, row in rows.items() if line < first and line != title and len(row) == width]
    lost = [line for line in before if _resembles_sample(rows[line], decimal)]
    if len(after := [row for line, row in rows.items() if line >= first]) >= FEWEST:
        regular = _width(after)[1]
    start = first if title is None else title
    subheaders = sum(start < line < first for line in rows)
    dialect = Dialect(encoding, start, title is not None, sep, decimal, names, first, regular, lost)
    return dialect._replace(subheaders=subheaders, inherited=inherited, is_quoted=is_quoted)


def _resembles_sample(row: Row, decimal: str) -> bool:
    """Return whether a row has several values, and most of them are numbers."""
    filled = sum(map(bool, row))
    return filled > 1 and 2 * sum(number(cell, decimal) is not None for cell in row) > filled


def _lines(path: Path, encoding: str) -> list[str]:
    lines, size = list[str](), 0
    with text.opened(path, encoding) as file:
        while len(lines) < (LINES if size < ENOUGH else FEWEST) and (line := file.readline(LONGEST)):
            if len(line) == LONGEST:
                raise ValueError(f"line {len(lines) + 1} is longer than {LONGEST:,} characters")
            lines.append(line)
            size += len(line)
    return lines


def _rows(lines: Sequence[str], sep: str, *, is_quoted: bool = True) -> dict[int, Row]:
    """Return the tidy cells of the rows that have any, by the number of lines before each."""
    csv.field_size_limit(max(csv.field_size_limit(), LONGEST))
    prepared = [simplify_separators(line, sep) for line in lines]
    quoting: Any = csv.QUOTE_MINIMAL if is_quoted else csv.QUOTE_NONE
    reader = csv.reader(prepared, delimiter=simplify_separator(sep), skipinitialspace=True, quoting=quoting)
    found, before = {}, 0
    try:
        for row in reader:
            if any(cells := [*map(tidy, row)]):
                found[before] = cells
            before = reader.line_num
    except csv.Error as error:
        raise ValueError(f"line {before + 1}: {error}") from None
    return found


def _width(rows: Sequence[Row]) -> tuple[int, float]:
    """Return the most common number of cells, of the later rows if two are equally common, and its share."""
    counted = [len(row) for row in reversed(rows) if not row[0].startswith("#")] or [*map(len, rows)]
    width, count = Counter(counted).most_common(1)[0] if counted else (0, 0)
    return width, count / max(1, len(counted))


def _separator(lines: Sequence[str]) -> str:
    """Return the separator that gives most rows equally many cells, of which the fewest hold other separators."""
    lines = quotation.remove_literal_marks(lines)

    def score(sep: str) -> float:
        rows = [*_rows(lines, sep).values()]
        width, regular = _width(rows)
        cells = [cell for row in rows[-FEWEST:] for cell in row]
        mixed = [cell for cell in cells if any(other in cell for other in SEPARATORS)]
        unclean = sum(number(cell, ",") is None and number(cell) is None for cell in mixed)
        return regular * (1 - unclean / len(cells) / 2) if width > 1 else 0

    scores = {sep: score(sep) for sep in SEPARATORS if any(sep in line for line in lines)}
    if (best := max(scores.values(), default=0)) < 0.4 and score(SPACE) > max(best, 0.7):
        return SPACE
    found = max(scores, key=scores.__getitem__) if best else ","
    tabs = scores.get("\t") and _width([*_rows(lines, "\t").values()])[1] == 1
    return "\t" if tabs and "\t" in lines[0] and found not in lines[0] else found  # which is then punctuation


def _decimal(body: Sequence[Row], sep: str, inherited: str) -> str:
    proven, open_ = decimal_of(cell for row in body for cell in row)
    commas = [cell for cell in open_ if "," in cell]
    if proven or inherited or sep == "," or not commas:
        return proven or inherited or "."
    doubtful = {*commas}
    columns = [column for column in zip(*body, strict=True) if not doubtful.isdisjoint(column)]
    if any(cell.lstrip("-").isdigit() for column in columns for cell in column):  # else both differ by a factor
        raise ValueError(f"{commas[0]} has a decimal comma or a thousands separator; set dataset.decimal=, or .")
    return ","


def _layout(
    rows: Mapping[int, Row], body: list[Row], decimal: str, given: Given, options: TableOptions, inherited: list[str]
) -> tuple[int | None, int]:
    """Return the line of the header, if there is one, and the first line after it and its subheaders.

    If the first table overrules this one's guess, the setting is added to `inherited`.
    """
    width, asked = len(body[0]), _asked(options)
    columns = [
        [cell for cell in column if cell.casefold() not in GAPS] for column in zip(*body[-LINES // 5 :], strict=True)
    ]
    numeric = [
        bool(each) and 2 * sum(number(cell, decimal) is not None for cell in each) >= len(each) for each in columns
    ]

    def words(row: Row) -> bool:
        """Return whether a row has words in most columns of numbers that it fills."""
        filled = [cell for cell, it in zip(row, numeric, strict=False) if it and cell.casefold() not in GAPS]
        return 2 * sum(number(cell, decimal) is None for cell in filled) > len(filled)

    filled = sum(map(bool, columns))
    places = [line for line, row in rows.items() if "skip_rows" in given or _belongs(row, width, filled, asked)] or [
        *rows
    ]
    leading = places[: next((i for i, line in enumerate(places) if not words(rows[line])), len(places))]
    if "skip_rows" in given or given.get("header") is False:
        leading = leading[:1]
    top = max(
        leading or places[:1], key=lambda line: (bool(asked & {*map(folded, rows[line])}), len({*rows[line]} - {""}))
    )
    has_header = bool(leading) or _names_columns(rows[top], columns, numeric, asked, decimal)
    if options.precedent and options.precedent.lacks_header(rows[top]) and not any(numeric):  # a rare word is no proof
        is_proven = len(body) >= FEWEST and _is_subheader([row for line, row in rows.items() if line >= top], decimal)
        if has_header and not is_proven and "header" not in given:
            inherited.append("dataset.header=false")
        has_header = is_proven
    if not given.get("header", has_header):
        return None, top
    below = [line for line in rows if line > max([top, *leading])]
    for _ in range(SUBHEADERS if options.precedent is not None and "skip_rows" not in given else 0):
        if below and _is_subheader([rows[line] for line in below], decimal):
            below.pop(0)
    return top, next(iter(below), max(rows) + 1)


def _is_subheader(rows: Sequence[Row], decimal: str) -> bool:
    """Return whether the first of some rows describes the columns, as a survey's row of `Response` does.

    Such a row has no number, and in several columns of categories a word that no later row has.
    """
    first, *later = rows
    if any(number(cell, decimal) is not None for cell in first):
        return False
    are_new = []
    for cell, column in zip(first, zip_longest(*later, fillvalue=""), strict=False):
        categories = {*column} - {""}
        is_checkbox = categories == {cell}  # which repeats its name if it is ticked
        if cell.casefold() not in GAPS and 0 < 4 * len(categories) <= len(column) and not is_checkbox:
            are_new.append(cell not in categories)
    return len(are_new) > 1 and all(are_new)


def _belongs(row: Row, width: int, filled: int, asked: set[str]) -> bool:
    """Return whether a row can be the header or the first sample, and is no title, note or comment."""
    cells = sum(map(bool, row))
    comment = row[0].startswith("#") and (len(row) != width or cells < filled)
    names = len(row) > 1 and all(row) and len(row) < width and bool(asked & {*map(folded, row)})  # too few of them
    return not comment and (names or (abs(len(row) - width) <= 1 and cells >= max(min(2, filled), filled * 2 // 3 - 1)))


def _names_columns(row: Row, columns: Sequence[Row], numeric: Sequence[bool], asked: set[str], decimal: str) -> bool:
    """Return whether a first row without words above numbers is a header all the same."""
    if len({*row}) < len(row):
        return False
    index = columns[0]
    if not row[0] and all(row[1:]) and len(index) > 2 and all(map(str.isdecimal, index)) and _counts_up(index):
        return True  # R and pandas give row numbers no name
    cells = [*zip(row, columns, numeric, strict=False)]
    alone = [cell for cell, column, it in cells if not it and column.count(cell) <= 1]  # as the name of categories is
    above = [
        cell
        for cell, column, it in cells
        if it and _is_word(cell) and sum(map(_is_word, column)) == column.count(cell) <= 1
    ]
    if asked & {*map(folded, alone)} or (asked | {"y"}) & {*map(folded, above)}:
        return True
    if _is_axis(
        [(cell, column) for cell, column, it in cells if it and not _is_word(cell)], decimal, bool(above or alone)
    ):
        return True
    if not any(numeric):
        few = [cell for cell, column, _ in cells if 4 * len({*column}) <= len(column)]
        return len(alone) == len(row) or bool({*alone} & {*few})
    counted = [cell for cell, _, it in cells if it and cell.isdecimal()]
    if len(counted) < max(2, sum(numeric)) or not _counts_up(counted):
        return False
    fractions = any("." in cell for column in columns for cell in column)
    return bool(alone) or fractions or [*map(int, counted[:3])] == [0, 1, 2]  # years, or pandas's positions


def _counts_up(cells: Row) -> bool:
    return all(b == a + 1 for a, b in pairwise(map(int, cells)))


def _is_word(cell: str) -> bool:
    return cell[:1].isalpha() and cell.casefold() not in {*GAPS, "inf"} and number(cell) is None


def _is_axis(cells: Sequence[tuple[str, Row]], decimal: str, named: bool) -> bool:
    """Return whether first cells are sorted numbers unlike the columns below, as wavelengths, years or doses are.

    Beside a cell that looks like a name (`named`), fewer of them are enough.
    """

    def parsed(texts: Iterable[str]) -> list[float]:
        return [value for each in texts if (value := number(each, decimal)) is not None]

    def ordered(values: Sequence[float]) -> bool:
        return len({a < b for a, b in pairwise(values)}) == 1

    axis = parsed(cell for cell, _ in cells)
    if len(axis) < max(len(cells), 3 if named else 6) or not ordered(axis):
        return False
    below = [parsed(column[1:][-FEWEST:]) for _, column in cells]
    if min(map(len, below)) < 5:
        return False
    ranges = [(2 * min(each) - max(each), 2 * max(each) - min(each)) for each in (parsed(c[1:]) for _, c in cells)]
    far = 2 * sum(not low <= value <= high for value, (low, high) in zip(axis, ranges, strict=True)) > len(axis)
    unsorted = 2 * sum(map(ordered, zip(*below, strict=False))) < min(map(len, below))
    even = len({f"{b - a:.3g}" for a, b in pairwise(axis)}) == 1
    return (named and far and (even or unsorted or len(axis) >= 6)) or (even and unsorted and (far or named))


def _asked(options: TableOptions) -> set[str]:
    """Return the names of columns that the settings mention, that the first table has, or that are looked for."""
    known = {name for name in (options.precedent or Precedent()).columns if _is_word(name)}
    return {folded(each) for each in options.named_columns if isinstance(each, str)} | known | {*LABELS} - {"y"}


def _names(header: Row, body: Sequence[Row], width: int) -> list[str]:
    """Return a name for each column. A header that lacks one is R's, without row names, or rows end in a separator."""
    names = [header[0].removeprefix("#").strip() or header[0], *header[1:]]
    if len(names) == width + 1 and header[0] == "#":
        return names[1:]
    if len(names) >= width:
        return names
    if width - len(names) > 1:
        raise ValueError("the first line names fewer columns than there are; set dataset.skip_rows or dataset.sep")
    return ["", *names] if any(row[-1] for row in body) else [*names, ""]
