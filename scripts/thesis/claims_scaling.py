"""The abstract's claims of robustness, for which the thesis has no table: more workers at a fixed window."""

from scripts.thesis.figures import NAMES
from scripts.thesis.studies import GAMMAS, SCALING, WORST
from scripts.thesis.table import scaling, seeds
from scripts.thesis.verdicts import Check, Claim, percent
from scripts.tools.store import Store


def judge(store: Store) -> list[Claim]:
    """Return the claims of this module."""
    return [
        Claim(
            "A1b",
            "AGN is more robust than Downpour and DynSGD",
            "Abstract.",
            [_above(store, "agn", other) for other in ("downpour", "dynsgd")],
            "See [When ADAG helps](#when-adag-helps), and D3 and D5 for longer windows at full size.",
            "These runs have a narrow network and vary only the workers; the claim is also about the window.",
        ),
        Claim(
            "A2",
            "ADAG is more robust than Downpour, DynSGD, AEASGD and AGN",
            "Abstract and chapter 4; there is no table for ADAG.",
            [*(_above(store, "adag", other) for other in ("downpour", "dynsgd", "aeasgd", "agn")), _full(store)],
            f"ADAG has γ = {GAMMAS[1]:g}, since it still oscillates with the recommended {GAMMAS[0]:g}.",
            "Only one cell has the full network, only the workers vary, and only ADAG had a setting adjusted.",
        ),
    ]


def _above(store: Store, name: str, other: str) -> Check:
    criterion = (
        f"{NAMES[name]}'s lowest final accuracy, {SCALING[0]} to {SCALING[-1]} workers, is above {NAMES[other]}'s"
    )
    runs = [scaling(store, each, GAMMAS[1] if each == "adag" else None) for each in (name, other)]
    if any(len(each) < len(SCALING) for each in runs):
        return Check(criterion)
    own, theirs = (min(run["validation"] for run in each) for each in runs)
    return Check(criterion, f"{percent(own)} against {percent(theirs)}", own > theirs)


def _full(store: Store) -> Check:
    criterion = f"at full size, ADAG ends above every seed of AGN at {WORST}"
    own, theirs = ([run["validation"] for run in each] for each in (store.pick("adag", gamma=GAMMAS[1]), seeds(store)))
    if not (own and theirs):
        return Check(criterion)
    return Check(criterion, f"{percent(*own)} against {percent(*theirs)}", min(own) > max(theirs))
