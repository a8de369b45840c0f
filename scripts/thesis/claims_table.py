"""The claims about AGN and AEASGD over workers × window."""

from collections.abc import Callable

import pandas as pd

from scripts.thesis import table
from scripts.thesis.studies import WORST
from scripts.thesis.verdicts import Check, Claim, percent, points

COLLAPSE, STABLE = 0.01, 0.005  # a loss of accuracy that counts as a collapse, and one that does not count
NEAR, TIE = 0.02, 0.002  # a distance to a published accuracy that is small; and of E to 1, twice its range over seeds


def judge(cells: pd.DataFrame) -> list[Claim]:
    """Return the claims that `table.cells` decides; every check is also applied to the published numbers."""
    makers = _robust, _crowded, _wins, _losses, _recovery, _training, _workers, _flattening
    pairs = [(make(cells), make(table.as_published(cells))) for make in makers]
    return [
        ours._replace(checks=[*map(Check.beside, ours.checks, theirs.checks, strict=True)]) for ours, theirs in pairs
    ]


def _check(criterion: str, values: pd.Series | pd.DataFrame, rule: Callable[[], tuple[str, object]]) -> Check:
    """Return a check whose rule is applied only if none of the values that it needs is missing."""
    if values.isna().to_numpy().any():
        return Check(criterion)
    measured, met = rule()
    return Check(criterion, measured, bool(met))


def _robust(cells: pd.DataFrame) -> Claim:
    both = cells[["agn_validation", "aeasgd_validation"]]
    own, other = both.max() - both.min()
    criterion = "AGN's validation accuracy varies less than AEASGD's over the nine cells"
    return Claim(
        "A1",
        "AGN is more robust to workers and window than AEASGD",
        "Abstract; table 3.2.",
        [_check(criterion, both, lambda: (f"{points(own)} against {points(other)}", own < other))],
    )


def _crowded(cells: pd.DataFrame) -> Claim:
    def ahead(what: str, words: str) -> Check:
        own, other = both = cells[[f"agn_{what}", f"aeasgd_{what}"]].loc[[(40, 40)]].iloc[0]
        told = f"{percent(own)} against {percent(other)}"
        return _check(f"AGN's {words} accuracy at (40, 40) is higher", both, lambda: (told, own > other))

    return Claim(
        "C1",
        "AGN is more accurate than AEASGD with many workers and long windows",
        "Conclusion; table 3.2.",
        [ahead("validation", "validation"), ahead("workers_train", "training")],
    )


def _wins(cells: pd.DataFrame) -> Claim:
    surely, ahead, perhaps = (int((cells["e_workers"] > 1 + margin).sum()) for margin in (TIE, 0, -TIE))
    return Claim(
        "D7",
        "AGN beats AEASGD in temporal efficiency in most cells",
        "Table 3.1: 34 of 49 cells.",
        [_check("E > 1 in at least 5 of 9 cells", cells["e_workers"], lambda: (f"{ahead} of 9", ahead >= 5))],
        "E is a ratio of areas under accuracy, so it stays within a few percent of 1 unless a run is unstable.",
        f"The count turns on cells that are ties to within {TIE}." if surely < 5 <= perhaps else "",
    )


def _losses(cells: pd.DataFrame) -> Claim:
    def behind(cell: tuple[int, int]) -> Check:
        value = cells["e_workers"][[cell]]
        return _check(f"E < 1 at {cell}", value, lambda: (f"{value.item():.3f}", value.item() < 1))

    return Claim(
        "D8",
        "AGN loses with many workers and short windows, and with few workers and long ones",
        "Table 3.1: 0.881 at (35, 10), 0.990 at (10, 40), but 1.044 at (40, 10).",
        [behind((20, 10)), behind((10, 40))],
        "(40, 10) cannot test it: the published AEASGD run there took 1256 s, and its neighbours about 770 s.",
    )


def _recovery(cells: pd.DataFrame) -> Claim:
    short, theirs = cells["agn_median"][WORST], cells["published_agn_val_acc"][WORST]
    longer = cells["agn_validation"][40, 20]
    both, lower = pd.Series([short, longer]), f"it ends at least {points(COLLAPSE)} below (40, 20)"
    return Claim(
        "D8b",
        "With 40 workers and window 10, AGN loses accuracy but recovers",
        "Table 3.2 and figure 3.10; the conclusion says that AGN stabilizes in all situations.",
        [
            _check(lower, both, lambda: (percent(short, longer), longer - short >= COLLAPSE)),
            _check(
                f"it ends at most {points(NEAR)} below the published value",
                both,
                lambda: (percent(short), short >= theirs - NEAR),
            ),
        ],
        "Validation accuracy, as the median of three seeds. See also the [training curves](#training-curves).",
    )


def _training(cells: pd.DataFrame) -> Claim:
    gap = cells["agn_workers_train"] - cells["aeasgd_workers_train"]
    words = f"{(gap > 0).sum()} of 9"
    return Claim(
        "D9",
        "AGN's training accuracy is above AEASGD's in all configurations",
        "Table 3.2 has it in 42 of 49 cells.",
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
        "Figures 3.12 and 3.13.",
        [
            _check(
                "with windows 20 and 40, AGN's workers end above AEASGD's, and by more at 40 workers than at 10",
                gap,
                lambda: (f"by {points(few)} and {points(many)}", (by_workers > 0).all() and many > few),
            )
        ],
        "This tests the gap, not the equilibrium as its cause.",
    )
