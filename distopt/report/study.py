"""The folder that a study ends with: its tables, its figures, and one page."""

import base64
import re
from collections.abc import Iterator, Sequence
from html import escape
from importlib import resources
from pathlib import Path

import pandas as pd

from distopt.analysis.comparison.grouping import Group
from distopt.analysis.goal import HOLD
from distopt.analysis.standings import Ranking
from distopt.analysis.study.clusters import Workloads, group_by_cluster, rank_cluster
from distopt.analysis.study.outcome import Outcome, tabulate_study
from distopt.analysis.study.workload import StudiedWorkload
from distopt.analysis.tuning import study_files
from distopt.analysis.tuning.result import TuningResult, assembled
from distopt.report.answer.caption import write_caption
from distopt.report.answer.caveats import list_caveats, list_details
from distopt.report.answer.statements import describe_standings, list_statements
from distopt.report.answer.table import format_ranking
from distopt.report.answer.wording import name_count
from distopt.report.columns import HEADINGS
from distopt.report.figures.cluster_map import map_figure
from distopt.report.figures.heatmap import times_figure
from distopt.report.figures.options import Options, using
from distopt.report.figures.plots import save
from distopt.report.figures.profile import profile_figure
from distopt.report.figures.style import styled
from distopt.report.figures.tuned import scaling_of, scalings
from distopt.report.labels import Names, choose_names
from distopt.report.markdown import code, escaped
from distopt.report.table import ENDS, render
from distopt.schema.costs import COSTS, TIME
from distopt.system.extras import optional
from distopt.system.files import formats
from distopt.system.files.spreadsheet import to_csv

