"""New samples, as users have them, preprocessed into a batch as in training. All raise DataError."""

import math
import warnings
from collections.abc import Mapping
from typing import Any

import numpy as np
import pandas as pd
from scipy import sparse

from distopt.datasets.cells import places
from distopt.datasets.dataset import finite
from distopt.datasets.encoding import Encoding
from distopt.datasets.mapped import Lazy
from distopt.datasets.transforms.scaling import SinglePrecision
from distopt.errors import DataError, listed
from distopt.readers.tabular.frames import Frame
from distopt.readers.tabular.options import TableOptions
from distopt.readers.tabular.ratings import SIDES, column_of, identifiers
from distopt.readers.tabular.svmlight import padded
from distopt.readers.transforms.columns import ColumnEncoder
from distopt.readers.transforms.new_rows import parse_new_rows
from distopt.readers.transforms.stored import restore_scaling

WHAT = "samples"  # how messages call the argument


def dense(samples: Any, encoding: Encoding, shape: tuple[int, ...]) -> np.ndarray:
    """Return features, float32 of shape (N, *shape), of an array or a table; a single sample is one row."""
    if sparse.issparse(samples):
        samples = samples.toarray()
    if encoder := ColumnEncoder.restore(encoding):
        samples = _encode_rows(samples, encoder, encoding)
    x = finite(samples if isinstance(samples, Lazy) else _shaped(_numbers(samples), shape), WHAT, "a value")
    if encoding.brightest is not None and x.max(initial=0) <= 1 and (x % 1).any():  # pixels that are scaled already
        encoding = encoding._replace(brightest=None)
    for transform in restore_scaling(encoding) or [SinglePrecision()]:
        x = transform.apply(x)
    return np.asarray(x[:], np.float32)


def _encode_rows(samples: Any, encoder: ColumnEncoder, encoding: Encoding) -> Any:
    """Return the features of a table, or of an array that has the run's columns in order."""
    names = encoder.columns.tolist()
    if (table := _table(samples)) is not None:
        table = _columns(table, names)
    elif encoder.levels:
        rows = np.atleast_2d(np.asarray(samples, object))
        if rows.shape[1:] != (len(names),):
            raise DataError(f"{WHAT}: have the shape {rows.shape}; the columns are {listed(names, 5)}")
        table = pd.DataFrame(rows)
    else:
        table = pd.DataFrame(_shaped(_numbers(samples), (len(names),)))
    if encoder.fill is None:
        return table
    cells, strays = parse_new_rows(table, encoder, encoding, WHAT)
    for warning in (*encoder.describe_ambiguous(table), *encoder.describe_unseen(cells), *strays):
        warnings.warn(f"{WHAT}: {warning}", stacklevel=7)  # the caller of `predict`
    return encoder.apply(cells)


def pairs(samples: Any, shape: tuple[int, ...]) -> tuple[np.ndarray, np.ndarray]:
    """Return sparse features, (index, value), of a SciPy matrix or an array. Trailing zeros may be left out."""
    matrix = sparse.csr_array(samples if sparse.issparse(samples) else np.atleast_2d(_numbers(samples)))
    if matrix.ndim != 2 or matrix.shape[1] > shape[0]:
        raise DataError(f"{WHAT}: have the shape {matrix.shape}; the model takes rows of {shape[0]:,} features")
    index, value = padded(matrix, max(1, int(np.diff(matrix.indptr).max(initial=0))), shape[0])
    return index, finite(value, WHAT, "a value")


def texts(samples: Any, encoding: Encoding) -> list[str]:
    """Return the texts of a table, of a list, or a single one."""
    if encoding.columns is not None and not isinstance(samples, pd.Series) and (table := _table(samples)) is not None:
        samples = _columns(table, encoding.columns.tolist()).iloc[:, 0].fillna("")
    found = np.asarray(samples, object).ravel().tolist()
    if not all(isinstance(each, str) for each in found):
        raise DataError(f"{WHAT}: the model classifies texts; give strings, or a table with their column")
    return found


