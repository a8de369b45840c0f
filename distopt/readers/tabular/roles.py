"""What each column of a table is for: the label, a feature of numbers or of categories, a text, or nothing."""

import re
from collections.abc import Sequence
from typing import TYPE_CHECKING, NamedTuple

import numpy as np

from distopt.datasets.cells import CATEGORIES, LEVELS, NAMED_LEVELS, NUMBERS, STRAYS, folded, numbers
from distopt.datasets.encoding import Source
from distopt.datasets.spec import InputFile
from distopt.errors import DataError, listed
from distopt.readers.labels import has_fractions
from distopt.readers.tabular.dialect import LABELS
from distopt.readers.tabular.frames import Frame, list_columns
from distopt.readers.tabular.options import TableOptions, TableSpec
from distopt.readers.tabular.spellings import are_slips, count_spellings
from distopt.readers.transforms.columns import ColumnEncoder

if TYPE_CHECKING:
    import pandas as pd

ONE_TEXT, ROW_NUMBERS = "one text", "row numbers"  # why a column is left out
FEW = 10  # different values up to which a column of numbers and words may be categories
CLASSES = 30  # most different values of a column that is taken for the label unasked
COUNTING = 10  # rows from which a column that counts them is no accident
IDENTIFIER = re.compile(r"(?i:(.*[\W_])?(id|idx|index|no|nr|row|rownames|number|#)\.?)|.*[a-z](Id|ID)")
DOCUMENTS = ("text", "content", "document")  # names of a column of documents


class Roles(NamedTuple):
    """The columns of a table by their use."""

    features: dict[str, str]  # NUMBERS or CATEGORIES by name, in order
    labels: list[str]
    key: str | None
    left_out: dict[str, str]  # why, by name
    named: Sequence[str] = ()  # the features in `dataset.categorical`
    cased: Sequence[str] = ()  # the features whose categories may differ in case alone


def roles_of(frame: Frame, spec: TableSpec, source: Source) -> Roles:
    """Return the roles of a training table's columns; a trained model dictates the features. Raises DataError."""
    file, chosen = spec.file.path, spec.options.features
    trained = ColumnEncoder.restore(source.encoding)
    if chosen is None and not trained:  # any column may be a feature
        frame.require_sound(frame.faults)
    labels, key = labels_in(frame, spec, source), key_in(frame, spec)
    categorical = [frame.column(name, "categorical", file) for name in spec.options.categorical or ()]
    categorical = [name for name in categorical if name not in labels or spec.kind != "classes"]
    if trained:
        types = dict(zip(frame.find_all(trained.types), trained.types.values(), strict=True))
        if others := [name for name in categorical if types.get(name) != CATEGORIES]:
            raise source.refusal(f"has no categorical feature {others[0]}", "leave it out of dataset.categorical")
        named = [
            name for name, own in zip(trained.types, frame.find_all(trained.types), strict=True) if own in categorical
        ]
        return _as_trained(frame, spec, source, Roles(trained.types, labels, key, {}, named, trained.cased))
    if chosen is not None:
        names = [frame.column(name, "features", file) for name in chosen]
        if both := [name for name in names if name in labels]:
            raise DataError(f"dataset.label={both[0]}: is also one of dataset.features")
    else:
        names = _besides(frame, *labels, key, *frame.apart)
    decimal = frame.decimal
    found = {name: _type(frame.table[name], decimal, spec.options, named=chosen is not None) for name in names}
    for name in found.keys() & {*categorical, *(frame.categorical if spec.options.follows_schema else ())}:
        is_named = chosen is not None or name in categorical
        is_one_text = found[name] == ONE_TEXT and frame.table[name].nunique() == 1
        if not is_one_text and _fits_one_hot(frame, name, spec.options, is_named):
            found[name] = CATEGORIES
    if others := [name for name in categorical if found.get(name) != CATEGORIES]:
        cause = f"is no label of classes, and no feature with 2 to {NAMED_LEVELS:,} different values in {file}"
        raise DataError(f"dataset.categorical={others[0]}: {cause}; leave it out")
    features = {name: what for name, what in found.items() if what in (NUMBERS, CATEGORIES)}
    left_out = {name: what for name, what in found.items() if name not in features}
    if left_out and chosen is not None:
        name, why = next(iter(left_out.items()))
        raise DataError(f"dataset.features={name}: cannot be a feature in {file} ({why}); leave it out")
    unasked = _besides(frame, *names, *labels, key)
    left_out |= {name: frame.apart.get(name, "not in dataset.features") for name in unasked} | frame.unread
    if not features:
        has = listed([f"{name} ({why})" for name, why in left_out.items()], 5) or "none"
        way = "; to classify texts, set model=hf" * ("text" in has)
        raise DataError(f"dataset.file={file}: no feature besides the label {', '.join(labels)}; others: {has}{way}")
    encoded = [name for name, kind in features.items() if kind == CATEGORIES]
    cased = [name for name in encoded if name in categorical or _is_cased(frame, name, spec.options)]
    return Roles(features, labels, key, left_out, categorical, cased)


