"""The labels and keys of a table's rows."""

import json
import shlex
from collections import Counter
from collections.abc import Sequence
from typing import TYPE_CHECKING

import numpy as np

from distopt.datasets.cells import UNLABELLED, distinct, folded, numbers
from distopt.datasets.labels import NAMED, RawLabels
from distopt.datasets.notes import Notes
from distopt.datasets.spec import InputFile
from distopt.datasets.tabular.frames import Frame
from distopt.datasets.tabular.options import TableOptions, TableSpec
from distopt.errors import DataError, listed

if TYPE_CHECKING:
    import pandas as pd

LONGEST = 1000  # characters; NumPy gives every label the memory of the longest one


def drop_unlabelled(frame: Frame, labels: Sequence[str], file: InputFile, options: TableOptions) -> tuple[Frame, int]:
    """Return the rows that have their labels, and the number of the others; without `clean` those raise DataError."""
    gaps, absent = options.list_gaps(UNLABELLED), np.zeros(len(frame.table), bool)
    for label in labels:
        column = frame.table[frame.column(label, "label", file.path)]
        worded = column.dtype.kind not in "fiub"
        absent |= column.isna().to_numpy() if worded else np.isnan(numbers(column, ".", gaps)[0])
        if not options.clean and absent.any():
            cause = f"missing in {absent.sum()} rows of {file.path}"
            raise DataError(f"dataset.label={label}: {cause}; set dataset.clean=true")
        if options.clean and worded:
            places, texts = distinct(column)
            absent |= np.array([text.casefold() in gaps for text in texts])[places]
    return frame._replace(table=frame.table[~absent]) if absent.any() else frame, int(absent.sum())


def labels_of(frame: Frame, first: Frame, labels: Sequence[str], file: InputFile, spec: TableSpec) -> np.ndarray:
    """Return the labels of labelled rows, shape (N,) or (N, labels); they are text if they are in the `first` table."""
    found, decimals = [], (first.decimal, frame.decimal)
    for label in labels:
        worded = numbers(first.table[label], decimals[0], spec.options.list_gaps(UNLABELLED))[1].any()
        column = frame.table[frame.column(label, "label", file.path)]
        found.append(_values(column, decimals[1], spec, file.path, is_text=bool(worded)))
    return found[0] if len(found) == 1 else np.stack(found, axis=1)


def keys_of(frame: Frame, name: str | None, file: InputFile, options: TableOptions) -> np.ndarray | None:
    """Return the values by which shards may differ; None if no column is named, or a validation table lacks it."""
    if name is None or (not file.is_training and frame.find(name) is None):
        return None
    column = frame.table[found := frame.column(name, "key", file.path)]
    if (missing := int(column.isna().sum())) and file.is_training:
        raise DataError(f"dataset.key={name}: missing in {missing} rows of {file.path}; remove them")
    if found not in frame.texts:
        return column.to_numpy()
    places, texts = distinct(column)
    return np.array(texts)[places] if options.clean else column.astype(str).to_numpy(str)


def unify_spellings(labels: RawLabels, notes: Notes) -> RawLabels:
    """Return labels of text in the most common spelling of each, and warn if some had another."""
    if any(y.dtype.kind != "U" for y in labels.parts):
        return labels
    found = [np.unique(y, return_inverse=True, return_counts=True) for y in labels.parts]
    counts = sum((Counter(dict(zip(names.tolist(), n.tolist(), strict=True))) for names, _, n in found), Counter())
    usual = {folded(name): name for name, _ in reversed(counts.most_common())}
    if not (others := [f"{name} as {usual[folded(name)]}" for name in counts if name != usual[folded(name)]]):
        return labels
    notes.warn(f"dataset.label={labels.columns[0]}: takes {listed(others, 5)}; dataset.clean=false keeps them apart")
    merged = [np.array([usual[folded(name)] for name in names.tolist()])[places] for names, places, _ in found]
    return labels._replace(parts=merged)


def warn_of_unlabelled(count: int, labels: Sequence[str], file: InputFile, spec: TableSpec, notes: Notes) -> None:
    """Warn if rows without a label were dropped."""
    warning = f"dataset.label={','.join(labels)}: missing in {count:,} rows of {file.path}, which are left out"
    if spec.offers("keep_default_na") and spec.options.keep_default_na:
        warning += "; if NA or null is a class, set dataset.keep_default_na=false"
    if count:
        notes.warn(warning)


def _describe_strays(strays: "pd.Series", spec: TableSpec, file: str) -> str:
    """Return the message for some words among numbers to predict."""
    words = distinct(strays)[1][:-1][:NAMED]
    gaps = json.dumps([*(spec.options.na_values or ()), *words], ensure_ascii=False, separators=(",", ":"))
    remedy = "dataset=csv " * (not spec.offers("na_values")) + shlex.quote(f"dataset.na_values={gaps}")
    cause = (
        f"is text such as {words[0][:40]!r} in {len(strays):,} rows of {file}, and dataset.kind=numbers needs numbers"
    )
    return f"dataset.label={strays.name}: {cause}; to leave these rows out, set {remedy}"


def _values(column: "pd.Series", decimal: str, spec: TableSpec, file: str, *, is_text: bool) -> np.ndarray:
    from pandas.api.types import is_integer_dtype, is_numeric_dtype

    if is_numeric_dtype(column):
        if not is_integer_dtype(column):
            return column.to_numpy(np.float64)
        return column.to_numpy(np.int64 if column.max() < 2**63 else np.uint64)  # float64 has not all of them
    places, texts = distinct(column)
    if max(map(len, texts)) > LONGEST:
        raise DataError(f"{file}: column {column.name} has labels of more than {LONGEST} characters; is it the label?")
    values, words = numbers(column, decimal, frozenset())
    if spec.kind == "numbers" and 0 < 2 * words.sum() < len(column):
        raise DataError(_describe_strays(column[words], spec, file))
    if not spec.options.clean:
        return column.astype(str).to_numpy(str)
    if is_text or words.any() or (spec.kind == "classes" and (abs(values) >= 2**53).any()):
        return np.array(texts)[places]
    return values.astype(np.int64) if (abs(values) < 2**53).all() and not (values % 1).any() else values
