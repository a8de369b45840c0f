"""Target leakage in a table: features that identify the rows, or that determine the label."""

from functools import partial

import numpy as np

from distopt.datasets.cells import NUMBERS
from distopt.datasets.mapped import Rowed, chunks, extent
from distopt.errors import listed
from distopt.readers.tabular.conversion import Columns
from distopt.readers.tabular.options import TableSpec
from distopt.readers.tabular.roles import COUNTING, IDENTIFIER, ROW_NUMBERS, Roles, counts_rows
from distopt.records import LEAK_REMEDY

ROWS, VALUES = 5000, 1 << 22  # most rows and values that are examined
EVIDENCE = 15  # a pattern counts if its probability by chance is below exp(-15)
EXCEPTIONS = 0.01  # of the rows outside the largest class
MARGIN = 0.2  # standard deviations; classes that lie further apart are well separated, and not cut from the feature
TERMS = 200  # most features among which a sum is sought
YEARS = (1700, 2200)  # between which consecutive numbers are dates, and so a feature
COPY = "the label once more"


def list_left_out(values: Columns, roles: Roles, spec: TableSpec) -> dict[str, str]:
    """Return the features that number the rows or copy the label, each with that reason, unless no other one varies."""
    x, y = _sample(values, roles)
    least, most = extent(values.x)
    codes, left_out = _rank(y), {}
    for i, (name, kind) in enumerate(roles.features.items()):
        if name in roles.named or least[i] == most[i]:
            continue
        is_copy = partial(_copies_label, numeric=kind == NUMBERS, spec=spec)
        is_judged = kind == NUMBERS and spec.options.index_col is not False
        may_count = most[i] - least[i] == len(values.y) - 1 or IDENTIFIER.fullmatch(name) or _ascends(x[:, i])
        if is_copy(x[:, i], y, codes) and is_copy(_whole(values.x, i), values.y, _rank(values.y)):
            left_out[name] = COPY
        elif is_judged and may_count and _are_distinct(x[:, i]) and _numbers_rows(_whole(values.x, i), name):
            left_out[name] = ROW_NUMBERS
    varying = [name for i, name in enumerate(roles.features) if least[i] != most[i]]
    return {} if left_out.keys() == {*varying} else left_out


def found(values: Columns, roles: Roles, spec: TableSpec) -> list[str]:
    """Return a warning for each feature that determines the label. Among `dataset.features`, only copies count."""
    x, y = _sample(values, roles)
    label, chosen, regression = roles.labels[0], spec.options.features is not None, spec.kind == "numbers"
    codes, warnings = _rank(y), []
    if not (_is_single(y, spec) and codes.any()):
        return []
    way = f"leave it {LEAK_REMEDY}, or choose another dataset.label"
    for i, (name, kind) in enumerate(roles.features.items()):
        column, numeric = x[:, i], kind == NUMBERS
        if _copies_label(column, y, codes, numeric=numeric, spec=spec):
            warnings.append(f"column {name} is {COPY}; {way}")
        elif not chosen and _determines(column, codes, numeric=numeric, regression=regression):
            warnings.append(f"column {name} alone determines the label {label}; if that is a leak, {way}")
    if regression and not chosen and len(terms := _terms(x, y)) > 1:
        names = listed(np.array([*roles.features])[terms], 5)
        warnings.append(f"the label {label} is a sum or difference of {names}; leave them {LEAK_REMEDY}")
    return warnings


