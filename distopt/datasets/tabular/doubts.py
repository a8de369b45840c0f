"""Warnings about a table that may not be read as its author meant. None of them changes the samples."""

import re
from collections.abc import Iterator, Mapping, Sequence

import numpy as np

from distopt.datasets.cells import CATEGORIES, NUMBERS, SAMPLED, distinct, folded, number, tidy
from distopt.datasets.mapped import chunks
from distopt.datasets.notes import abridge
from distopt.datasets.tabular.conversion import Columns
from distopt.datasets.tabular.dialect import LABELS, NAMED
from distopt.datasets.tabular.frames import Frame
from distopt.datasets.tabular.options import TableOptions, TableSpec
from distopt.datasets.tabular.roles import (
    COUNTING,
    FEW,
    IDENTIFIER,
    ONE_CATEGORY,
    Roles,
    documents_in,
    has_classes,
    suggest_ratings,
)
from distopt.errors import listed

MOST = 3  # examples in a warning
NUMERIC_CODES = "is categories or text by its file's schema, but is read as numbers"
FOOTER = 5  # last rows, among which a summary is sought
OUTLIER, MANY = 0.9, 50  # share of the target's variance that one row may have, among at least so many
SENTINELS = (-99, -999, -9999, -99999, 999, 9999, 99999, 999999)  # customary codes of a missing value
OUTCOMES = (*LABELS, "outcome", "survived", "churn", "diagnosis", "response", "result", "species", "sentiment")
METADATA = re.compile(r".*(source|lang|split|set|domain|licen[cs]e|dump|year|date|version|url|count|length|title).*")
SUMMARY = re.compile(r"(grand |sub-?)?(totals?|totaal|totale|sum|summe|gesamt|mean|average|avg|median|合计|合計):?")
QUANTITY = re.compile(r"[<>~≤≥]? ?[-+$€£]?\d[\d.,]*( ?[^\W\d][^\d ]{0,5}| ?°.?|[*+])?")  # as 12 kg, or <0.5


def of_table(frame: Frame, values: Columns, roles: Roles, spec: TableSpec) -> Iterator[str]:
    """Yield the warnings about the rows and values of a training or validation table."""
    yield from of_rows(frame, roles.labels)
    yield from of_header(frame, spec.options)
    yield from of_values(values, roles, spec)
    yield from describe_merged_categories(frame, roles, spec.options)


def describe_inheritance(inherited: Mapping[str, str]) -> list[str]:
    """Warn of the files that are read like the first table, and otherwise than alone; see `Frame.inherited`."""
    if not inherited:
        return []
    return [
        f"{listed([*inherited], MOST)}: read like the first table, with {next(iter(inherited.values()))}, and "
        "otherwise than alone; set that to confirm it, or save all files in one dialect"
    ]


def of_label(frame: Frame, label: str, options: TableOptions) -> list[str]:
    """Warn of a label that was guessed by its values, or by its name while another column could be meant."""
    if options.label is not None:
        return []
    if folded(label) not in LABELS:
        remedy = "set it to be sure" + (suggest_ratings(frame) if frame.detected.get("header") is False else "")
        return [f"dataset.label: column {label} is taken, as it looks like classes; {remedy}"]
    names = [n for n in frame.table.columns if n not in frame.apart and not IDENTIFIER.fullmatch(n)] or [label]
    weak = folded(label) in ("class", "y")  # also a ticket's class, and a coordinate
    rivals = [name for name in names if folded(name) in (OUTCOMES if weak else ("label", "labels", "target"))]
    rivals = [name for name in rivals if folded(name) != "y" or has_classes(frame.table[name])]
    if weak and label not in (names[0], names[-1]):
        rivals += [names[0], names[-1]]
    features = {*map(frame.find, options.features or ())}
    if not (rivals := [name for name in dict.fromkeys(rivals) if name != label and name not in features]):
        return []
    return [f"dataset.label: column {label} is taken for its name, but {' or '.join(rivals)} may be meant; set it"]


