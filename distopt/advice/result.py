"""Advice with a target: the record of some methods and of one worker, and the table that follows from it."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, NamedTuple

import numpy as np
import pandas as pd

from distopt.analysis.easier import find_overtaker
from distopt.analysis.findings import Finding
from distopt.analysis.names import ONE_WORKER_LABEL
from distopt.analysis.standings import Place, Standings, rank_tabulated
from distopt.analysis.tuning.outcome import TIME
from distopt.analysis.tuning.record import Record
from distopt.analysis.verdicts import Verdict
from distopt.errors import listed
from distopt.metrics.statistics import UNKNOWN
from distopt.schema.overrides import Overrides

SPEEDUP = "speedup"
MEASURED, RETIMED, MISSED, UNTRIED = "measured", "re-timed", "missed", "not tried"
#: of a row: why its setting is only simulated, or nothing; the method's best setting on Ray; how good that one is
ON_RAY = ("simulated_only", "ray_setting", "ray_utilisation", "ray_time_s")


class Advice(NamedTuple):
    """All that the command shows and stores."""

    overrides: Overrides  # of the question
    record: Record
    contenders: pd.DataFrame  # see `tabulate_contenders`
    easier: pd.DataFrame  # the times to easier targets
    networks: pd.DataFrame  # re-timed for other bandwidths and latencies
    network: tuple[float, float]  # the user's bytes per second and latency
    searched: Sequence[Mapping[str, Any]]  # each setting that reached the target, with its updates
    workers: int
    step_s: float
    proxy_for: float | None
    step_saving: float
    assumptions: Sequence[str]  # of the cluster model
    titles: Mapping[str, str]  # of the user's optimizers, by label
    commands: Mapping[str, str]  # of each best setting that has reached the target, by label
    ray_commands: Mapping[str, str]  # the same for the best setting on Ray, where that is another one

    @property
    def rows(self) -> pd.DataFrame:
        """Those of the methods, without one worker."""
        return select_methods(self.contenders)


def tabulate_contenders(record: Record, details: Mapping[str, Mapping[str, Any]], budget_s: float) -> pd.DataFrame:
    """Return a row per contender in the order of the standings, and then those of the methods that were not tried.

    Args:
        record: of the advice.
        details: by label, the columns that only the search knows.
        budget_s: bounds the time of one worker if that has missed the target.
    """
    standings, rows = record.standings, []
    for label in dict.fromkeys([*(place.name for place in standings.places), *details]):
        place = standings.find_place(label)
        time = place.estimate.interval if place else UNKNOWN
        speedup = compute_speedup(place, standings, budget_s)
        rows.append({"optimizer": label, **time.columns(TIME), **speedup, **details[label]})
    of_method = next(row for row in rows if row["optimizer"] != ONE_WORKER_LABEL)  # which has all columns
    table = pd.DataFrame(rows, columns=list(of_method))
    fastest_s = select_methods(table)[TIME][0]
    return table.assign(slowdown=table[TIME] / fastest_s) if 0 < fastest_s < np.inf else table


def select_methods(contenders: pd.DataFrame) -> pd.DataFrame:
    """Return the rows of all but one worker."""
    return contenders[contenders["optimizer"] != ONE_WORKER_LABEL].reset_index(drop=True)


def compute_speedup(place: Place | None, standings: Standings, budget_s: float = np.nan) -> dict[str, float]:
    """Return the columns of a speed-up over one worker; only a bound if that has missed the target in `budget_s`."""
    speedup, bound = UNKNOWN, np.nan
    alone = standings.find_place(ONE_WORKER_LABEL)
    if place and alone and 0 < place.estimate.interval.value < np.inf:
        if place is alone:
            speedup = UNKNOWN._replace(value=1.0)
        elif alone.estimate.can_lead:
            speedup = alone.compare(place).interval
        else:
            bound = budget_s / place.estimate.interval.value
    return {**speedup.columns(SPEEDUP), f"{SPEEDUP}_bound": bound}


def judge_gain(standings: Standings, *, is_short_proxy: bool = False) -> list[Finding]:
    """Return a finding if one worker leads, is level or is open.

    `is_short_proxy`: the model stands for a larger one, and some method had too few rounds to show its effect.
    """
    alone = standings.find_place(ONE_WORKER_LABEL)
    if not (alone and alone.estimate.can_lead and standings.is_contested):
        return []
    if not alone.is_leader and alone.gap.verdict in (Verdict.BEHIND, Verdict.UNTESTED):
        return []
    if not any(place.estimate.can_lead for place in standings.places if place is not alone):
        words = "distributing does not pay within this budget"
    elif is_short_proxy:
        words = "these runs of the proxy are too short to say whether distributing the large model pays"
    else:
        words = "distributing does not pay" if alone.is_leader else "distributing may not pay"
    return [Finding("gain", None, words)]


def find_overtakers(easier: pd.DataFrame, best: str) -> dict[float, str]:
    """Return for each easier target the method that is clearly faster there than the best one, if any is."""
    overtakers = {}
    for _, rows in easier.groupby("target", sort=False):
        if overtaker := find_overtaker(rank_tabulated(rows["optimizer"], rows[TIME]), best):
            overtakers[rows["target"].iloc[0]] = overtaker
    return overtakers


def compare_leaders(easier: pd.DataFrame, best: str) -> Iterator[Finding]:
    """Yield a finding for each method that is clearly faster than the best one at an easier target."""
    targets: dict[str, list[str]] = {}
    for target, overtaker in find_overtakers(easier, best).items():
        targets.setdefault(overtaker, []).append(f"{target:g}")
    for label, own in targets.items():
        yield Finding("order", label, f"it is the fastest method with an easier target ({listed(own)})")