def _sample(values: Columns, roles: Roles) -> tuple[np.ndarray, np.ndarray]:
    """Return the features and labels of some rows, in their order."""
    size = min(len(values.y), ROWS, max(100, VALUES // len(roles.features)))
    rows = np.sort(np.random.default_rng(0).choice(len(values.y), size, replace=False))
    return values.x[rows], values.y[rows]


def _whole(x: Rowed, i: int) -> np.ndarray:
    """Return a column of an array that may be too large for memory."""
    return np.concatenate([rows[:, i].copy() for _, rows in chunks(x)])


def _rank(y: np.ndarray) -> np.ndarray:
    return np.unique(y, return_inverse=True)[1]


def _is_single(y: np.ndarray, spec: TableSpec) -> bool:
    """Return whether each row has one label that suits `dataset.kind`."""
    return y.ndim == 1 and (spec.kind != "numbers" or (y.dtype.kind in "fiu" and bool(np.isfinite(y).all())))


def _ascends(column: np.ndarray) -> bool:
    return bool((np.diff(column[~np.isnan(column)]) >= 0).all())


def _are_distinct(column: np.ndarray) -> bool:
    """Return whether a column has whole numbers that hardly repeat."""
    there = column[~np.isnan(column)]
    return len(there) >= COUNTING and not (there % 1).any() and len(np.unique(there)) >= 0.9 * len(there)


def _numbers_rows(column: np.ndarray, name: str) -> bool:
    """Return whether distinct whole numbers have an identifier's name, or mostly count up by one and are no years."""
    if not _are_distinct(column):
        return False
    if IDENTIFIER.fullmatch(name) and name.casefold() != "number" and not name.casefold()[1:].endswith("index"):
        return True
    there = column[~np.isnan(column)]
    if YEARS[0] <= there.min() and there.max() <= YEARS[1]:
        return False
    return counts_rows(column) or (_ascends(there) and bool(np.mean(np.diff(there) == 1) > 0.7))


def _copies_label(column: np.ndarray, y: np.ndarray, codes: np.ndarray, *, numeric: bool, spec: TableSpec) -> bool:
    """Return whether a column equals the labels, or gives them other names or codes; `codes` are their ranks."""
    if not _is_single(y, spec) or len(y) < COUNTING or not codes.any():
        return False
    if numeric and y.dtype.kind != "U" and np.array_equal(column, y):
        return True
    if numeric and (spec.kind == "numbers" or (column % 1).any()):
        return False
    levels, first, places = np.unique(column, return_index=True, return_inverse=True)
    if len(levels) != codes.max() + 1 or not np.array_equal(codes[first][places], codes):
        return False
    return bool(_measure_surprise(codes) * (len(y) - len(levels)) > EVIDENCE)


def _measure_surprise(codes: np.ndarray) -> float:
    """Return the negative logarithm of the probability that two rows have the same label."""
    return float(-np.log(np.sum((np.bincount(codes) / len(codes)) ** 2)))


def _determines(column: np.ndarray, codes: np.ndarray, *, numeric: bool, regression: bool) -> bool:
    """Return whether the labels, given by rank, follow from a column: by lookup, by thresholds, or monotonically."""
    there = ~np.isnan(column)
    if 2 * there.sum() < len(column) or there.sum() < COUNTING:
        return False
    order = np.lexsort((codes[there], column[there]))
    x, y = column[there][order], codes[there][order]
    counts, steps, changes = np.bincount(y), np.diff(x), np.diff(y)
    surprise = _measure_surprise(y)
    ties, changed = steps == 0, changes != 0
    if np.count_nonzero(ties & changed) > (allowed := EXCEPTIONS * (len(y) - counts.max())):
        return False
    if 4 * ties.sum() >= 3 * len(y) and surprise * ties.sum() > EVIDENCE and not (x % 1).any():
        starts = np.flatnonzero(np.r_[True, ~ties | changed])  # of the rows with one value and one label
        largest = np.maximum.reduceat(np.diff(starts, append=len(y)), np.flatnonzero(np.r_[True, ~ties][starts]))
        return bool(len(y) - largest.sum() <= allowed)
    if not numeric or surprise * len(y) < EVIDENCE:
        return False
    if regression:
        return changed.sum() >= 3 * COUNTING and bool((changes[~ties] >= 0).all() or (changes[~ties] <= 0).all())
    cut = changed.sum() == np.count_nonzero(counts) - 1 < len(y) / 4 and not (ties & changed).any()
    return bool(cut and steps[changed].min() < MARGIN * x.std())


def _terms(x: np.ndarray, y: np.ndarray) -> np.ndarray:
    """Return the places of the columns that add up to y, each with the factor 1 or -1; none if there are none."""
    full = np.flatnonzero(~np.isnan(x).any(axis=0))
    if not 1 < len(full) <= min(TERMS, len(y) / 3):
        return full[:0]
    factors = np.linalg.lstsq(x[:, full], y.astype(np.float64))[0].round().clip(-1, 1)
    return full[factors != 0] if np.abs(x[:, full] @ factors - y).max() < 1e-3 * y.std() else full[:0]
