"""What the text in a table's cell means: a number however it is written, a missing value, or a word."""

import inspect
import re
import unicodedata
from collections import Counter
from collections.abc import Iterable
from functools import lru_cache
from typing import TYPE_CHECKING, Any

import numpy as np

if TYPE_CHECKING:
    import pandas as pd

NUMBERS, CATEGORIES = "numbers", "categories"  # the types of a column
LEVELS, NAMED_LEVELS = 100, 1000  # most categories of a feature; of one that `dataset.features` names
STRAYS = 0.05  # share of words in a column of numbers
SAMPLED = 1000  # rows whose texts tell the decimal sign
#: what stands for a missing label, in lower case; `none` and `-` are often classes
UNLABELLED = frozenset(("", "?", "na", "n/a", "n.a.", "nan", "null", "<na>", "#n/a"))
GAPS = UNLABELLED | {"none", "missing", "-", "--", "–", "—", ".", "..", "#div/0!", "#value!", "#num!", "#ref!", r"\n"}
TRUTHS = {"true": 1.0, "false": 0.0}
_CURRENCY = r"(?:[A-Z]{0,2}[$¢£¥€₹₩₽₺₪₫฿]|USD|EUR|GBP|CHF|JPY|CNY|INR|CAD|AUD|kr\.?|zł)"
_AROUND = re.compile(
    rf"(\(?)([-+−]?) ?{_CURRENCY}? ?([-+−]?)([\d.,][\d.,'’ ]*?(?:[eE][-+]?\d+)?) ?(%|{_CURRENCY})?([-)]?)"
)
_DIGITS = re.compile(r"(?:(?:[1-9]\d{0,2}(?:[,'’ ]\d{2,3})*[,'’ ]\d{3}|\d+)(?:\.\d*)?|\.\d+)(?:[eE][-+]?\d+)?")
SWAPPED, _UNGROUPED = str.maketrans(".,", ",."), str.maketrans("", "", ",'’ ")


def list_gaps(
    na_values: Iterable[Any] | None, keep_default_na: bool, defaults: frozenset[str] = GAPS
) -> frozenset[str]:
    """Return the texts, in lower case, that stand for a missing value."""
    given = {str(value).casefold() for value in na_values or ()}
    return frozenset({"", *given, *(defaults if keep_default_na else ())})


def tidy(value: object) -> str:
    """Return a cell as text, composed and without stray spaces; 7.0 is 7."""
    text = str(int(value) if isinstance(value, float) and value.is_integer() else value)
    return " ".join(unicodedata.normalize("NFC", text).split())


def folded(value: object) -> str:
    """Return what all spellings of a word share."""
    return unicodedata.normalize("NFKC", tidy(value)).casefold()


def number(text: str, decimal: str = ".") -> float | None:
    """Return the number of a tidy text with a currency, a percent sign or thousands separators; None if it is none."""
    if not (match := _AROUND.fullmatch(text if text.isascii() else unicodedata.normalize("NFKC", text))):
        return None
    opening, sign, inner, digits, unit, closing = match.groups()
    digits = digits.translate(SWAPPED) if decimal == "," else digits
    if not _DIGITS.fullmatch(digits) or bool(opening) != (closing == ")"):
        return None
    value = float(digits.translate(_UNGROUPED)) / (100 if unit == "%" else 1)
    return -value if closing or {sign, inner} & {"-", "−"} else value


def decimal_of(texts: Iterable[str], preferred: str = ".") -> tuple[str | None, list[str]]:
    """Return the decimal sign that most tidy texts prove, if any do, and those that are two numbers, as 1,234 is.

    The `preferred` sign wins a tie.
    """
    votes, open_ = Counter[str](), []
    for text in (each for each in texts if "," in each or "." in each):
        readings = [sign for sign in ".," if number(text, sign) is not None]
        votes.update(readings if len(readings) == 1 else ())
        open_ += [text] * (len(readings) == 2)
    return (max(preferred + ".,", key=votes.__getitem__) if votes else None), open_


