"""Standings and findings from the rows of `benchmark.json`, which are all that a finished benchmark leaves."""

from collections import Counter
from collections.abc import Iterator

import numpy as np
import pandas as pd

from distopt.advice.benchmark_analysis.verdict import FASTER, KEYS
from distopt.advice.result import find_overtakers
from distopt.analysis.findings import Finding
from distopt.analysis.standings import Standings, rank_tabulated
from distopt.analysis.tuning.outcome import TIME
from distopt.analysis.verdicts import Gap, Verdict
from distopt.errors import listed
from distopt.metrics.statistics import FEWEST
from distopt.records import AVERAGE

NOT_AVERAGED = "weights are not averaged here, so a method gains merely by averaging its own, or by decaying its rate"


def rank_ratios(rows: pd.DataFrame) -> list[Standings]:
    """Return the standings at each ratio, which names them, from the rows of one workload, target and cluster."""
    return [_rank_condition(own, f"{ratio:g}") for ratio, own in rows.groupby("ratio")]


def _rank_condition(rows: pd.DataFrame, name: str) -> Standings:
    """Return standings with the verdicts of the column `standing`, as far as it has them."""
    stored = rows.set_index("optimizer")["standing"]
    gaps = {label: Gap(verdict) for verdict in Verdict for label in stored.index[stored == verdict]}
    standings = rank_tabulated(rows["optimizer"], rows["steps"])
    places = [place._replace(gap=gaps.get(place.name, Gap())) for place in standings.places]
    return standings._replace(workload=name, places=places)


def rank_overall(rows: pd.DataFrame) -> Standings:
    """Return the standings by the geometric mean of each method's times in some rows."""
    means = rows["steps"].map(np.log).groupby(rows["optimizer"], sort=False).mean()
    return rank_tabulated(means.index, np.exp(means))


def audit_rows(rows: pd.DataFrame) -> list[Finding]:
    """Return what could change the verdicts and the tables."""
    findings = []
    judged = rows[rows["verdict"].notna()]
    for label, duels in judged.groupby("optimizer", sort=False):
        findings += [Finding(kind, str(label), words) for kind, words in _audit_method(duels)]
        findings += _audit_rivals(str(label), duels, rows)
    for label, duels in judged.groupby("compressing_baseline", sort=False):
        links = listed(duels["links"].unique())
        words = f"it is the best baseline on {links} links, but no rival of a method that does not compress"
        findings.append(Finding("conditions", str(label), words))
    if not judged["goal"].str.startswith(AVERAGE).all():
        findings.append(Finding("scope", None, NOT_AVERAGED))
    for workload, own in rows.groupby("workload", sort=False):
        findings += _audit_order(str(workload), own)
    return findings


def beats_synchronous(duels: pd.DataFrame) -> bool:
    """Return whether a method is significantly faster than synchronous SGD where communication is nearly free."""
    return bool((duels["gain_over_synchronous_low"] > 1).any())


def _audit_method(duels: pd.DataFrame) -> Iterator[tuple[str, str]]:
    if windows := sorted({int(window) for cell in duels["missing_windows"].dropna() for window in cell.split(",")}):
        missing = f"window{'s' * (len(windows) > 1)} {listed(map(str, windows))}"
        yield "trials", f"it lacked a rival's {missing}, so its gain may be understated"
    if beats_synchronous(duels):
        row = duels.iloc[duels["gain_over_synchronous_low"].argmax()]
        gain = f"on {row['synchronous_workloads']}, it is {row['gain_over_synchronous']:.2f} times as fast"
        yield "conditions", f"{gain} as synchronous SGD even with equal workers and nearly free links"
    elif duels["gain_over_synchronous"].isna().all() and (duels["verdict"] == FASTER).any():
        needed = "the baseline synchronous, equal workers and a ratio of 0.1 or less"
        yield "scope", f"whether its gain comes from distribution was not checked, which needs {needed}"
    if ((duels["score"] > 0) & duels["detectable"].isna()).any():
        yield (
            "scope",
            f"a verdict needs {FEWEST} runs of each method; raise searches, or final_seeds in the benchmark's file",
        )


def _audit_rivals(label: str, duels: pd.DataFrame, rows: pd.DataFrame) -> Iterator[Finding]:
    """Yield a finding if some rivals of a method have a challenger's setting."""
    challengers = rows.loc[rows["challenger"], KEYS].rename(columns={"optimizer": "best_baseline"})
    if count := len(duels.merge(challengers)):
        fact = f"in {count} of {len(duels)} conditions, its rival has a setting from a wider search than its own"
        yield Finding("trials", label, f"{fact}, so its gain may be understated; slower needs a loss without it too")


def _audit_order(workload: str, rows: pd.DataFrame) -> Iterator[Finding]:
    """Yield a finding on the easier target at which the most conditions have another leader, if any has."""
    conditions = rows.groupby(["cluster", "ratio"])
    changes: Counter[float] = Counter()
    for _, own in conditions:
        leader = rank_tabulated(own["optimizer"], own["steps"]).places[0].name
        changes.update(find_overtakers(_tabulate_easier(own), leader).keys())
    for target, count in changes.most_common(1):
        change = f"another method leads clearly in {count} of {len(conditions)} conditions"
        yield Finding("order", None, f"with an easier target (workload={workload} target={target:g}), {change}")


def _tabulate_easier(rows: pd.DataFrame) -> pd.DataFrame:
    """Return the times of one condition to the easier targets, as shares of one worker's."""
    easier: list[tuple[str, float, float | None]] = []
    for label, targets in zip(rows["optimizer"], rows["targets"], strict=True):
        easier += [(label, each["target"], each["speedup"]) for each in targets]
    table = pd.DataFrame(easier, columns=["optimizer", "target", "speedup"])
    return table.assign(**{TIME: 1 / table["speedup"].astype(float)})
