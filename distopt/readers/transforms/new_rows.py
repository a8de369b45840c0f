"""The raw values of rows that a trained model has not seen, parsed as those of its table were."""

from typing import TYPE_CHECKING

from distopt.datasets.cells import GAPS, NUMBERS, SAMPLED, decimal_of, list_gaps, tidy
from distopt.datasets.encoding import Encoding
from distopt.readers.transforms.columns import ColumnEncoder
from distopt.readers.transforms.parsing import CellParser, Cells

if TYPE_CHECKING:
    import pandas as pd


def parse_new_rows(
    table: "pd.DataFrame", encoder: ColumnEncoder, trained: Encoding, what: str
) -> tuple[Cells, list[str]]:
    """Parse the columns of a trained model, given in order; also return warnings if they have new strays."""
    options, types = trained.cells, encoder.types
    given = options.get("na_values"), options.get("keep_default_na", True)
    gaps = dict.fromkeys(types, list_gaps(*given))
    gaps |= {name: list_gaps(*given, GAPS.difference(words)) for name, words in encoder.gap_words.items()}
    parser = CellParser(types, gaps, encoder.cased, trained)
    columns = [column for _, column in table.items()]
    texts = []
    for column, kind in zip(columns, types.values(), strict=True):
        if kind == NUMBERS and column.dtype.kind == "O":
            texts += [tidy(cell) for cell in column.head(SAMPLED) if isinstance(cell, str)]
    decimal = options.get("decimal", ".")
    values = parser.parse(columns, decimal_of(texts, decimal)[0] or decimal, what)
    warnings = [] if parser.known_strays.issuperset(parser.findings["words"]) else parser.describe_strays(types)
    return Cells(values, list(types), parser.findings["levels"], {}), warnings