def of_documents(frame: Frame, spec: TableSpec) -> list[str]:
    """Warn if a table is taken for a corpus, though its texts seem to have classes."""
    text = documents_in(frame, spec.file, spec.options)
    used = text, spec.key and frame.find(spec.key)
    others = [name for name in frame.table.columns if name not in used and not METADATA.fullmatch(folded(name))]
    if not (label := next((name for name in others if has_classes(frame.table[name])), None)):
        return []
    return [
        f"dataset.text: column {text} is taken as a corpus for a language model; confirm it with dataset.text={text}, "
        f"or classify the texts with model=hf dataset.label={label}"
    ]


def of_header(frame: Frame, options: TableOptions) -> list[str]:
    """Warn if the first sample of a table without a header has words that no other sample has, as names would be."""
    if frame.detected.get("header") is not False or options.header != "auto":
        return []
    columns = [column for name in frame.texts if has_classes(column := frame.table[name])]
    words = [str(column.iloc[0]) for column in columns if (column == column.iloc[0]).sum() == 1]
    if 2 * len(words) <= len(columns):
        return []
    return [
        f"the first row is taken as a sample, but only it has {listed(words, MOST)}; set dataset.header=true or false"
    ]


def of_rows(frame: Frame, labels: Sequence[str]) -> list[str]:
    """Warn of rows that are lost, before the table or inside quotes, and of a last row that summarizes the others."""
    found, table = [], frame.table
    if frame.skipped:
        found.append(
            f"{frame.skipped:,} lines before the table look like samples, and are skipped; set dataset.skip_rows"
        )
    sep = NAMED.get(frame.detected.get("sep", "space"), frame.detected.get("sep"))
    last = table.tail(FOOTER).dropna(subset=[*filter(None, frame.find_all(labels))])
    for name in frame.texts:
        words = [cell for cell in last[name] if SUMMARY.fullmatch(folded(cell)) and (table[name] == cell).sum() == 1]
        if words and len(table) > COUNTING:
            found.append(
                f"one of the last rows has {words[0]!r} in column {name}, and is a sample; remove a summary row"
            )
        if sep not in (None, " ") and table.shape[1] > 2:
            cells = table[name].astype(str)
            inner = [line for cell in cells[cells.str.contains("\n", regex=False)] for line in cell.split("\n")[1:-1]]
            if 0.9 * len(inner) < (rows := sum(line.count(sep) == table.shape[1] - 1 for line in inner)):
                found.append(
                    f"a quotation mark in column {name} encloses {rows:,} rows, which are lost; close or remove it"
                )
    return abridge(found)


def of_values(values: Columns, roles: Roles, spec: TableSpec) -> list[str]:
    """Warn of a row of totals, of codes for missing values, and of one target that dominates its variance."""
    x, y, _ = values
    target = spec.kind == "numbers" and y.ndim == 1 and y.dtype.kind in "fiu" and np.isfinite(y).all()
    numeric = np.array([kind == NUMBERS for kind in roles.features.values()])
    names = [*np.array([*roles.features])[numeric], *roles.labels[: int(target)]]
    if len(y) <= COUNTING or not names:
        return []
    total, filled, peak, place, code, other = np.zeros((6, len(names)))
    for start, some in chunks(x):
        rows = np.nan_to_num(np.c_[some[:, numeric], y[start : start + len(some)]] if target else some[:, numeric])
        total, filled = total + rows.sum(axis=0), filled + (rows > 0).sum(axis=0)
        place = np.where(rows.max(axis=0) > peak, start + rows.argmax(axis=0), place)
        peak, sizes = np.maximum(peak, rows.max(axis=0)), np.abs(rows)
        extreme = rows[sizes.argmax(axis=0), np.arange(len(names))]
        code = np.where(np.abs(extreme) > np.abs(code), extreme, code)
        rest = (rows != code) & (rows * np.sign(code) > 0) if np.isin(code, SENTINELS).any() else True
        other = np.maximum(other, sizes.max(axis=0, where=rest, initial=0))
    found = [
        f"column {names[j]} has {code[j]:g}, far from its other values; if that means missing, set "
        f"{'dataset=csv ' * (spec.name != 'csv')}'dataset.na_values=[{code[j]:g}]'"
        for j in np.flatnonzero(np.isin(code, SENTINELS) & (np.abs(code) > 4 * other))
    ]
    sums = np.flatnonzero(
        (filled > COUNTING) & (filled > 0.7 * len(y)) & np.isclose(total, 2 * peak, rtol=1e-4, atol=0)
    )
    sums = sums[(place[sums] == 0) | (place[sums] >= len(y) - FOOTER)]
    if len(sums) > len(names) / 10 or (target and len(names) - 1 in sums):
        columns = listed([names[j] for j in sums], MOST)
        return [
            f"sample {place[sums[0]] + 1:,.0f} of {len(y):,} is the total of all others in {columns}; remove that row"
        ]
    if target and len(y) >= MANY and (squares := (y - y.mean()) ** 2).max() > OUTLIER * squares.sum():
        found.append(
            f"the outlier {y[squares.argmax()]:g} makes {squares.max() / squares.sum():.0%} of the variance of "
            f"{names[-1]}, and so inflates the unit of rmse; remove its row, or name it in dataset.na_values"
        )
    return abridge(found)


