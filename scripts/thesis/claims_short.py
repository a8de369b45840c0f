"""The claims about Downpour, DynSGD, AEASGD and ADAG that the thesis made from short runs."""

import numpy as np

from scripts.thesis.studies import GAMMAS, SPIKE
from scripts.thesis.verdicts import Check, Claim, percent
from scripts.tools.store import Store, Summary

TRAINS, FAILS = 0.95, 0.75  # validation accuracy; the published runs end at 98 % or below 40 %
PEAK = 0.25  # a rise of the loss that counts; the published peak reaches 1.6


def judge(store: Store) -> list[Claim]:
    """Return the claims of this module."""
    ten, twenty = (store.complete("downpour", workers=workers) for workers in (10, 20))
    fails = _outcome("Downpour with 20 workers", twenty, 0.11, trains=False)
    lost = sum(run["validation"] < FAILS for run in ten)
    return [
        Claim(
            "D2",
            "Downpour converges with 10 workers and fails with 20",
            "Figure 2.13, window 1, 5 epochs: about 98 % and 11 %.",
            [_outcome("Downpour with 10 workers", ten, 0.98, trains=True), fails],
            "The thesis shows one run of each. Once the loss of a sample is clipped it has no gradient, so a collapse "
            "in the first updates is final.",
            remark=f"{lost} of {len(ten)} seeds collapses with 10 workers" if lost else "",
        ),
        Claim(
            "D3",
            "Downpour with 10 workers fails with windows of 5, 10 and 20",
            "Figure 3.2: plateaus near 37, 38 and 15 %.",
            [
                _outcome(f"window {w}", store.complete("windows", optimizer="downpour", window=w), end, trains=False)
                for w, end in ((5, 0.37), (10, 0.38), (20, 0.15))
            ],
            "One seed each. The check is qualitative: it asks for a failure, not for the height of the plateau.",
        ),
        Claim(
            "D4",
            "DynSGD trains with 20 workers, where Downpour fails",
            "Figure 2.14, window 1, 5 epochs: 98.1 %.",
            [_outcome("DynSGD", store.complete("dynsgd"), 0.981, trains=True), fails],
        ),
        Claim(
            "D5",
            "DynSGD gets worse as the window grows",
            "Figure 2.15, 5 epochs: about 90 % with window 10.",
            [_degrades(store.complete("dynsgd"), store.complete("windows", optimizer="dynsgd"))],
        ),
        Claim(
            "D14",
            "AEASGD's validation accuracy is at least its training accuracy",
            "Figure 2.17, after 5 epochs with 20 workers.",
            [_generalizes(store, 15, 0.9433, 0.9309), _generalizes(store, 30, 0.9432, 0.9322)],
            "The thesis compares the center's validation accuracy with the workers' training accuracy. After 40 "
            "epochs, its table 3.2 has this in only 28 of 49 cells.",
        ),
        Claim(
            "D19",
            "ADAG removes AGN's early divergence with 30 workers",
            "Figure 4.4: AGN's training loss peaks at about 1.6 near update 200, ADAG's does not.",
            [_removes(store)],
            doubt="The figure states neither window nor γ, and spans 5,200 updates; 40 epochs have at most 1,900.",
        ),
    ]


def _outcome(what: str, runs: list[Summary], published: float, *, trains: bool) -> Check:
    criterion = f"{what} ends {f'above {TRAINS:.0%}' if trains else f'below {FAILS:.0%}'}".replace("%", " %")
    criterion += f", as the median of {len(runs)} seeds" if len(runs) > 1 else ""

    def check(*ends: float) -> Check:
        middle = float(np.median(ends))
        return Check(criterion, percent(*ends), middle > TRAINS if trains else middle < FAILS)

    return (check(*(run["validation"] for run in runs)) if runs else Check(criterion)).beside(check(published))


def _ahead(criterion: str, ours: list[float], theirs: list[float], margin: float = 0.0) -> Check:
    """Check that the first of two accuracies exceeds the second by a margin."""

    def check(one: float, other: float) -> Check:
        return Check(criterion, f"{percent(one)} against {percent(other)}", one - other >= margin)

    return (check(*ours) if len(ours) == 2 else Check(criterion)).beside(check(*theirs))


def _degrades(short: list[Summary], long: list[Summary]) -> Check:
    ends = [run["validation"] for run in (*short, *long)]
    return _ahead("window 1 ends at least a point above window 10", ends, [0.981, 0.90], 0.01)


def _generalizes(store: Store, window: int, *published: float) -> Check:
    runs = store.pick("elastic", window=window, variant="as run")
    ends = [run[key] for run in runs for key in ("validation", "workers_train")]
    return _ahead(f"so with window {window}", ends, [*published])


def rise(losses: list[float]) -> float:
    """Return how far a loss rises above its lowest value so far."""
    return float((losses - np.minimum.accumulate(losses)).max())


def _removes(store: Store) -> Check:
    criterion = (
        f"with window {SPIKE[1]} the loss rises by more than {PEAK} under AGN, and by less under ADAG for some γ"
    )
    if not (runs := store.complete("spike")):
        return Check(criterion)
    agn, *adag = (rise(run["early_loss"]) for run in runs)
    words = "; ".join(f"γ = {gamma:g}: {each:.2f}" for gamma, each in zip(GAMMAS, adag, strict=False))
    return Check(criterion, f"AGN: {agn:.2f}; {words}", agn > PEAK >= min(adag))
