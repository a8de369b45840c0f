"""Warnings about a table that may not be read as its author meant. None of them changes the samples."""

import re
from collections.abc import Mapping

import numpy as np

from distopt.datasets.cells import NUMBERS, folded
from distopt.datasets.mapped import chunks
from distopt.datasets.notes import abridge
from distopt.errors import listed
from distopt.readers.tabular.conversion import Columns
from distopt.readers.tabular.dialect import LABELS
from distopt.readers.tabular.frames import Frame
from distopt.readers.tabular.options import TableOptions, TableSpec
from distopt.readers.tabular.roles import COUNTING, Roles, documents_in, has_classes, suggest_ratings

MOST = 3  # examples in a warning
NUMERIC_CODES = "is categories or text by its file's schema, but is read as numbers"
OUTLIER, MANY = 0.9, 50  # share of the target's variance that one row may have, among at least so many
SENTINELS = (-99, -999, -9999, -99999, 999, 9999, 99999, 999999)  # customary codes of a missing value
METADATA = re.compile(r".*(source|lang|split|set|domain|licen[cs]e|dump|year|date|version|url|count|length|title).*")


def describe_inheritance(inherited: Mapping[str, str]) -> list[str]:
    """Warn of the files that are read like the first table, and otherwise than alone; see `Frame.inherited`."""
    if not inherited:
        return []
    return [
        f"{listed([*inherited], MOST)}: read like the first table, with {next(iter(inherited.values()))}, and "
        "otherwise than alone; set that to confirm it, or save all files in one dialect"
    ]


def of_label(frame: Frame, label: str, options: TableOptions) -> list[str]:
    """Warn of a label that was guessed by its values."""
    if options.label is not None or folded(label) in LABELS:
        return []
    remedy = "set it to be sure" + (suggest_ratings(frame) if frame.detected.get("header") is False else "")
    return [f"dataset.label: column {label} is taken, as it looks like classes; {remedy}"]


def of_documents(frame: Frame, spec: TableSpec) -> list[str]:
    """Warn if a table is taken for a corpus, though its texts seem to have classes."""
    text = documents_in(frame, spec.file, spec.options)
    used = text, spec.key and frame.find(spec.key)
    others = [name for name in frame.table.columns if name not in used and not METADATA.fullmatch(folded(name))]
    if not (label := next((name for name in others if has_classes(frame.table[name])), None)):
        return []
    return [
        f"dataset.text: column {text} is taken as a corpus for a language model; confirm it with "
        f"{spec.advise('text', text)}, or classify the texts with model=hf {spec.advise('label', label)}"
    ]


def of_values(values: Columns, roles: Roles, spec: TableSpec) -> list[str]:
    """Warn of codes for missing values, and of one target that dominates its variance."""
    x, y, _ = values
    target = spec.kind == "numbers" and y.ndim == 1 and y.dtype.kind in "fiu" and np.isfinite(y).all()
    numeric = np.array([kind == NUMBERS for kind in roles.features.values()])
    names = [*np.array([*roles.features])[numeric], *roles.labels[: int(target)]]
    if len(y) <= COUNTING or not names:
        return []
    code, other = np.zeros((2, len(names)))
    for start, some in chunks(x):
        columns = np.c_[some[:, numeric], y[start : start + len(some)]] if target else some[:, numeric]
        rows = np.nan_to_num(columns)
        sizes = np.abs(rows)
        extreme = rows[sizes.argmax(axis=0), np.arange(len(names))]
        code = np.where(np.abs(extreme) > np.abs(code), extreme, code)
        rest = (rows != code) & (rows * np.sign(code) > 0) if np.isin(code, SENTINELS).any() else True
        other = np.maximum(other, sizes.max(axis=0, where=rest, initial=0))
    found = [
        f"column {names[j]} has {code[j]:g}, far from its other values; if that means missing, set "
        + spec.advise("na_values", [*(spec.options.na_values or ()), int(code[j])])
        for j in np.flatnonzero(np.isin(code, SENTINELS) & (np.abs(code) > 4 * other))
    ]
    if target and len(y) >= MANY and (squares := (y - y.mean()) ** 2).max() > OUTLIER * squares.sum():
        found.append(
            f"the outlier {y[squares.argmax()]:g} makes {squares.max() / squares.sum():.0%} of the variance of "
            f"{names[-1]}, and so inflates the unit of rmse; remove its row, or name it in dataset.na_values"
        )
    return abridge(found)


def describe_numeric_codes(frame: Frame, roles: Roles, spec: TableSpec) -> list[str]:
    """Warn of features of numbers that their file declares as categories, or as text if that has few values."""
    options = spec.options
    texts = [] if "sep" in frame.detected else [name for name in frame.texts if has_classes(frame.table[name])]
    numeric = frame.find_all([name for name, role in roles.features.items() if role == NUMBERS])
    declared = {*frame.categorical, *texts} if options.categorical is not False and options.clean else ()
    names = [str(name) for name in numeric if name in declared]
    one_hot = spec.advise("categorical", [*(options.categorical or ()), *names])
    remedy = f"for one-hot features set {one_hot}, and otherwise {spec.advise('categorical', False)}"
    return [f"column {listed(names, MOST)} {NUMERIC_CODES}; {remedy}"] if names else []