def of_types(frame: Frame, roles: Roles, options: TableOptions) -> list[str]:
    """Warn of columns of measurements that are left out or one-hot encoded, because of units or words among them."""
    found, gaps, decimal = [], options.list_gaps(), frame.decimal
    for name in frame.texts if options.features is None and options.clean else ():
        lost = roles.left_out.get(name, "").endswith("different texts")
        if IDENTIFIER.fullmatch(name) or not (lost or roles.features.get(name, NUMBERS) != NUMBERS):
            continue
        column = frame.table[name].dropna()
        cells = [cell for cell in map(tidy, column.iloc[:: 1 + len(column) // SAMPLED]) if cell.casefold() not in gaps]
        measured = [match for cell in cells if (match := QUANTITY.fullmatch(cell))]
        texts, units = ({match[group] for match in measured} for group in (0, 1))
        if len(measured) >= 0.8 * len(cells) and len(texts) > 2 * FEW and len(units) <= MOST:
            word = next((cell for cell in cells if number(cell, decimal) is None), cells[0])
            found.append(
                f"column {name} looks like numbers, but is {'left out' if lost else 'one-hot encoded'} for text "
                f"such as {word[:40]!r}; write plain numbers, or name the words in dataset.na_values"
            )
    return found


def describe_numeric_codes(frame: Frame, roles: Roles, options: TableOptions) -> list[str]:
    """Warn of features of numbers that their file declares as categories, or as text if that has few values."""
    texts = [] if "sep" in frame.detected else [name for name in frame.texts if has_classes(frame.table[name])]
    numeric = frame.find_all([name for name, role in roles.features.items() if role == NUMBERS])
    declared = {*frame.categorical, *texts} if options.categorical is not False and options.clean else ()
    names = [str(name) for name in numeric if name in declared]
    remedy = f"for one-hot features set 'dataset.categorical=[{','.join(names[:MOST])}]', and otherwise false"
    return [f"column {listed(names, MOST)} {NUMERIC_CODES}; {remedy}"] if names else []


def describe_merged_categories(frame: Frame, roles: Roles, options: TableOptions) -> list[str]:
    """Warn of columns in which texts that differ in case or Unicode form become one category."""
    names = [name for name, role in (roles.features | roles.left_out).items() if role in (CATEGORIES, ONE_CATEGORY)]
    warnings, gaps = [], options.list_gaps()
    for name in filter(None, frame.find_all(names)):
        spellings: dict[str, list[str]] = {}
        for text in sorted(set(distinct(frame.table[name])[1])):
            spellings.setdefault(folded(text), []).append(repr(text))
        merged = [" = ".join(texts) for category, texts in spellings.items() if len(texts) > 1 and category not in gaps]
        if merged:
            consequence = ", and is therefore left out" if name in roles.left_out else ""
            warnings.append(
                f"column {name} merges the categories {listed(merged, MOST)}{consequence}; if they differ, rename "
                "them to differ in more than case or Unicode form"
            )
    return abridge(warnings)
