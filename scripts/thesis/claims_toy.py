"""The claims about analytic functions, for which the thesis's size is small."""

import numpy as np

from scripts.thesis import analytic
from scripts.thesis.verdicts import Check, Claim
from scripts.tools.store import Store

STEPS = 40_000  # local steps after which the thesis reports the equilibrium


def judge(store: Store) -> list[Claim]:
    """Return the claims of this module."""
    return [_divergence(store), _equilibrium(), _early(), _averaging(), _direction(store)]


def _divergence(store: Store) -> Claim:
    def diverged(rate: float, atomic: bool) -> list[bool]:
        runs = store.complete("exchange", elastic_learning_rate=rate, atomic=atomic)
        return [run["status"] == "diverged" for run in runs]

    def share(ends: list[bool]) -> str:
        return f"{sum(ends)} of {len(ends)}"

    criterion = "some runs diverge with α = 1, 40 workers, and pull and commit as two messages"
    ends = diverged(0.2, False)
    words = f"{share(ends)}; atomic exchange: {share(diverged(0.2, True))}; α = 0.05: {share(diverged(0.01, False))}"
    return Claim(
        "D15",
        "AEASGD sometimes diverges with window 1",
        "Section 2.3.3, from a simulation with threads on Booth's function.",
        [Check(criterion, words, any(ends)) if ends else Check(criterion)],
        "Workers that pull the same center overshoot it together. The thesis's message times are unknown; here a "
        "message takes as long as a step.",
    )


def _equilibrium() -> Claim:
    ratio, printed = (
        float(np.median(analytic.elastic_beale(30, 2 * STEPS, every_step=every).ratio)) for every in (True, False)
    )
    criterion = "after 80,000 steps ‖∇f‖ / (ρ ‖x − c‖) is between 0.5 and 2, as the median over random starts"
    return Claim(
        "D16",
        "EASGD reaches an equilibrium of gradient and elastic force",
        "Figures 2.7 and 2.8: after about 40,000 steps on Beale's function; 5 workers, η = 1e-5, ρ = 5, window 30.",
        [Check(criterion, f"{ratio:.2f}", 0.5 <= ratio <= 2)],
        "The simulation's code and start are not published. The text applies the elastic force in every local step "
        "(equation 2.4), and so does this check. Algorithm 4 and `optimizer=easgd` apply it once per window, which "
        f"gives {printed:.2f}: there the forces do not balance.",
    )


def _early() -> Claim:
    def check(window: int, criterion: str, low: float, high: float) -> Check:
        full, early = (analytic.elastic_beale(window, 2 * STEPS, early=early).loss for early in (False, True))
        ratio = float(np.median(full / early))
        return Check(criterion, f"{ratio:.2f}", low < ratio < high)

    return Claim(
        "D16b",
        "Ending EASGD's window at the equilibrium helps with window 50 and does nothing with 10",
        "Figures 2.10 and 2.11.",
        [
            check(50, "window 50: E(early, full) by the center's loss is above 1.01", 1.01, np.inf),
            check(10, "window 10: it is between 0.99 and 1.01", 0.99, 1.01),
        ],
        "As in D16. The test ‖ηg‖ − ‖ηρ (x − c)‖ < η is not scale-free: with any window it is met wherever ‖g‖ < 1.",
        "The published run with window 10 never meets that condition, and its starting point is unknown.",
    )


def _averaging() -> Claim:
    checks = []
    for window in (1, 100):
        one, ten = analytic.averaged_beale(1, window), analytic.averaged_beale(10, window)
        criterion = f"window {window}: significantly more runs reach the minimum with 10 workers than with 1"
        checks.append(Check(criterion, f"{ten.value:.2f} against {one.value:.2f}", ten.low > one.high))
    control = analytic.averaged_beale(10, 1, together=True)
    return Claim(
        "D17",
        "From random starts, model averaging finds the minimum of Beale's function more often with more workers",
        "Figure 2.4: about 0.90 against 0.61 with window 1, and 0.93 against 0.65 with window 100.",
        checks,
        f"One worker that starts at the mean of 10 random points reaches {control.value:.2f} without any averaging. "
        f"The domain is not published; here it is [−3, 3]², with {analytic.BEALE_RUNS} runs.",
    )


def _direction(store: Store) -> Claim:
    check = Check("from window 1 to 10,000 the cosine to the minimum rises above 0.99, and the length falls tenfold")
    if runs := store.complete("direction"):
        short, *_, long = runs
        words = [f"{key} {short[key]:.3g} to {long[key]:.3g}" for key in ("cosine", "length")]
        met = long["cosine"] > max(0.99, short["cosine"]) and long["length"] < short["length"] / 10
        check = check._replace(measured=", ".join(words), met=met)
    return Claim(
        "D20",
        "As the window grows, AGN's commit points at the minimum and its length vanishes",
        "Figure 3.4, equations 3.2 and 3.3.",
        [check],
        "On Booth's function, without noise. On a non-convex loss the commit follows the worker into its own valley.",
    )