def _is_cased(frame: Frame, name: str, options: TableOptions) -> bool:
    """Return whether categories that differ in case stay apart. In doubt they do, since that loses nothing."""
    return frame.is_literal(name, options) or not are_slips(count_spellings(frame.table[name], options.list_gaps()))


def _fits_one_hot(frame: Frame, name: str, options: TableOptions, is_named: bool) -> bool:
    """Return whether a column that is said to be categorical has few enough values; an identifier has too many."""
    column = frame.table[name]
    counts = count_spellings(column, frame.list_gaps(name, options))
    most = NAMED_LEVELS if is_named else min(NAMED_LEVELS, max(FEW, len(column) / 2))
    return options.clean and 0 < len(counts) <= most


def _as_trained(frame: Frame, spec: TableSpec, source: Source, roles: Roles) -> Roles:
    """Return roles with the features of a trained model, and all other columns left out."""
    file, own = spec.file.path, frame.find_all(roles.features)
    if lacking := [name for name, found in zip(roles.features, own, strict=True) if found is None]:
        raise source.refusal(f"has the feature {listed(lacking, 5)}, which {file} lacks", "add or rename the column")
    if both := [name for name in roles.labels if name in own]:
        raise source.refusal(f"has the label {both[0]} as a feature", "choose another dataset.label")
    if (chosen := spec.options.features) and {frame.column(name, "features", file) for name in chosen} != {*own}:
        raise source.refusal(f"has the features {listed(roles.features, 5)}", "leave out dataset.features")
    others = dict.fromkeys(_besides(frame, *own, *roles.labels, roles.key), "no feature of the trained model")
    return roles._replace(left_out=others | frame.unread)


def _besides(frame: Frame, *names: str | None) -> list[str]:
    taken = {*names}
    return [name for name in frame.table.columns if name not in taken]


def key_in(frame: Frame, spec: TableSpec) -> str | None:
    """Return the column by which shards may differ, if one is named; raises DataError."""
    return None if spec.key is None else frame.column(spec.key, "key", spec.file.path)


def is_labelled(frame: Frame, options: TableOptions) -> bool:
    """Return whether the settings name a label, or a column has the name of one."""
    return options.label is not None or any(map(frame.find, LABELS))


def labels_in(frame: Frame, spec: TableSpec, source: Source) -> list[str]:
    """Return the columns of `dataset.label`, or else the one with a label's name, or the only one that can be it.

    Raises:
        DataError: there is no such column, or several could be meant.
    """
    _require_flat_table(frame, spec.file.path)
    if (given := spec.options.label) is not None:
        return [frame.column(name, "label", spec.file.path) for name in (given if isinstance(given, list) else [given])]
    if named := next(filter(frame.find, LABELS), None):
        return [frame.column(named, "label", spec.file.path)]
    names = _besides(frame, *frame.apart, key_in(frame, spec))
    if (features := source.encoding.columns) is not None:
        names = _besides(frame, *frame.apart, key_in(frame, spec), *frame.find_all(features.tolist())) or names
    fitting = [name for name in names if has_classes(frame.table[name])]
    ends = [name for name in dict.fromkeys(names[:1] + names[-1:]) if name in fitting]  # where labels are by custom
    if frame.detected.get("header") is False:
        fitting = ends = [name for name in ends if name in frame.texts] or ends
    if len(fitting) == len(ends) == 1 and spec.kind == "classes":
        return ends
    remedy = f"choose one of {list_columns(names)}" if names else "add one"
    raise DataError(f"dataset.label: {spec.file.path} has no column called label; {remedy}{suggest_ratings(frame)}")


