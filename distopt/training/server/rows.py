"""The rows of the table `commits` for what a server has applied or dropped."""

import math
from collections.abc import Mapping
from typing import Any

from distopt.records import Row, commit_row
from distopt.training.server.messages import (
    Applied,
    Delivery,
    Diverged,
    describe_divergence,
    describe_server_divergence,
    is_finite_commit,
)
from distopt.trees import fetched

UNMEASURED = {"commit_norm": math.nan, "distance": math.nan}  # of a commit that was dropped


def tabulate_commits(applied: Applied, time_s: float, *, requires_finite: bool) -> list[Row]:
    """Return the row of a dropped commit, and those of an update's commits; wait until the update is computed.

    Raises:
        Diverged: with `requires_finite`, a loss, a commit or the new center is not finite.
    """
    dropped = applied.dropped
    deliveries = list(applied.deliveries)
    if dropped:
        deliveries.append(dropped.delivery)
    windows = [{**delivery.measured, **delivery.columns} for delivery in deliveries]
    measured, windows, is_center_finite = fetched((applied.measured, windows, applied.is_center_finite))

    rows = []
    if dropped:
        rows.append(make_dropped_row(dropped.delivery, dropped.version, dropped.staleness, time_s, windows.pop()))
    for i, delivery in enumerate(applied.deliveries):
        values = windows[i]
        for name, column in measured.items():
            values[name] = column[i] if column.ndim else column
        if requires_finite and not is_finite_commit(values["loss"], values["commit_norm"]):
            raise Diverged(describe_divergence(applied.version, delivery.worker, values["loss"], values["commit_norm"]))
        rows.append(make_row(delivery, applied.version, applied.staleness[i], time_s, values))
    if requires_finite and is_center_finite is not None and not is_center_finite:
        raise Diverged(describe_server_divergence(applied.version))
    return rows


def make_row(delivery: Delivery, update: int, staleness: int, time_s: float, values: Mapping[str, Any]) -> Row:
    """Return the row of a commit, with the values that were measured of it."""
    row = commit_row(
        update,
        delivery.worker,
        staleness,
        time_s,
        steps=delivery.steps,
        samples=delivery.samples,
        sequence=delivery.sequence,
        bytes_up=delivery.bytes_up,
        bytes_down=delivery.bytes_down,
        compute_s=delivery.compute_s,
        exchange_s=delivery.exchange_s,
        server_s=delivery.server_s,
    )
    if delivery.partner is not None:
        row["partner"] = delivery.partner
    for name, value in values.items():
        row[name] = float(value)
    return row


def make_dropped_row(delivery: Delivery, update: int, staleness: int, time_s: float, values: Mapping[str, Any]) -> Row:
    """Return the row of a commit that the server has dropped, with the values of its window."""
    return make_row(delivery, update, staleness, time_s, {**values, **UNMEASURED}) | {"accepted": 0}