def distinct(column: "pd.Series") -> tuple[np.ndarray, list[str]]:
    """Return a column's different values as tidy texts, and the place of each row's; the last one is the empty text."""
    import pandas as pd

    codes, values = pd.factorize(column)
    return codes, [*map(tidy, np.asarray(values, object)), ""]


def numbers(column: "pd.Series", decimal: str, gaps: frozenset[str] = GAPS) -> tuple[np.ndarray, np.ndarray]:
    """Return a column as float64, NaN where it has no number, and where that is so for another text than a gap."""
    import pandas as pd

    if pd.api.types.is_numeric_dtype(column):
        values = column.to_numpy(np.float64, na_value=np.nan)
        return values if column.dtype == bool else _masked(values, gaps), np.zeros(len(column), bool)
    codes, texts = distinct(column)
    values = np.array(pd.to_numeric(pd.Series(texts, dtype=object), errors="coerce"), np.float64)
    for i in range(len(texts)) if decimal == "," else np.flatnonzero(np.isnan(values)):
        found = number(texts[i], decimal)
        values[i] = TRUTHS.get(texts[i].casefold(), values[i]) if found is None else found
    words = np.isnan(values) & np.array([text.casefold() not in gaps for text in texts])
    values = values[codes]
    if decimal == "," and column.dtype == object:  # a float among texts has no thousands separator
        parsed = np.array([isinstance(cell, float) for cell in column], bool)
        values[parsed] = column[parsed].to_numpy(np.float64)
    return _masked(values, gaps), words[codes]


def _masked(values: np.ndarray, gaps: frozenset[str]) -> np.ndarray:
    return np.where(np.isin(values, codes), np.nan, values) if (codes := _sentinels(gaps)) else values


@lru_cache(maxsize=8)
def _sentinels(gaps: frozenset[str]) -> list[float]:
    """Return the numbers, such as -999, that stand for a missing value."""
    infinite = [float(gap) for gap in gaps if re.fullmatch(r"[-+]?inf(inity)?", gap)]
    return [value for value in map(number, gaps) if value is not None] + infinite


def places(given: Iterable[Any], names: Iterable[Any], *, cased: bool = False) -> np.ndarray:
    """Return the place of each value among names, or -1.

    A value matches the same name, or else the only one that differs in case or spaces, or is the same number: one
    file's 007 is another's 7. With `cased`, as for identifiers, case counts.
    """
    asked, known = [*given], [*names]
    found = np.full(len(asked), -1)
    for spelled in (str, tidy if cased else folded, _value):
        if not len(lacking := np.flatnonzero(found < 0)):
            break
        place: dict[Any, int] = {}
        for i, name in enumerate(map(spelled, known)):
            place[name] = -1 if name in place else i
        found[lacking] = [place.get(spelled(asked[i]), -1) for i in lacking]
    return found


def _value(cell: Any) -> float | str:
    value = TRUTHS.get(folded(cell), number(text := tidy(cell)))
    return text if value is None or abs(value) >= 2**53 else value


def no_number(values: Any) -> str:
    """Return the first of some values that is no number, as text."""
    return next((text[:40] for text in map(tidy, np.ravel(values)) if number(text) is None), "")


def export_functions() -> str:
    """Return the Python with which an export reads cells. `parse` is `numbers` for one cell, and `find` is `places`."""
    shared = "".join(inspect.getsource(function) for function in (tidy, folded, number))
    return f"""import re, unicodedata
_AROUND = re.compile(r"{_AROUND.pattern}")
_DIGITS = re.compile(r"{_DIGITS.pattern}")
SWAPPED, _UNGROUPED = {SWAPPED}, {_UNGROUPED}
{shared}def parse(cell, decimal="."):
    value = number(tidy(cell), "." if isinstance(cell, float) else decimal)
    return {TRUTHS}.get(folded(cell), pd.to_numeric(tidy(cell), "coerce")) if value is None else value
def find(cell, names):
    alike = [n for n in names if folded(n) == folded(cell)] or [n for n in names if parse(n) == parse(cell) < 2**53]
    return alike[0] if len(alike) == 1 else tidy(cell)"""