def suggest_ratings(frame: Frame) -> str:
    """Return the end of a message about the label, if the columns may be user, item, rating and perhaps a time."""
    columns = [column for _, column in frame.table.items()]
    if len(columns) not in (3, 4) or columns[2].name in frame.texts:
        return ""
    if any(has_fractions(column.dropna().to_numpy()) for column in columns[:2]):
        return ""
    names = " ".join(f"dataset.{role}={i}" for i, role in enumerate(("user", "item", "rating")))
    positions = f" {names}" if frame.detected.get("header") is not False else ""
    return f"; if the columns are user, item and rating, set dataset=ratings model=factorisation{positions}"


def _require_flat_table(frame: Frame, file: str) -> None:
    """Raise DataError if the samples are inside lists or objects, so that no choice of columns can help."""
    is_one_object = frame.detected.get("format") == "jsonl" and len(frame.table) == frame.detected.get("files") == 1
    if frame.unread and (is_one_object or frame.table.columns.empty):
        fields = listed([f"{name} ({kind})" for name, kind in frame.unread.items()], 5)
        raise DataError(
            f"dataset.file={file}: has its data in {fields}, and a table needs a number or a text in each cell; save "
            "one flat row per sample, or return a list of (features, label) pairs from a function, and set "
            "dataset=./data.py:FUNCTION instead of dataset.file"
        )


def documents_in(frame: Frame, file: InputFile, options: TableOptions) -> str | None:
    """Return the column of `dataset.text`, or one with the name of documents; raises DataError."""
    if (given := options.text) is not None:
        return frame.column(given, "text", file.path)
    return next((found for name in DOCUMENTS if (found := frame.find(name)) in frame.texts), None)


def counts_rows(values: np.ndarray) -> bool:
    """Return whether values are consecutive whole numbers, each of them once, in any order."""
    return len(values) >= COUNTING and bool((np.diff(np.sort(values)) == 1).all() and values[0] == np.floor(values[0]))


def has_classes(column: "pd.Series") -> bool:
    """Return whether a column has few different words or whole numbers."""
    values, words = numbers(column, ".")
    whole = words.any() or not has_fractions(values[~np.isnan(values)])
    return bool(whole) and 2 <= column.nunique() <= min(CLASSES, len(column) / 2)


def _type(column: "pd.Series", decimal: str, options: TableOptions, *, named: bool) -> str:
    """Return NUMBERS, CATEGORIES, or why a column is no feature."""
    from pandas.api.types import is_numeric_dtype

    if not options.clean:
        return NUMBERS if is_numeric_dtype(column) else "text"
    values, words = numbers(column, decimal, gaps := options.list_gaps())
    there = values[~np.isnan(values)]
    if not (present := len(there) + int(words.sum())):
        return "no values"
    strays = words.sum() <= STRAYS * present
    if strays or (2 * len(there) > present and column[words].nunique() <= 3 and len(np.unique(there)) > FEW):
        judged = not named and options.index_col is not False and IDENTIFIER.fullmatch(str(column.name))
        return ROW_NUMBERS if judged and counts_rows(there) else NUMBERS
    spellings = count_spellings(column, gaps)
    levels = len({*map(folded, spellings)})
    if levels == 1 and present == len(column) and are_slips(spellings):
        return ONE_TEXT
    return (
        CATEGORIES if levels <= (NAMED_LEVELS if named else min(LEVELS, present / 2)) else f"{levels:,} different texts"
    )
