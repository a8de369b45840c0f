"""The folder that a study ends with: tables, the profile over workloads, and one page."""

import base64
import re
from collections.abc import Iterator, Sequence
from html import escape
from importlib import resources
from pathlib import Path

import matplotlib
import pandas as pd

from distopt.files import formats
from distopt.files.atomic import write_atomically
from distopt.report.figures.heatmap import times_figure
from distopt.report.figures.plots import save
from distopt.report.figures.profile import profile_figure
from distopt.report.figures.style import STYLE
from distopt.report.table import render
from distopt.study.answers import answers, failures, winners
from distopt.study.carry_out import Result
from distopt.study.outcome import Outcome, judge
from distopt.study.plan import Study, Workload

HEADERS = {
    "score": "score",
    "fastest_share": "fastest on",
    "reached_share": "reaches the target on",
    "ran": "workloads",
    "first": "first at the target",
    "time_to_target_s": "time to target (s)",
    "success_rate": "runs that reach it",
    "best": "best in the end",
    "failed": "trials without success",
    "time_s": "time of a run (s)",
    "setting": "best setting",
    "p_holm": "p",
}
HIDDEN = ["typical_worse_by", "workload", "metric", "better", "target", "overrides", "samples", "p_value"]
FIGURES = {
    "times": "Time to the target of the best optimizers on every workload over that of the fastest",
    "profile": "Share of workloads on which an optimizer needs at most q times the time of the fastest",
}
RANKING = (
    "A *score* of 1 is always the fastest; 0 is never within four times the time of the fastest. Where an optimizer "
    "cannot run, it counts as never at the target. *Times as fast as {reference}* is the median over pairs of runs "
    "with equal workload and seed, where both ran, with its exact 95 % interval. *p* is of the sign test, corrected by "
    "Holm's method for all rows. *Significantly* means p < 0.05. An interval is for its row alone, and may exclude 1 "
    "where p is larger. Tests and intervals compare the chosen settings, not the optimizers: they leave out the "
    "variance of the search, and another search may rank differently."
)
ENDS = (
    "Times are medians over seeds, final values means; ± and [ ] are 95 % intervals. *More than {reference}* is the "
    "difference of final values, paired by seed; *p* is of the "
    "paired t-test, corrected by Holm's method for all optimizers on the workload."
)
LISTED = 10  # optimizers of a workload on the page; all are in `workloads.csv`
PAGE = """<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>{title}</title>
<style>{style}</style>
<main>
{body}
</main>
</html>
"""
STYLE_OF_TEXT = """
main { padding-top: 2rem; } h2 { margin-top: 2rem; } p, ul { margin: .75rem 0; } img { max-width: 34rem; width: 100%; }
table { display: block; overflow-x: auto; border-collapse: collapse; font-size: .85rem; }
th, td { padding: .3rem .7rem; border-bottom: 1px solid var(--line); white-space: nowrap; }
"""


def write(study: Study, results: Sequence[Result]) -> Path:
    """Write `study.md`, the same page as `study.html`, the tables as CSV and the figures; return the path of the page.

    Raises:
        OSError: the folder cannot be written.
    """
    found = judge(results)
    study.output.mkdir(parents=True, exist_ok=True)
    formats.stamp_folder("study", study.output)
    for name, table in {"workloads": found.workloads, "ranking": found.ranking, "races": found.races}.items():
        write_atomically(study.output / f"{name}.csv", table.to_csv(index=False, float_format="%.6g").encode())
    names = [each.workload.name for each in results if len(each.tuned) > 1]
    with matplotlib.rc_context(STYLE):
        figures = {
            "times": times_figure(found.profiles, names),
            "profile": profile_figure(found.profiles, found.configurations),
        }
        drawn = [name for name, figure in figures.items() if figure and save(figure, study.output, name)]
    text = "\n".join(_lines(study, results, found, drawn))
    write_atomically(study.output / "study.md", text.encode())
    page = study.output / "study.html"
    write_atomically(page, _html(study.asked.question, text, study.output).encode())
    return page


def _lines(study: Study, results: Sequence[Result], found: Outcome, drawn: Sequence[str]) -> Iterator[str]:
    """Yield the page as Markdown: the answers first, then what they rest on."""
    question, workloads = study.asked.question, len(study.asked.workloads)
    yield f"# {question[:1].upper()}{question[1:]}\n"
    if len(results) < workloads:
        yield f"**Incomplete: {len(results)} of {workloads} workloads are done.**\n"
    yield from (f"- {sentence}" for sentence in answers(found))
    yield f"\n{_how(len(study.asked.optimizers), [each.workload for each in results])}\n"
    yield from (f"![{FIGURES[name]}]({name}.svg)\n" for name in drawn)
    yield f"## Over all workloads\n\n{RANKING.format(reference=found.reference)}\n"
    yield _table(found.ranking.drop(columns=["workloads", "p_value"]), found)
    yield f"## On each workload\n\n{ENDS.format(reference=found.reference)}\n"
    yield _table(winners(found), found)
    for result in results:
        rows = found.workloads[found.workloads["workload"] == result.workload.name]
        sign = "<=" if rows["better"].iloc[0] == "lower" else ">="
        target = f"{rows['metric'].iloc[0]} {sign} {rows['target'].iloc[0]:.4g}"
        chosen = "" if result.goal.target else f"; settings chosen by {result.goal.words}"
        yield f"### {result.workload.name}\n\n`{result.workload.words}`; target: {target}{chosen}\n"
        yield _table(rows[:LISTED].drop(columns=HIDDEN), found)
        if len(rows) > LISTED:
            yield f"The other {len(rows) - LISTED} are in `workloads.csv`.\n"
    if told := failures(results):
        yield "## What did not work\n"
        yield from (f"- {sentence}" for sentence in told)


def _how(optimizers: int, workloads: Sequence[Workload]) -> str:
    """Say how many optimizers there were, and how they were tuned and compared."""
    told = {
        f"{_count(each.settings.trials, 'trial')} with {_count(each.settings.seeds, 'seed')} each, and is reported "
        f"with {_count(each.settings.final_seeds, 'other seed')}"
        for each in workloads
    }
    tuned = " or ".join(sorted(told))
    return (
        f"{_count(optimizers, 'optimizer')} took part. On every workload each had {tuned}. Where the metric is of "
        "held-out samples, one half of them chose the settings, and the other half reports them. A target is reached "
        "at the first evaluation that is as good, if at least half of the later ones are so too. A run that never "
        "reaches it counts with an infinite time, and so do all of an optimizer of which no trial did. Significance "
        "refers to the chosen hyperparameters; another search may find others."
    )


def _count(number: int, word: str) -> str:
    return f"{number} {word}{'s' * (number != 1)}"


def _table(frame: pd.DataFrame, found: Outcome) -> str:
    than = {"speed_ratio": f"times as fast as {found.reference}", "difference": f"more than {found.reference}"}
    return render(frame, "markdown", HEADERS | than)


def _html(title: str, text: str, folder: Path) -> str:
    """Return the page as HTML that loads nothing else."""
    from markdown_it import MarkdownIt

    def inline(match: re.Match[str]) -> str:
        image = base64.b64encode((folder / match[1]).read_bytes()).decode()
        return f'src="data:image/svg+xml;base64,{image}"'

    body = re.sub(rf'src="((?:{"|".join(FIGURES)})\.svg)"', inline, MarkdownIt("js-default").render(text))
    style = resources.files("distopt.report.page").joinpath("page.css").read_text(encoding="utf-8")
    return PAGE.format(title=escape(title), style=style + STYLE_OF_TEXT, body=body)