FIGURES = {
    "scaling": "Time to the target and speed-up of every optimizer against the number of workers",
    "map": "Time to the target of every optimizer on every cluster over that of the best",
    "times": "Time to the target of the best optimizers on every workload over that of the fastest",
    "profile": "Share of workloads on which an optimizer needs at most q times the time of the fastest",
}
POOLED = (
    "The *slowdown* is the time over the leader's, as the geometric mean over a cluster's workloads and searches, with "
    "a 95 % bootstrap interval over searches. After a miss it is a lower bound (>). The members of a *tier* take at "
    "most 10 % longer than its best; that is no test. The *window* is the median of the chosen ones."
)
OVERALL = (
    "A *score* of 1 is always the fastest; 0 is never within four times the time of the fastest. Where an optimizer "
    "cannot run, it counts as never at the target. The speed over the reference, {reference}, is the median over pairs "
    "of searches on all clusters, with its exact 95 % interval. *p* is of the sign test, corrected by Holm's method."
)
FINALS = (
    "The *difference* of the final value is from that of {reference}. Its *p* is of the paired t-test, corrected by "
    "Holm's method for all optimizers on the workload."
)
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
main { padding-top: 2rem; } h2 { margin-top: 2rem; } p, ul { margin: .75rem 0; } img { max-width: 100%; zoom: 1.3; }
table { display: block; overflow-x: auto; border-collapse: collapse; font-size: .85rem; }
th, td { padding: .3rem .7rem; border-bottom: 1px solid var(--line); white-space: nowrap; }
"""


def write_study(folder: Path, question: str, workloads: Workloads, planned: int) -> Path:
    """Write the tables, the figures and the page of the finished workloads among the `planned`; return the page's path.

    Raises:
        OSError: the folder cannot be written.
    """
    outcome = tabulate_study(workloads)
    folder.mkdir(parents=True, exist_ok=True)
    formats.stamp_folder("study", folder)
    for name, file in study_files.TABLES.items():
        file.write(folder, to_csv(getattr(outcome, name), "%.6g").encode())

    records = {workload.name: workload.record for workload in workloads}
    tuning = TuningResult(folder, list(records.values()), names=tuple(records))
    names = choose_names([Group((), {}, tuning=tuning)])._replace(only_optimizer=None)
    figures = []
    with optional("no figures"), styled(), using(Options(names=names)):
        figures = _draw_figures(folder, workloads, outcome)
    paragraphs = [f"# {escaped(question[:1].upper() + question[1:])}"]
    if len(workloads) < planned:
        paragraphs.append(f"**Incomplete: {len(workloads)} of {planned} workloads are done.**")
    paragraphs += _describe_answer(workloads, figures, names)
    paragraphs += _describe_pooled(workloads, outcome, names)
    paragraphs += ["## On each workload", FINALS.format(reference=escaped(names.name_contender(outcome.reference)))]
    for workload in workloads:
        paragraphs += _describe_workload(workload, outcome, names)
    text = "\n".join(f"{paragraph.rstrip()}\n" for paragraph in paragraphs if paragraph)
    study_files.MARKDOWN.write(folder, text.encode())
    return study_files.PAGE.write(folder, _html(question, text, folder).encode())


def _draw_figures(folder: Path, workloads: Workloads, outcome: Outcome) -> list[str]:
    """Write all figures, and return the names of those that do not repeat the times of another."""
    contested = [workload.name for workload in workloads if workload.is_timed and workload.standings.is_contested]
    tunings = assembled(workload.record for workload in workloads if workload.record.workload)
    scaled = [part for tuning in tunings for part in scalings(tuning)]
    axis = workloads[0].record.goal.axis
    figures = {
        **{f"scaling_{i}" if i > 1 else "scaling": scaling_of(part) for i, part in enumerate(scaled, start=1)},
        "map": map_figure(outcome.tiers, COSTS[axis].noun),
        "times": times_figure(outcome.profiles, contested, COSTS[axis].noun),
        "profile": profile_figure(outcome.profiles, [], axis),
    }
    drawn = [name for name, figure in figures.items() if figure and save(figure, folder, name)]
    if sum(len(part.records) for part in scaled) >= len(workloads):
        return [name for name in drawn if name.startswith("scaling")]
    if "map" in drawn and len(contested) <= outcome.tiers["cluster"].nunique():  # no cluster pools several workloads
        return [name for name in drawn if name not in ("times", "profile")]
    return drawn


def _describe_answer(workloads: Workloads, figures: Sequence[str], names: Names) -> Iterator[str]:
    ranking = Ranking.join([workload.standings for workload in workloads])
    yield _format_list(list_statements(ranking.workloads, names))
    yield format_ranking(ranking, names).render("markdown")
    yield escaped(write_caption(ranking, names))
    yield escaped(_describe_protocol(len(ranking.contenders), workloads))
    for name in figures:
        yield f"![{FIGURES[name.partition('_')[0]]}]({name}.svg)"
    if caveats := list_details(list_caveats(ranking.workloads, names)):
        yield "## Caveats"
        yield _format_list(caveats)


def _describe_protocol(optimizers: int, workloads: Workloads) -> str:
    trials = name_count((workload.trials for workload in workloads), "trial")
    trial_seeds = name_count((workload.trial_seeds for workload in workloads), "seed")
    final_seeds = name_count((workload.final_seeds for workload in workloads), "other seed")
    unsplit = ", ".join(workload.name for workload in workloads if workload.record.goal.reported_on == "validation")
    exception = f"; on {unsplit}, the validation half does both" if unsplit else ""
    return (
        f"{name_count([optimizers], 'optimizer')} took part. On every workload each had up to {trials} per search, "
        f"with {trial_seeds} per trial and {final_seeds} for the report. Where the metric is of held-out samples, "
        f"one half of them chose the settings, and the other half reports them{exception}. "
        f"A target counts as reached at time t if it holds until {HOLD} t."
    )


def _describe_pooled(workloads: Workloads, outcome: Outcome, names: Names) -> Iterator[str]:
    """Yield the sections that pool workloads, and so answer other questions than the opening does."""
    clusters = group_by_cluster(workloads)
    if clusters and (axis := workloads[0].record.goal.axis) != TIME:
        yield f"From here on, *time* and *speed* stand for the cost, which is {COSTS[axis].noun}."
    if pooled := {cluster: members for cluster, members in clusters.items() if len(members) > 1}:
        yield from ("## On each cluster", POOLED)
    for cluster, members in pooled.items():
        yield f"### {escaped(cluster)}"
        yield escaped(describe_standings(rank_cluster(members), names))
        rows = outcome.tiers[outcome.tiers["cluster"] == cluster]
        yield _format_table(rows, names, "tier", "slowdown", "reached_share", "family", "window")
    if len(clusters) > 1:
        yield from ("## Over all clusters", OVERALL.format(reference=escaped(names.name_contender(outcome.reference))))
        keys = "score", "fastest_share", "reached_share", "ran", "speed_ratio", "p_holm"
        yield _format_table(outcome.ranking, names, *keys)


def _describe_workload(workload: StudiedWorkload, outcome: Outcome, names: Names) -> Iterator[str]:
    yield f"### {escaped(workload.name)}"
    yield f"{code(workload.overrides)}; {escaped(f'goal: {workload.record.goal.reported}')}"
    if workload.sources:
        yield f"Best settings were transferred from {escaped(', '.join(workload.sources))}, where they apply."
    rows = outcome.workloads[outcome.workloads["workload"] == workload.name]
    of_times = ["slowdown", "success_rate"] if workload.is_timed else []
    yield _format_table(rows, names, *of_times, "final", "difference", "p_holm", "failed", "default", "setting")


def _format_list(sentences: Sequence[str]) -> str:
    return "\n".join(f"- {escaped(sentence)}" for sentence in sentences)


def _format_table(rows: pd.DataFrame, names: Names, *keys: str) -> str:
    columns = [key + end for key in ("optimizer", *keys) for end in ("", *ENDS) if key + end in rows]
    titled = rows.assign(optimizer=rows["optimizer"].map(names.name_contender))
    return render(titled[columns], "markdown", HEADINGS) if len(rows) else ""


def _html(title: str, text: str, folder: Path) -> str:
    """Return the page as HTML that loads nothing else."""
    from markdown_it import MarkdownIt

    def inline(match: re.Match[str]) -> str:
        image = base64.b64encode((folder / match[1]).read_bytes()).decode()
        return f'src="data:image/svg+xml;base64,{image}"'

    body = re.sub(rf'src="((?:{"|".join(FIGURES)})(?:_\d+)?\.svg)"', inline, MarkdownIt("js-default").render(text))
    style = resources.files("distopt.report.page").joinpath("page.css").read_text(encoding="utf-8")
    return PAGE.format(title=escape(title), style=style + STYLE_OF_TEXT, body=body)
