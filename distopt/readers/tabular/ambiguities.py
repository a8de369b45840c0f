"""Tables with two readings that give other samples or labels. Each check raises DataError with the setting for each."""

import re
from collections.abc import Collection
from typing import TYPE_CHECKING

from distopt.datasets.cells import NAMED_LEVELS, NUMBERS, SAMPLED, STRAYS, distinct, folded, number, numbers, tidy
from distopt.datasets.spec import InputFile
from distopt.errors import DataError, listed
from distopt.readers.tabular.dialect import LABELS
from distopt.readers.tabular.frames import Frame
from distopt.readers.tabular.options import TableSpec
from distopt.readers.tabular.roles import FEW, IDENTIFIER, Roles, has_classes, key_in
from distopt.readers.transforms.columns import advise_leaving_out

if TYPE_CHECKING:
    import pandas as pd

MOST = 3  # examples in a message, and units in a column
WEAK = ("class", "y")  # names of a label, but also of a ticket's class and of a coordinate
OUTCOMES = (*LABELS, "outcome", "survived", "churn", "diagnosis", "response", "result", "species", "sentiment")
QUANTITY = re.compile(r"[<>~≤≥]? ?[-+$€£]?(\d[\d.,]*)( ?[^\W\d][^\d ]{0,5}| ?°.?|[*+])?")  # as 12 kg, or <0.5
SUFFIX = re.compile(r"(?![KMB])[A-Z]")  # that tells codes such as 12A and 12C apart, and is no multiple as in 12K


def require_clear_start(frame: Frame, file: InputFile, spec: TableSpec) -> None:
    """Refuse a table without a header if the lines before it look like samples, or its first row like names."""
    if frame.detected.get("header") is not False:
        return
    if frame.skipped:
        read, skip = (spec.advise("skip_rows", line) for line in (frame.skipped[0], frame.detected["skip_rows"]))
        raise DataError(
            f"{file.setting}: line {frame.skipped[0] + 1} is a title, or a sample with missing values; for a sample "
            f"set {read}, and for a title set {skip}"
        )
    is_first_table = not (frame.precedent and frame.precedent.columns)
    if is_first_table and spec.options.header == "auto" and (words := _find_names(frame)):
        raise DataError(
            f"{file.setting}: only its first row has {listed(words, MOST)}; for the names of columns set "
            f"{spec.advise('header', True)}, and for a sample set {spec.advise('header', False)}"
        )


def _find_names(frame: Frame) -> list[str]:
    """Return the words of the first row if most of them occur nowhere else, unlike all others in their columns."""
    if any(_is_measurement(column) for _, column in frame.table.select_dtypes("float").items()):
        return []
    columns = [column for name in frame.texts if has_classes(column := frame.table[name])]
    words = []
    for column in columns:
        counts = column.value_counts()
        if counts.index[counts == 1].tolist() == [column.iloc[0]]:
            words.append(str(column.iloc[0]))
    return words if 2 * len(words) > len(columns) else []


def _is_measurement(column: "pd.Series") -> bool:
    """Return whether the first number of a column has a fraction, and lies among the others, as no name does."""
    first, others = column.iloc[0], column.iloc[1:]
    return bool(others.min() <= first <= others.max() and not float(first).is_integer())


def require_clear_label(frame: Frame, label: str, spec: TableSpec, features: Collection[str]) -> None:
    """Refuse a label that is taken for its name if another column may be meant; `features` are known to be none."""
    if spec.options.label is not None or folded(label) not in LABELS:
        return
    unfit = {*frame.apart, key_in(frame, spec), *(name for name in frame.texts if _is_free_text(frame, name))} - {label}
    names = [name for name in frame.table.columns if name not in unfit and not IDENTIFIER.fullmatch(name)]
    is_weak = folded(label) in WEAK
    rivals = [name for name in names if folded(name) in (OUTCOMES if is_weak else {*LABELS} - {*WEAK})]
    if is_weak and label not in (names[0], names[-1]):  # where labels are by custom
        rivals += [names[0], names[-1]]
    rivals = [name for name in dict.fromkeys(rivals) if name != label and name not in features]
    rivals = [name for name in rivals if _is_rival(frame, name, label, spec)]
    if rivals:
        choices = " or ".join(spec.advise("label", name) for name in (label, *rivals))
        raise DataError(
            f"dataset.label: {spec.file.path} has a column {label}, but {' or '.join(rivals)} may be meant; "
            f"set {choices}"
        )


def _is_free_text(frame: Frame, name: str) -> bool:
    column = frame.table[name].head(SAMPLED)
    return not has_classes(column) and numbers(column, frame.decimal)[1].mean() > STRAYS


def _is_rival(frame: Frame, name: str, label: str, spec: TableSpec) -> bool:
    """Return whether a column suits `dataset.kind`, and is more than the label under other names."""
    column = frame.table[name]
    if spec.kind == "numbers":
        is_numeric = numbers(column, frame.decimal)[1].mean() <= STRAYS
        return bool(is_numeric and column.nunique() > 1 and not column.equals(frame.table[label]))
    pairs = frame.table[[label, name]].dropna().drop_duplicates()
    return has_classes(column) and any(values.duplicated().any() for _, values in pairs.items())


def require_plain_numbers(frame: Frame, roles: Roles, spec: TableSpec) -> None:
    """Refuse measurements that would be left out or one-hot encoded, because of units or words among them."""
    options = spec.options
    if not options.clean or options.features is not None:
        return
    lost = [name for name, why in roles.left_out.items() if why.endswith("different texts")]
    encoded = [name for name, kind in roles.features.items() if kind != NUMBERS]
    judged = [name for name in (*lost, *encoded) if name not in frame.categorical and name not in roles.named]
    doubtful = [name for name in judged if not IDENTIFIER.fullmatch(name) and _has_quantities(frame, name, spec)]
    if not doubtful:
        return
    name = doubtful[0]
    texts = [
        text for text in dict.fromkeys(distinct(frame.table[name])[1]) if text.casefold() not in options.list_gaps()
    ]
    words = [text for text in texts if number(text, frame.decimal) is None]
    remedies = ["for numbers, write them without units"]
    if len(words) <= FEW:
        gaps = spec.advise("na_values", [*(options.na_values or ()), *words])
        remedies = [f"for numbers, with these texts as missing values, set {gaps}"]
    if len(texts) <= NAMED_LEVELS:
        remedies.append(f"for categories set {spec.advise('categorical', [*(options.categorical or ()), name])}")
    remedies += advise_leaving_out(doubtful, [*roles.features])
    raise DataError(
        f"{spec.file.setting}: column {listed(doubtful, MOST)} looks like numbers, but has text such as "
        f"{(words or texts)[0][:40]!r}; {'; '.join(remedies)}"
    )


def _has_quantities(frame: Frame, name: str, spec: TableSpec) -> bool:
    """Return whether a column has many numbers with few units, and few other words. Dates and codes are none."""
    column, gaps, decimal = frame.table[name].dropna(), spec.options.list_gaps(), frame.decimal
    cells = [cell for cell in map(tidy, column.iloc[:: 1 + len(column) // SAMPLED]) if cell.casefold() not in gaps]
    matches = filter(None, map(QUANTITY.fullmatch, cells))
    measured = [match for match in matches if number(match[1], decimal) is not None]
    texts, units = {match[0] for match in measured}, {match[2] or "" for match in measured}
    if len(units) > MOST or (len(units) > 1 and any(map(SUFFIX.fullmatch, units))):
        return False
    return len(measured) >= 0.8 * len(cells) and len(texts) > 2 * FEW and len({*cells} - texts) <= FEW
