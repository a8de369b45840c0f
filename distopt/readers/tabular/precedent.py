"""One rule for every table after the first: what it does not itself prove comes from the first.

The first table is that of a trained model, or else the first shard of the training file. A file with another separator
has another dialect, and inherits only the columns. A run warns if a file alone would be read otherwise.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

from distopt.datasets.cells import NUMBERS, SWAPPED, decimal_of, folded, number
from distopt.datasets.encoding import Encoding
from distopt.readers.transforms.columns import ColumnEncoder


class Precedent(NamedTuple):
    """How the first table was read; empty for the first table itself. The names of columns are `folded`."""

    decimal: str = ""
    charset: str = ""  # its text encoding
    numbers: tuple[str, ...] = ()  # columns of numbers, however they are written
    texts: tuple[str, ...] = ()  # columns that are read as text, so that the category 1.10 does not become 1.1
    separator: str = ""  # or the name of a format without one; empty if it is unknown
    literal: Mapping[str, Sequence[str]] = {}  # its declared columns, each with its values that elsewhere mean a gap

    @classmethod
    def restore(cls, trained: Encoding) -> "Precedent":
        """Return that of a trained model."""
        types = encoder.types if (encoder := ColumnEncoder.restore(trained)) else {}
        numbers = tuple(folded(name) for name, kind in types.items() if kind == NUMBERS)
        texts = tuple(folded(name) for name, kind in types.items() if kind != NUMBERS)
        charset = "" if trained.charset is None else str(trained.charset)
        separator = "" if trained.separator is None else str(trained.separator)
        literal = {folded(name): words for name, words in encoder.gap_words.items()} if encoder else {}
        return cls(trained.cells.get("decimal", ""), charset, numbers, texts, separator, literal)

    @property
    def columns(self) -> set[str]:
        """The names of all known columns."""
        return {*self.numbers, *self.texts}

    def has_other_separator(self, separator: str) -> bool:
        """Return whether a later table with this separator is known to have another dialect."""
        return self.separator not in ("", separator)

    def lacks_header(self, row: Sequence[str]) -> bool:
        """Return whether the columns are named by their positions, and the first row of a later table is not these."""
        return all(map(str.isdecimal, self.columns)) and not self.columns.issubset(row)

    def choose_decimal(self, columns: Mapping[str, Sequence[str]]) -> str:
        """Return the decimal sign of a later table, given the tidy texts of its columns.

        The known columns of numbers decide, as in a prediction. If they have neither sign, the unknown columns do.
        """
        by_name = {folded(name): cells for name, cells in columns.items()}
        for names in (self.numbers, by_name.keys() - self.columns):
            proven, ambiguous = decimal_of((cell for name in names for cell in by_name.get(name, ())), self.decimal)
            if proven or ambiguous:
                return proven or self.decimal
        return self.decimal

    def choose_charset(self, detected: str) -> str:
        """Return the text encoding of a later table."""
        return detected if is_unicode(detected) or not self.charset or is_unicode(self.charset) else self.charset


def is_unicode(charset: str) -> bool:
    """Return whether a file's bytes prove a text encoding; any other one they only suggest."""
    return charset.lower().startswith("utf")


def describe_inherited_decimal(cells: Iterable[str], decimal: str, own: str) -> list[str]:
    """Describe an inherited decimal sign that changes one of some tidy cells; `own` is the sign of the file alone."""
    for cell in cells if decimal != own else ():
        if (value := number(cell, decimal)) is not None and value != number(cell, decimal.translate(SWAPPED)):
            return [f"dataset.decimal='{decimal}', by which {cell} is {value:g}"]
    return []