def rated(samples: Any, encoding: Encoding, options: TableOptions) -> tuple[np.ndarray, np.ndarray]:
    """Return the numbers of the users and items of a table, or of pairs (user, item)."""
    if (table := _table(samples)) is not None:
        samples = np.stack([_side(table, encoding, options, side) for side in SIDES], axis=1)
    both = np.atleast_2d(np.asarray(samples, object))
    if both.ndim != 2 or both.shape[1] != 2:
        raise DataError(f"{WHAT}: have the shape {both.shape}; give pairs (user, item), or a table with these columns")
    return known(both[:, 0], encoding.users, "user"), known(both[:, 1], encoding.items, "item")


def users(samples: Any, encoding: Encoding, options: TableOptions) -> np.ndarray:
    """Return the numbers of the users of a table, of a list, or of a single one."""
    table = None if isinstance(samples, pd.Series) else _table(samples)
    wide = table is not None and table.shape[1] > 1
    given = samples if table is None else _side(table, encoding, options, "user") if wide else table
    return known(given, encoding.users, "user")


def _side(table: pd.DataFrame, encoding: Encoding, options: TableOptions, side: str) -> np.ndarray:
    """Return the users or items of a table: by the name in the run's file, or else as training finds them."""
    header = not all(isinstance(name, int) for name in table.columns)
    frame = Frame(table.rename(columns=str), {}, {}, {"header": header})
    name = str(getattr(options, side) if encoding.columns is None else encoding.columns[SIDES.index(side)])
    usual = column_of(frame, TableOptions(), side)
    preferred = usual if header and name.isdecimal() else None
    found = frame.find(name) or preferred or column_of(frame, options, side) or usual
    return _columns(table, [found or name]).iloc[:, 0].to_numpy(object)


def known(given: Any, names: np.ndarray | None, side: str) -> np.ndarray:
    """Return the places of users or items among those of the run."""
    asked = identifiers(np.asarray(given, object).ravel())
    found = places(asked.tolist(), [] if names is None else names.tolist(), cased=True)
    if (found < 0).any():
        strangers = listed(dict.fromkeys(asked[found < 0].tolist()), 3)
        raise DataError(f"{WHAT}: the run's data have no {side} {strangers}, and so no factors; leave these out")
    return found.astype(np.int32)


def _table(samples: Any) -> pd.DataFrame | None:
    """Return samples as a frame if their values have names: a frame, a row of one, records, or columns by name."""
    if isinstance(samples, pd.Series):
        samples = samples.to_dict()
    if isinstance(samples, Mapping) and not any(map(np.ndim, samples.values())):
        samples = [samples]
    records = isinstance(samples, list | tuple) and len(samples) > 0 and isinstance(samples[0], Mapping)
    if records or isinstance(samples, Mapping):
        try:
            return pd.DataFrame(samples)
        except (TypeError, ValueError) as error:
            raise DataError(f"{WHAT}: are no table ({error}); give every column a value for each sample") from None
    if isinstance(samples, pd.DataFrame):
        return samples
    return samples.to_pandas() if hasattr(samples, "to_pandas") else None


def _columns(table: pd.DataFrame, names: list[str]) -> pd.DataFrame:
    frame = Frame(table := table.rename(columns=str), {}, {}, {})
    found = frame.find_all(names)
    if missing := [name for name, own in zip(names, found, strict=True) if own is None]:
        raise DataError(f"{WHAT}: lack the column {listed(missing, 5)}; they have {listed(table.columns, 5)}")
    return table[found]


def _numbers(samples: Any) -> np.ndarray:
    try:
        if isinstance(samples, pd.DataFrame):
            return samples.to_numpy(np.float64, na_value=np.nan)
        return np.asarray(samples, np.float64)
    except (TypeError, ValueError) as error:
        raise DataError(f"{WHAT}: are no array of numbers ({error}); give an array or a table") from None


def _shaped(x: np.ndarray, shape: tuple[int, ...]) -> np.ndarray:
    """Return samples with a leading axis. They may be flat, or have more axes of length 1, but no other order."""

    def fits(own: tuple[int, ...]) -> bool:
        return own == (math.prod(shape),) or [n for n in own if n != 1] == [n for n in shape if n != 1]

    if not (fits(x.shape[1:]) or fits(x.shape)):
        raise DataError(f"{WHAT}: have the shape {x.shape}; the model takes (samples, {', '.join(map(str, shape))})")
    return x.reshape(-1, *shape)
