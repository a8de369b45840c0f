"""The order that `scripts.rerun` reports."""

import pandas as pd

from scripts import rerun


def test_only_disjoint_intervals_are_ordered():
    times = {"study": [1.0, 2.0, 2.1], "calibrated": [3.0, 2.0, 1.0], "ray": [1.0, float("inf"), 1.1]}
    rows = pd.DataFrame({"optimizer": [*"abc"], **times})
    for name in times:
        rows[f"{name}_low"], rows[f"{name}_high"] = rows[name] - 0.1, rows[name] + 0.1
    assert rerun.orders(rows) == {"study": "a < b ≈ c", "calibrated": "c < b < a", "ray": "a ≈ c < b"}
