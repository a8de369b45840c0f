"""The claims about AGN, ADAG and AEASGD over workers × window."""

from collections.abc import Callable

import pandas as pd

from scripts.thesis.studies import WORST
from scripts.thesis.verdicts import Check, Claim, percent, points

COLLAPSE, STABLE = 0.01, 0.005  # a loss of accuracy that counts as a collapse, and one that does not count


def judge(cells: pd.DataFrame) -> list[Claim]:
    """Return the claims that `table.cells` decides."""
    return [
        make(cells)
        for make in (_agn_robust, _adag_robust, _wins, _losses, _collapse, _training, _workers, _flattening, _general)
    ]


def _check(criterion: str, values: pd.Series | pd.DataFrame, rule: Callable[[], tuple[str, object]]) -> Check:
    """Return a check whose rule is applied only if none of the values that it needs is missing."""
    if values.isna().to_numpy().any():
        return Check(criterion)
    measured, met = rule()
    return Check(criterion, measured, bool(met))


def _robust(cells: pd.DataFrame, name: str, where: str) -> Check:
    own, other = cells[f"{name}_validation"], cells["aeasgd_validation"]
    ranges = own.max() - own.min(), other.max() - other.min()
    words = f"{points(ranges[0])} (worst {percent(own.min())}) against {points(ranges[1])} ({percent(other.min())})"
    criterion = f"{name.upper()}'s validation accuracy varies less than AEASGD's over {where}"
    return _check(criterion, pd.concat([own, other]), lambda: (words, ranges[0] < ranges[1]))


def _agn_robust(cells: pd.DataFrame) -> Claim:
    return Claim(
        "A1",
        "AGN is more robust to workers and window than AEASGD",
        "Abstract. Over these nine cells of table 3.2, AGN varies by 3.06 points and AEASGD by 1.22.",
        [_robust(cells, "agn", "the nine cells")],
        "The published table does not support this either. Against Downpour, see D2 and D3.",
    )


def _adag_robust(cells: pd.DataFrame) -> Claim:
    worst = cells.loc[list(WORST)]
    gain = worst["adag_validation"].min() - worst["agn_validation"].min()
    return Claim(
        "A2",
        "ADAG is more robust to workers and window than AGN and AEASGD",
        "Abstract; there is no table for ADAG.",
        [
            _check(
                "ADAG's worst cell is better than AGN's",
                worst[["adag_validation", "agn_validation"]],
                lambda: (f"by {points(gain)}", gain > 0),
            ),
            _robust(worst, "adag", "the three cells"),
        ],
        "ADAG ran only in AGN's three worst cells, a selection that favours it over AGN.",
    )


def _wins(cells: pd.DataFrame) -> Claim:
    ahead = {key: int((cells[key] > 1).sum()) for key in ("e_workers", "e_center")}
    words = f"{ahead['e_workers']} of 9; on the center {ahead['e_center']} of 9"
    return Claim(
        "D7",
        "AGN beats AEASGD in temporal efficiency in most cells",
        "Table 3.1: 34 of 49 cells, and 6 of these nine.",
        [_check("E > 1 in at least 5 of 9 cells", cells["e_workers"], lambda: (words, ahead["e_workers"] >= 5))],
        "E is a ratio of areas under accuracy, so it stays within a few percent of 1 unless a run is unstable. "
        "Two cells are ties to within 0.002, and the verdict turns on them.",
    )


def _losses(cells: pd.DataFrame) -> Claim:
    def behind(cell: tuple[int, int]) -> Check:
        value = cells["e_workers"][[cell]]
        return _check(f"E < 1 at {cell}", value, lambda: (f"{value.item():.3f}", value.item() < 1))

    return Claim(
        "D8",
        "AGN loses with many workers and short windows, and with few workers and long ones",
        "Table 3.1: 0.881 at (35, 10), 0.990 at (10, 40), but 1.044 at (40, 10).",
        [behind((40, 10)), behind((10, 40))],
        "The published AEASGD run at (40, 10) took 1256 s, and its neighbours about 770 s.",
    )


def _collapse(cells: pd.DataFrame) -> Claim:
    short, longer = pair = cells["agn_validation"][[(40, 10), (40, 20)]]
    criterion = f"validation accuracy at (40, 10) is at least {points(COLLAPSE)} below that at (40, 20)"
    return Claim(
        "D8b",
        "AGN collapses with 40 workers and window 10",
        "Table 3.2: 95.55 %, against 98.40 % with window 20.",
        [_check(criterion, pair, lambda: (percent(short, longer), longer - short >= COLLAPSE))],
    )


def _training(cells: pd.DataFrame) -> Claim:
    gap = cells["agn_workers_train"] - cells["aeasgd_workers_train"]
    words = f"{(gap > 0).sum()} of 9; on the center {(cells['agn_train'] > cells['aeasgd_train']).sum()} of 9"
    return Claim(
        "D9",
        "AGN's training accuracy is above AEASGD's in all configurations",
        "Table 3.2 has it in 42 of 49 cells, and in 8 of these nine.",
        [_check("the workers' accuracy is higher in all nine cells", gap, lambda: (words, (gap > 0).all()))],
    )


def _workers(cells: pd.DataFrame) -> Claim:
    values = cells["agn_validation"].loc[[10, 40]]
    few, many = values.groupby("workers").max()
    criterion = f"with its best window AGN loses less than {points(STABLE)} from 10 to 40 workers"
    return Claim(
        "D10",
        "AGN's validation accuracy is stable up to 40 workers",
        "Figure 3.7: 98.61 and 98.45 %.",
        [_check(criterion, values, lambda: (percent(few, many), few - many < STABLE))],
        "That figure compares AGN's maximum over windows with AEASGD's mean.",
    )


def _flattening(cells: pd.DataFrame) -> Claim:
    gap = (cells["agn_workers_train"] - cells["aeasgd_workers_train"]).drop(10, level="window")
    by_workers = gap.groupby("workers").mean()
    few, many = by_workers[10], by_workers[40]
    return Claim(
        "D13",
        "AEASGD flattens below AGN, the more so with more workers",
        "Figures 3.12 and 3.13. With windows 20 and 40 the gap is 0.78 points at 10 workers and 1.91 at 40.",
        [
            _check(
                "with windows 20 and 40, AGN's workers end above AEASGD's, and by more at 40 workers than at 10",
                gap,
                lambda: (f"by {points(few)} and {points(many)}", (by_workers > 0).all() and many > few),
            )
        ],
        "This tests the gap, not the equilibrium as its cause.",
    )


def _general(cells: pd.DataFrame) -> Claim:
    gap = cells["aeasgd_validation"] - cells["aeasgd_workers_train"]
    center = (cells["aeasgd_validation"] >= cells["aeasgd_train"]).sum()
    words = f"{(gap >= 0).sum()} of 9; against the center's own training accuracy {center} of 9"
    return Claim(
        "D14",
        "AEASGD's validation accuracy is at least its training accuracy in almost all tests",
        "Figure 2.17, after 5 epochs. Table 3.2 has it in 28 of 49 cells, and in 7 of these nine.",
        [_check("so in at least 8 of 9 cells", gap, lambda: (words, (gap >= 0).sum() >= 8))],
        "The thesis compares the center's validation accuracy with the workers' training accuracy.",
    )
