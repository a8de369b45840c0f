"""The settings that vary in a comparison, as columns of its table and as axes of figures."""

from collections.abc import Mapping, Sequence
from typing import Any

import pandas as pd

from distopt.analysis.comparison.contenders import OPTIMIZER, RELEASE
from distopt.analysis.comparison.grouping import Group, differing, find_unequal, with_names
from distopt.analysis.setups import Setup
from distopt.errors import ResultsError, listed
from distopt.schema import GROUPS
from distopt.schema.request import REQUEST


def list_row_settings(groups: Sequence[Group]) -> list[dict[str, str]]:
    """Return the settings of each row of a comparison, by dotted key.

    A row of a tuning has only its optimizer and workload, since each of its searches chose its own hyperparameters.
    """
    first_runs = [each.runs[0] for group in groups if not group.tuning for each in group.configurations]
    of_runs = iter(with_names(first_runs))
    rows = []
    for group in groups:
        if group.tuning:
            for record in group.tuning.records:
                point = {f"{key}.name" if key in GROUPS else key: value for key, value in record.point.items()}
                rows += [{OPTIMIZER: str(place.name), **point} for place in record.standings.places]
        else:
            rows += [next(of_runs) | {OPTIMIZER: each.optimizer} for each in group.configurations]
    return rows


def read_varied_settings(groups: Sequence[Group]) -> dict[str, list[str | None]]:
    """Return each setting that varies, with its value in each row; None where a row does not have it."""
    rows = list_row_settings(groups)
    is_tuned = [bool(group.tuning) for group in groups for _ in group.labels]
    request = {key for group in groups for run in group.runs for key in run.config[REQUEST]}
    keys: dict[str, None] = {}
    for kind in (False, True):
        of_kind = [row for row, tuned in zip(rows, is_tuned, strict=True) if tuned == kind]
        keys |= dict.fromkeys(key for row in differing(of_kind) for key in row)
        keys |= dict.fromkeys(find_unequal([Setup(row).acting for row in of_kind], request))
    return {key: [row.get(key) for row in rows] for key in keys}


def tabulate_settings(groups: Sequence[Group]) -> dict[str, Any]:
    """Return a column for each setting that varies, named as in an override; it holds numbers if all values are."""
    columns = {}
    for key, values in read_varied_settings(groups).items():
        texts = pd.Series(values, dtype=object)
        numbers = pd.to_numeric(texts, errors="coerce")
        columns[name_setting(key)] = numbers if numbers.count() == texts.count() and key != RELEASE else texts
    return columns


def name_setting(key: str) -> str:
    """Return a key as an override spells it: `local.name` is chosen with `local=`."""
    return key.removesuffix(".name")


def find_setting(name: str, varied: Mapping[str, object]) -> str | None:
    """Return the key among those that vary which a name means, perhaps by its last parts alone; None if there is none.

    Raises:
        ResultsError: it could mean several.
    """
    exact = [key for key in varied if name in (key, name_setting(key), key.replace(".arguments.", "."))]
    matches = exact or [key for key in varied if name_setting(key).endswith(f".{name}")]
    if len(matches) > 1:
        raise ResultsError(f"x={name}: several settings have this name; choose from {listed(matches)}")
    return matches[0] if matches else None
