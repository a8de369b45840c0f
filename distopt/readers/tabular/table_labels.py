"""The labels and keys of a table's rows."""

import re
from collections import Counter
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

import numpy as np

from distopt.datasets.cells import UNLABELLED, distinct, folded, numbers, places, tidy
from distopt.datasets.notes import Notes
from distopt.datasets.spec import InputFile
from distopt.errors import DataError, listed
from distopt.readers.labels import NAMED, RawLabels, has_fractions
from distopt.readers.tabular.frames import Frame
from distopt.readers.tabular.options import TableOptions, TableSpec
from distopt.readers.tabular.spellings import are_slips, describe_merging, group_spellings

if TYPE_CHECKING:
    import pandas as pd

LONGEST = 1000  # characters; NumPy gives every label the memory of the longest one
INTEGER = re.compile(r"0|-?[1-9][0-9]{0,17}")  # as Python writes it, so that it loses nothing as a number


def drop_unlabelled(frame: Frame, labels: Sequence[str], file: InputFile, spec: TableSpec) -> tuple[Frame, int]:
    """Return the rows that have their labels, and the number of the others; without `clean` those raise DataError."""
    options, absent = spec.options, np.zeros(len(frame.table), bool)
    for label in labels:
        column = frame.table[name := frame.column(label, "label", file.path)]
        gaps = frame.list_gaps(name, options, UNLABELLED) if spec.kind == "classes" else options.list_gaps(UNLABELLED)
        worded = column.dtype.kind not in "fiub"
        absent |= column.isna().to_numpy() if worded else np.isnan(numbers(column, ".", gaps)[0])
        if not options.clean and absent.any():
            cause = f"missing in {absent.sum()} rows of {file.path}"
            raise DataError(f"dataset.label={label}: {cause}; set dataset.clean=true")
        if options.clean and worded:
            codes, texts = distinct(column)
            absent |= np.array([text.casefold() in gaps for text in texts])[codes]
    return frame._replace(table=frame.table[~absent]) if absent.any() else frame, int(absent.sum())


def labels_of(frame: Frame, first: Frame, labels: Sequence[str], file: InputFile, spec: TableSpec) -> np.ndarray:
    """Return the labels of labelled rows, shape (N,) or (N, labels); they are text if they are in the `first` table."""
    found, decimals = [], (first.decimal, frame.decimal)
    for label in labels:
        worded = numbers(first.table[label], decimals[0], spec.options.list_gaps(UNLABELLED))[1].any()
        column = frame.table[frame.column(label, "label", file.path)]
        is_declared = _is_declared(first, label, spec)
        if is_declared and column.dtype.kind == "f" and has_fractions(column.to_numpy()):
            column = column.map(tidy)
        found.append(_values(column, decimals[1], spec, file.path, is_text=is_declared or bool(worded)))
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
    codes, texts = distinct(column)
    return np.array(texts)[codes] if options.clean else column.astype(str).to_numpy(str)


def _is_declared(frame: Frame, label: str, spec: TableSpec) -> bool:
    """Return whether the file or `dataset.categorical` says that the values of a column are the classes."""
    is_named = label in map(frame.find, spec.options.categorical or ())
    return spec.kind == "classes" and (is_named or frame.is_literal(label, spec.options))


def settle_classes(labels: RawLabels, frames: Mapping[InputFile, Frame], spec: TableSpec, notes: Notes) -> RawLabels:
    """Return the labels of some tables as they are declared, or else in one spelling each; raises DataError."""
    label, last = labels.columns[0], frames[spec.files[-1]]
    if not _is_declared(frames[spec.file], label, spec):
        return _unify_spellings(labels, spec, notes)
    labels = labels._replace(are_declared=True)
    if all(y.dtype.kind != "U" for y in labels.parts):
        return labels
    found = [np.unique(y, return_inverse=True) for y in labels.parts]
    names = [[*map(tidy, values.tolist())] for values, _ in found]
    if last.find(label) not in last.categorical:  # a later file without a schema may have 7 for 07
        matches = places(names[-1], names[0]).tolist()
        names[-1] = [name if i < 0 else names[0][i] for name, i in zip(names[-1], matches, strict=True)]
    dtype = np.int64 if all(map(INTEGER.fullmatch, {*names[0], *names[-1]})) else str
    parts = [np.array(texts).astype(dtype)[codes] for texts, (_, codes) in zip(names, found, strict=True)]
    return labels._replace(parts=parts)


def _unify_spellings(labels: RawLabels, spec: TableSpec, notes: Notes) -> RawLabels:
    """Return labels of text in the most common spelling of each, and warn if some had another; raises DataError."""
    if any(y.dtype.kind != "U" for y in labels.parts):
        return labels
    found = [np.unique(y, return_inverse=True, return_counts=True) for y in labels.parts]
    counts = sum((Counter(dict(zip(names.tolist(), n.tolist(), strict=True))) for names, _, n in found), Counter())
    if not (groups := group_spellings(counts)):
        return labels
    label, given = labels.columns[0], spec.options.categorical
    named = spec.advise("label", label) + " " if spec.options.label != label else ""
    apart = named + spec.advise("categorical", [*(given or ()), label])
    if spec.kind == "classes" and given is not False and not are_slips(counts):
        merging = "spell them alike" if given else f"set {named}{spec.advise('categorical', False)}"
        raise DataError(
            f"dataset.label={label}: {listed(groups[0], NAMED)} differ only in case in {labels.origin}; for different "
            f"classes set {apart}; for one class {merging}"
        )
    notes.warn(f"dataset.label={label}: takes {describe_merging(groups)}; to keep them apart, set {apart}")
    usual = {folded(name): name for name, _ in reversed(counts.most_common())}
    merged = [np.array([usual[folded(name)] for name in names.tolist()])[codes] for names, codes, _ in found]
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
    remedy = spec.advise("na_values", [*(spec.options.na_values or ()), *words])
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
    codes, texts = distinct(column)
    if max(map(len, texts)) > LONGEST:
        raise DataError(f"{file}: column {column.name} has labels of more than {LONGEST} characters; is it the label?")
    values, words = numbers(column, decimal, frozenset())
    if spec.kind == "numbers" and 0 < 2 * words.sum() < len(column):
        raise DataError(_describe_strays(column[words], spec, file))
    if not spec.options.clean:
        return column.astype(str).to_numpy(str)
    if is_text or words.any() or (spec.kind == "classes" and (abs(values) >= 2**53).any()):
        return np.array(texts)[codes]
    return values.astype(np.int64) if (abs(values) < 2**53).all() and not (values % 1).any() else values
