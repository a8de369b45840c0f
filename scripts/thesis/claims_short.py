"""The claims about Downpour, DynSGD and ADAG that the thesis made from short runs."""

import numpy as np

from scripts.thesis.store import Store
from scripts.thesis.studies import SPIKE
from scripts.thesis.summaries import Summary
from scripts.thesis.verdicts import Check, Claim, percent

TRAINS, FAILS = 0.95, 0.5  # validation accuracy; the published runs end at 98 % or below 40 %
PEAK = 0.25  # a rise of the loss that counts; the published peak reaches 1.6


def judge(store: Store) -> list[Claim]:
    """Return the claims of this module."""
    ten, twenty = (store.complete("downpour", workers=workers) for workers in (10, 20))
    fails = _outcome("Downpour with 20 workers", twenty, trains=False)
    return [
        Claim(
            "D2",
            "Downpour converges with 10 workers and fails with 20",
            "Figure 2.13, window 1, 5 epochs: about 98 % and 11 %.",
            [_outcome("Downpour with 10 workers", ten, trains=True), fails],
            "Ten workers are at the edge of stability: a seed can collapse in its first updates, as seed 0 does. "
            "Seeds 1 and 2 were added for that reason, to both checks. The thesis shows one run of each.",
        ),
        Claim(
            "D3",
            "Downpour with 10 workers fails with windows of 5, 10 and 20",
            "Figure 3.2: plateaus near 37, 38 and 15 %.",
            [
                _outcome(f"window {w}", store.complete("windows", optimizer="downpour", window=w), trains=False)
                for w in (5, 10, 20)
            ],
            "One seed each. None of the three trains as window 1 does in D2; the verdict turns on the 50 % threshold.",
        ),
        Claim(
            "D4",
            "DynSGD trains with 20 workers, where Downpour fails",
            "Figure 2.14, window 1, 5 epochs: 98.1 %.",
            [_outcome("DynSGD", store.complete("dynsgd"), trains=True), fails],
        ),
        Claim(
            "D5",
            "DynSGD gets worse as the window grows",
            "Figure 2.15, 5 epochs: about 90 % with window 10.",
            [_degrades(store.complete("dynsgd"), store.complete("windows", optimizer="dynsgd"))],
        ),
        Claim(
            "D19",
            "ADAG removes AGN's early divergence with 30 workers",
            "Figure 4.4: AGN's training loss peaks at about 1.6 near update 200, ADAG's does not.",
            [_removes(store)],
            "ADAG lowers the peak with every window, on one seed. "
            f"The figure does not state its window; the thesis's script ran {', '.join(map(str, SPIKE))}.",
        ),
    ]


def _outcome(what: str, runs: list[Summary], *, trains: bool) -> Check:
    criterion = f"{what} ends {f'above {TRAINS:.0%}' if trains else f'below {FAILS:.0%}'}".replace("%", " %")
    if not runs:
        return Check(criterion)
    ends = [run["validation"] for run in runs]
    middle = float(np.median(ends))
    criterion += f", as the median of {len(runs)} seeds" if len(runs) > 1 else ""
    return Check(criterion, percent(*ends), middle > TRAINS if trains else middle < FAILS)


def _degrades(short: list[Summary], long: list[Summary]) -> Check:
    criterion = "window 10 ends at least a point below window 1"
    if not (short and long):
        return Check(criterion)
    one, ten = (run["validation"] for run in (*short, *long))
    return Check(criterion, f"{percent(ten)} against {percent(one)}", one - ten >= 0.01)


def rise(losses: list[float]) -> float:
    """Return how far a loss rises above its lowest value so far."""
    return float((losses - np.minimum.accumulate(losses)).max())


def _removes(store: Store) -> Check:
    """Check for a window with the effect; one is enough, so it can be met before all windows have run."""
    criterion = f"with some window, the workers' loss rises by more than {PEAK} under AGN and by less under ADAG"
    found = {window: store.complete("spike", window=window) for window in SPIKE}
    rises = {w: {run["optimizer"]: rise(run["early_loss"]) for run in runs} for w, runs in found.items() if runs}
    met = any(each["agn"] > PEAK >= each["adag"] for each in rises.values())
    if not rises:
        return Check(criterion)
    words = "; ".join(f"window {w}: {each['agn']:.2f} and {each['adag']:.2f}" for w, each in rises.items())
    return Check(criterion, words, met if met or len(rises) == len(SPIKE) else None)
