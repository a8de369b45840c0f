"""claims.md: the text of `page.md.j2`, filled in from the summaries."""

import re
from collections import Counter
from pathlib import Path
from typing import Any

import jinja2
import numpy as np
import pandas as pd

from scripts.thesis import claims_scaling, claims_short, claims_table, claims_toy, figures, fit, published, table
from scripts.thesis.studies import CROWDED, GAMMAS, NOISE, SCALING, WORST
from scripts.thesis.verdicts import Claim, Verdict
from scripts.tools.store import Store

LAST = 0.1  # the share of a training curve that counts as its end
UNTESTED = (
    Claim(
        "D1",
        "Staleness has the mean n − 1, and the right half of its distribution is geometric",
        "Figures 2.1 and 4.2, which count the updates between two commits of a worker.",
        note="That mean is an identity at any speeds. The cluster is fitted to the shape, so it is no evidence for it.",
    ),
    Claim(
        "D6",
        "Near their best settings, AGN is more accurate than AEASGD and DynSGD",
        "Figure 3.5, 20 workers: 98.49, 98.36 and 97.57 % with windows 15, 30 and 10.",
        note="No run has this setting; the cell (20, 20) is the nearest.",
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
        note="`experiment=thesis/adag` makes the three runs that would test it.",
    ),
)


def judge(store: Store, cells: pd.DataFrame) -> list[Claim]:
    """Return all claims in the order of their names."""
    claims = [*claims_table.judge(cells), *UNTESTED]
    claims += [claim for module in (claims_scaling, claims_short, claims_toy) for claim in module.judge(store)]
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
        theirs=published.cells().loc[NOISE],
        time_error=fit.times(model).relative_error.abs().median(),
        staleness=fit.describe(fit.histogram(model)),
        published=published,
        worst=WORST,
        curves=_curves(store),
        names=figures.NAMES,
        gammas=GAMMAS,
        workers=SCALING,
        table=table,
    )


def _noise(store: Store) -> list[dict[str, Any]]:
    """Return one row for each seed that has both runs of the repeated cell; AGN's with an immediate pull."""
    workers, window = NOISE
    runs = [
        run for study in ("table", "immediate", "noise") for run in store.pick(study, workers=workers, window=window)
    ]
    rows = []
    for seed in sorted({run["seed"] for run in runs}):
        pair = {run["optimizer"]: run for run in runs if run["seed"] == seed}
        if len(pair) == 2:
            both = [table.efficiency(pair["agn"], pair["aeasgd"], curve) for curve in ("workers_curve", "train_curve")]
            rows.append({"seed": seed, **pair, "e_workers": both[0], "e_center": both[1]})
    return rows


def _curves(store: Store) -> list[dict[str, Any]]:
    """Return one row for each run of AGN with more workers than steps in a window, and for the published one."""
    rows = []
    for cell in CROWDED:
        theirs = published.curve(*cell)
        end = theirs.accuracy[theirs.time_s >= (1 - LAST) * theirs.time_s.max()].mean()
        final = published.cells().agn_val_acc[cell]
        rows.append({"cell": cell, "what": "*published*", "validation": final, "end": end, "trough": None})
        for run in table.seeds(store, cell) + store.pick("immediate", workers=cell[0], window=cell[1]):
            what = "immediate pull" if run["study"] == "immediate" else f"queued pull, seed {run['seed']}"
            values = run["workers_curve"]["y"]
            end = np.mean(values[round((1 - LAST) * len(values)) :])
            rows.append({"cell": cell, "what": what, **run, "end": end, "trough": table.trough(run)})
    return rows


def _number(value: float | None, digits: int = 0, scale: float = 1.0) -> str:
    return "–" if value is None or np.isnan(value) else f"{scale * value:.{digits}f}"
