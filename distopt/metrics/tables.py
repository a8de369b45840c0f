"""Tables of records as frames or as plain columns. To sum up a short run with pandas takes longer than to train it."""

from collections.abc import Mapping
from typing import Any

import numpy as np
import numpy.typing as npt
import pandas as pd

Table = Mapping[str, Any] | pd.DataFrame


def flagged(table: Table, name: str, otherwise: bool) -> npt.NDArray[np.bool_]:
    """Return where a column of flags is set, or `otherwise` for every row if there is no such column."""
    return np.asarray(table[name]) > 0 if name in table else np.full(len(table[str(next(iter(table)))]), otherwise)


def successive(keys: Any) -> tuple[npt.NDArray[np.intp], npt.NDArray[np.intp]]:
    """Return the rows whose key comes again, in order, and for each the next row with its key."""
    keys = np.asarray(keys)
    order = np.argsort(keys, kind="stable")
    same = keys[order[1:]] == keys[order[:-1]]
    following = np.zeros(len(keys), np.intp)
    following[order[:-1][same]] = order[1:][same]
    rows = np.flatnonzero(following)
    return rows, following[rows]
