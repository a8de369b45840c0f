"""claims.md: the text of `page.md.j2`, filled in from the summaries."""

import re
from collections import Counter
from pathlib import Path
from typing import Any

import jinja2
import numpy as np
import pandas as pd

from scripts.thesis import claims_short, claims_table, claims_toy, figures, fit, published, table
from scripts.thesis.store import Store
from scripts.thesis.studies import NOISE, ONSET, STEPS_PER_EPOCH, WORST
from scripts.thesis.summaries import EARLY
from scripts.thesis.verdicts import Claim, Verdict

UNTESTED = (
    Claim(
        "D6",
        "Near their best settings, AGN is more accurate than AEASGD and DynSGD",
        "Figure 3.5, 20 workers: 98.49, 98.36 and 97.57 % with windows 15, 30 and 10.",
        note="These three runs are not in the plan. The cell (20, 20) is the nearest.",
    ),
    Claim(
        "D11",
        "The best window is about (workers + layers) / 2",
        "Figure 3.10.",
        note="Three windows a factor of 2 apart cannot locate an optimum.",
    ),
    Claim(
        "D12",
        "Twice the workers take half the time, up to 30 workers",
        "Figure 3.11.",
        note="The simulated cluster is fitted to these very times, so it is no evidence for them.",
    ),
    Claim(
        "D18",
        "ADAG's scale factors start low and rise to 1",
        "Figures 4.3 and 4.5: 20 workers, window 15, three values of γ.",
        note="These three runs are not in the plan; `experiment=thesis/adag` makes them.",
    ),
)


def judge(store: Store, cells: pd.DataFrame) -> list[Claim]:
    """Return all claims in the order of their names."""
    claims = [*claims_table.judge(cells), *claims_short.judge(store), *claims_toy.judge(store), *UNTESTED]
    return sorted(claims, key=lambda claim: re.sub(r"\d+", lambda number: number[0].zfill(2), claim.name))


def write(store: Store, folder: Path) -> list[Claim]:
    """Write claims.md and its figures to a folder, and return the claims."""
    cells = table.cells(store)
    claims = judge(store, cells)
    figures.draw(store, cells, folder / "figures")
    (folder / "claims.md").write_text(page(store, cells, claims), encoding="utf-8")
    return claims


def page(store: Store, cells: pd.DataFrame, claims: list[Claim]) -> str:
    """Return the text of claims.md."""
    environment = jinja2.Environment(undefined=jinja2.StrictUndefined, trim_blocks=True, keep_trailing_newline=True)
    environment.filters |= {"pct": lambda share: _number(share, 2, 100), "num": _number}
    model, counts = fit.cluster(), Counter(claim.verdict for claim in claims)
    distances = table.distances(cells).abs()
    return environment.from_string((Path(__file__).parent / "page.md.j2").read_text(encoding="utf-8")).render(
        store=store,
        claims=claims,
        counts={verdict.value: counts[verdict] for verdict in Verdict},
        missing=Counter(run.study for run in store.missing),
        cells=cells.reset_index().to_dict("records"),
        distances=distances,
        noise=_noise(store),
        cell=NOISE,
        onset=ONSET,
        theirs=published.cells().loc[NOISE],
        time_error=fit.times(model).relative_error.abs().median(),
        staleness=fit.describe(fit.histogram(model)),
        published=published,
        worst=WORST[0],
        orders=_orders(store),
    )


def _noise(store: Store) -> list[dict[str, Any]]:
    """Return one row for each seed that has both runs of the repeated cell."""
    workers, window = NOISE
    runs = [run for study in ("table", "noise") for run in store.pick(study, workers=workers, window=window)]
    rows = []
    for seed in sorted({run["seed"] for run in runs}):
        pair = {run["optimizer"]: run for run in runs if run["seed"] == seed}
        if len(pair) == 2:
            both = [table.efficiency(pair["agn"], pair["aeasgd"], curve) for curve in ("workers_curve", "train_curve")]
            rows.append({"seed": seed, **pair, "e_workers": both[0], "e_center": both[1]})
    return rows


def _orders(store: Store) -> list[dict[str, Any]]:
    """Return one row for each commit order with which AGN's worst cell ran, of its first updates."""
    workers, window = WORST[0]
    rows = []
    for run in store.pick("table", optimizer="agn", workers=workers, window=window) + store.pick("order"):
        accuracies = run["validation_curve"]["y"]  # evenly spaced in updates
        updates = EARLY if run["study"] == "order" else 40 * STEPS_PER_EPOCH / window
        near = accuracies[round(EARLY / updates * (len(accuracies) - 1))]
        rows.append({"variant": "as run", **run, "peak": max(run["early_loss"]), "accuracy": near})
    return rows


def _number(value: float | None, digits: int = 0, scale: float = 1.0) -> str:
    return "–" if value is None or np.isnan(value) else f"{scale * value:.{digits}f}"
