"""The page and the figure of the experiment, from the summaries of its final runs."""

import json
from collections.abc import Sequence
from pathlib import Path

import numpy as np
import pandas as pd
from matplotlib.figure import Figure
from matplotlib.ticker import LogLocator, NullFormatter

from distopt.report.figures.style import PAGE, color
from distopt.report.table import render
from distopt.schema.overrides import Overrides
from scripts.reproduce.long_training.challenge import TRIAL, compute_gain, list_defenders, select_published, select_runs
from scripts.reproduce.long_training.findings import FINDINGS, PREMISE
from scripts.reproduce.long_training.protocol import (
    DILOCO,
    EVERY_STEP,
    METHODS,
    ONE_WORKER,
    SYNCHRONOUS,
    TARGETS,
    WINDOW,
)
from scripts.tools.challenge import REPLACES
from scripts.tools.store import Summary


def read_summaries(folder: Path) -> list[Summary]:
    """Return the runs of all studies."""
    lines = [line for path in sorted(folder.glob("*.jsonl")) for line in path.read_text("utf-8").splitlines()]
    return [json.loads(line) for line in lines]


def read_runs(folder: Path) -> pd.DataFrame:
    """Return the published runs, each with its speed-up over one worker with the same seed; that of a miss is 0."""
    summaries = read_summaries(folder)
    published = (select_published(summaries, method, target) for target in TARGETS for method in (*METHODS, EVERY_STEP))
    runs = pd.DataFrame([run for own in published for run in own])
    runs = runs.fillna(dict.fromkeys(("time_s", "steps", "rounds"), np.inf))
    alone = runs.loc[runs["method"] == ONE_WORKER.label, ["target", "seed", "time_s", "steps"]]
    runs = runs.merge(alone, on=["target", "seed"], suffixes=("", "_alone"))
    return runs.assign(speedup=runs["time_s_alone"] / runs["time_s"], saving=runs["steps_alone"] / runs["steps"])


def tabulate_speedups(runs: pd.DataFrame) -> pd.DataFrame:
    """Return the medians over the seeds as text, with a row for each target."""
    rows = []
    for target, of_target in runs.groupby("target", sort=False):
        medians = of_target.groupby("method")[["steps", "rounds", "speedup", "saving"]].median()
        row = {"loss": f"{target:g}", "steps of one worker": f"{medians['steps'][ONE_WORKER.label]:,.0f}"}
        row["step saving"] = f"{medians['saving'][EVERY_STEP.label]:.1f}"
        row |= {method.label: f"{medians['speedup'][method.label]:.1f}" for method in METHODS[1:]}
        times = of_target.pivot(index="seed", columns="method", values="time_s")
        leads = times[SYNCHRONOUS.label] / times[DILOCO.label]
        row["DiLoCo over synchronous SGD"] = f"{leads.median():.1f}"
        row["DiLoCo's rounds"] = f"{medians['rounds'][DILOCO.label]:.0f}"
        rows.append(row)
    return pd.DataFrame(rows)


def tabulate_windows(runs: pd.DataFrame) -> pd.DataFrame:
    """Return the window that each method's search chose as text, with a row for each target."""
    rows = []
    for target, of_target in runs.groupby("target", sort=False):
        settings = dict(zip(of_target["method"], of_target["setting"], strict=True))
        windows = {method.label: str(settings[method.label][WINDOW]) for method in METHODS}
        rows.append({"loss": f"{target:g}", **windows})
    return pd.DataFrame(rows)


def tabulate_findings(runs: pd.DataFrame) -> pd.DataFrame:
    """Return each finding with its ratios and its verdict, as text."""
    rows = []
    for finding in (PREMISE, *FINDINGS):
        ratios = finding.compute_ratios(runs)
        row = {"finding": finding.claim, "criterion": finding.criterion}
        row["by seed"] = ", ".join(f"{ratio:.1f}" for ratio in ratios)
        rows.append(row | {"verdict": "holds" if finding.holds(ratios) else "missed"})
    return pd.DataFrame(rows)


def tabulate_challenge(summaries: Sequence[Summary]) -> pd.DataFrame:
    """Return the outcome of each challenge as text."""
    rows = []
    for target in TARGETS:
        for method in list_defenders(summaries, target):
            gain = compute_gain(summaries, method, target)
            tried = {str(run["setting"]) for run in select_runs(summaries, TRIAL, method, target)}
            row = {"loss": f"{target:g}", "method": method.label}
            row |= {
                "its trials": str(len(select_runs(summaries, "search", method, target))),
                "challenger's trials": str(len(tried)),
            }
            row |= {"gain": f"{gain:.2f}" if gain else "–", "replaced by": ""}
            if gain >= REPLACES:
                row["replaced by"] = str(Overrides(select_published(summaries, method, target)[0]["setting"]))
            rows.append(row)
    return pd.DataFrame(rows)


def render_page(folder: Path) -> str:
    """Return the text of the page."""
    runs, challenge = read_runs(folder), tabulate_challenge(read_summaries(folder))
    alone = runs.loc[(runs["method"] == ONE_WORKER.label) & (runs["target"] == min(TARGETS)), "time_s"]
    template = Path(__file__).with_name("page.md.in").read_text("utf-8")
    return template.format(
        speedups=render(tabulate_speedups(runs), "markdown"),
        windows=render(tabulate_windows(runs), "markdown"),
        findings=render(tabulate_findings(runs), "markdown"),
        challenge=render(challenge, "markdown"),
        replaced=(challenge["replaced by"] != "").sum(),
        challenged=len(challenge),
        replaces=REPLACES,
        fastest_s=alone.min(),
        slowest_s=alone.max(),
    )


def draw_speedups(runs: pd.DataFrame) -> Figure:
    """Draw each method's median speed-up over the length of training, with the range of the seeds."""
    figure = Figure(figsize=(0.8 * PAGE, 3), layout="constrained")
    axes = figure.subplots()
    for method in reversed(METHODS[1:]):
        by_target = runs[runs["method"] == method.label].groupby("target")
        lengths = by_target["steps_alone"].median()
        speedups = by_target["speedup"]
        shade = color(Overrides.parse(method.overrides)["optimizer"])
        axes.plot(lengths, speedups.median(), marker=".", color=shade, label=method.label)
        axes.fill_between(lengths, speedups.min(), speedups.max(), color=shade, alpha=0.2, linewidth=0)
    axes.axhline(1, color="black", linestyle=":", linewidth=0.8, label=ONE_WORKER.label)
    axes.set(xscale="log", xlabel="length of training (steps of one worker)", ylabel="speed-up of 16 workers")
    axes.set_ylim(bottom=0)
    axes.xaxis.set_major_locator(LogLocator(subs=(1, 2, 5)))
    axes.xaxis.set_major_formatter("{x:,.0f}")
    axes.xaxis.set_minor_formatter(NullFormatter())
    axes.spines[["top", "right"]].set_visible(False)
    axes.legend(frameon=False)
    return figure


def write_page(folder: Path) -> None:
    """Write the page and the figure beside the summaries."""
    (folder / "README.md").write_text(render_page(folder), "utf-8")
    draw_speedups(read_runs(folder)).savefig(folder / "speedup.png", dpi=130)
