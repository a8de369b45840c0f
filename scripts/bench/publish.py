"""Draws the table and the figure in results/performance from what the benchmarks have measured.

python -m scripts.bench --json results/performance/measured.json
python -m scripts.bench.publish
"""

import argparse
import json
import re
from collections.abc import Sequence
from pathlib import Path
from typing import Any, NamedTuple

from matplotlib.figure import Figure
from matplotlib.ticker import FuncFormatter

from distopt.report.figures.style import PAGE, STYLE

FOLDER = Path(__file__).parents[2] / "results" / "performance"
APART = {"server", "peers"}  # the first has a line per optimizer and is printed only; the second has its own table
MANUAL = FOLDER.parents[1] / "docs" / "benchmarks.md"
PEERS = re.compile(r"^\| work \| peer \|.*?\n\n", re.MULTILINE | re.DOTALL)
MET, MISSED = "#0072B2", "#D55E00"
ROW = 0.17  # inches
MOST = 100  # times better than a goal that are drawn


class Measured(NamedTuple):
    """A line of a benchmark that has a goal."""

    what: str
    value: float
    goal: float
    most: bool  # whether the goal is a bound from above

    @property
    def better(self) -> float:
        """Return how many times better than its goal a value is, at most 100 times; below 1 it is missed."""
        if self.value <= 0:  # something that grows by nothing, or by less
            return float(MOST) if self.most else 1 / MOST
        return min(MOST, self.goal / self.value if self.most else self.value / self.goal)


def main() -> int:
    """Write table and figure next to the numbers, and the comparison with peers into the manual."""
    argparse.ArgumentParser(description=__doc__).parse_args()
    found = json.loads((FOLDER / "measured.json").read_text())
    rows = [(line, each["measured"]) for name, each in found.items() if name not in APART for line in each["lines"]]
    (FOLDER / "table.md").write_text(table(rows))
    beside = found["peers"]["lines"]
    MANUAL.write_text(PEERS.sub(peers_table(beside) + "\n", MANUAL.read_text(), count=1))
    goals = [measured for line in (*beside, *(line for line, _ in rows)) if (measured := goal_of(line))]
    draw(goals).savefig(FOLDER / "goals.svg", metadata={"Date": None})
    print(FOLDER)
    return 0


def goal_of(line: dict[str, Any]) -> Measured | None:
    """Return a line as a number with its goal; None if it has none."""
    bound = re.match(r"([<>])=? *([\d.]+)", line["target"])
    return Measured(line["what"], line["value"], float(bound[2]), bound[1] == "<") if bound else None


def table(rows: Sequence[tuple[dict[str, Any], str]]) -> str:
    """Return the lines as a table in Markdown; missed goals are bold."""
    text = ["| what | measured | goal | how it was | when |", "|---|---|---|---|---|"]
    for line, day in rows:
        goal = goal_of(line)
        value = f"{line['value']:,.3g}" + ("" if line["unit"] == "ratio" else f" {line['unit']}")
        value = f"**{value}**" if goal and goal.better < 1 else value
        target = line["target"].replace("<=", "≤").replace(">=", "≥")
        text.append(f"| {line['what']} | {value} | {target} | {line['detail']} | {day} |")
    return "\n".join(text) + "\n"


def peers_table(lines: Sequence[dict[str, Any]]) -> str:
    """Return the comparison with peers in Markdown, from two lines for each row; missed goals are bold."""

    def cell(line: dict[str, Any]) -> str:
        goal, value = goal_of(line), f"{line['value']:.{1 if line['value'] >= 10 else 2}f}"
        value = f"**{value}**" if goal and goal.better < 1 else value
        return f"{value} | {line['detail'].replace('; ratios', ';').replace(' steps/s', '')}"

    text = ["| work | peer | steps/s, ratio | distopt against peer; range | whole command, ratio | the same |"]
    text.append("|---|---|---|---|---|---|")
    for steps, command in zip(lines[::2], lines[1::2], strict=True):
        work, _, peer = steps["what"].rpartition(":")[0].partition(", beside ")
        text.append(f"| {work} | {peer} | {cell(steps)} | {cell(command)} |")
    return "\n".join(text) + "\n"


def draw(goals: Sequence[Measured]) -> Figure:
    """Return a figure of how far each value is from its goal, the worst at the top."""
    import matplotlib as mpl

    ordered = sorted(goals, key=lambda each: each.better, reverse=True)
    with mpl.rc_context(STYLE):
        figure = Figure((PAGE, 0.6 + ROW * len(ordered)), layout="constrained")
        axes = figure.subplots()
        for i, each in enumerate(ordered):
            colour = MET if each.better >= 1 else MISSED
            axes.plot([1, each.better], [i, i], color=colour, linewidth=1)
            axes.plot(each.better, i, "o", color=colour)
        axes.axvline(1, color="black", linewidth=0.8)
        axes.set_xscale("log")
        axes.xaxis.set_major_formatter(FuncFormatter(lambda value, _: f"{value:g}×"))
        axes.xaxis.set_minor_formatter(FuncFormatter(lambda value, _: ""))
        axes.set_yticks(range(len(ordered)), [each.what for each in ordered])
        axes.set_ylim(-0.7, len(ordered) - 0.3)
        axes.set_xlabel("times better than the goal, or worse")
    return figure


if __name__ == "__main__":
    raise SystemExit(main())
