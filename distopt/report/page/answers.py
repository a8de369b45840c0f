"""The opening of the report: the table, statements and figure with which a comparison ends, and their details."""

from base64 import b64encode
from collections.abc import Iterator
from io import BytesIO
from typing import Any

from distopt.analysis.comparison.compare import Comparison
from distopt.analysis.comparison.grouping import Group
from distopt.analysis.standings import Ranking
from distopt.analysis.tuning.result import TuningResult
from distopt.analysis.tuning.tuned import ranked
from distopt.records import ACCURACY
from distopt.report.answer.caption import write_caption
from distopt.report.answer.caveats import list_caveats, list_details
from distopt.report.answer.commands import list_commands
from distopt.report.answer.statements import list_pair_verdicts, list_statements
from distopt.report.answer.table import format_ranking
from distopt.report.figures.plots import plan_first_figures
from distopt.report.labels import Names, choose_names
from distopt.report.table import text
from distopt.schema.choices import descriptions, read_unsearched
from distopt.settings import flat, number


def list_answers(comparison: Comparison) -> list[dict[str, Any]]:
    """Return the answer of the screen. A sweep that is ranked by time is also ranked by its final values."""
    names = choose_names(comparison.groups)
    rankings = [comparison.rank()]
    timed = [standings for standings in rankings[0].workloads if standings.measure.is_timed]
    if any(not standings.places[0].entry.selection.searches for standings in timed):
        rankings.append(comparison.rank(is_timed=False))
    first, *others = (_describe_ranking(ranking, names) for ranking in rankings)
    for answer in others:
        answer["settings"] = [] if answer["settings"] == first["settings"] else answer["settings"]
        answer["caveats"] = [line for line in answer["caveats"] if line not in first["caveats"]]
    return [first, *others]


def _describe_ranking(ranking: Ranking, names: Names) -> dict[str, Any]:
    table = format_ranking(ranking, names)
    return {
        "question": _ask_question(ranking),
        "statements": list_statements(ranking.workloads, names),
        "caption": write_caption(ranking, names),
        "table": table,
        "bold": [list(cell) for cell in table.bold],
        "pairs": list(list_pair_verdicts(ranking.workloads, names)) if len(ranking.contenders) > 2 else [],
        "settings": [list(pair) for pair in list_commands(ranking, names)],
        "caveats": list_details(list_caveats(ranking.workloads, names)),
    }


def _ask_question(ranking: Ranking) -> str:
    measures = [standings.measure for standings in ranking.workloads]
    is_timed = all(measure.is_timed for measure in measures)
    if len(ranking.contenders) == 1:
        return "How soon is the target reached?" if is_timed else "How does training end?"
    if is_timed:
        return "Which optimizer reaches the target first?"
    if any(measure.is_timed for measure in measures):
        return "Which optimizer is the best?"
    is_accuracy = all(measure.metric.endswith(f" {ACCURACY.name}") for measure in measures)
    return f"Which is the {'most accurate' if is_accuracy else 'best'} in the end?"


def list_pictures(comparison: Comparison) -> list[str]:
    """Return the figures of the table as data URLs."""
    urls = []
    for figure in filter(None, (draw() for draw in plan_first_figures(comparison))):
        figure.savefig(picture := BytesIO(), format="svg", metadata={"Date": None})
        urls.append(f"data:image/svg+xml;base64,{b64encode(picture.getvalue()).decode()}")
    return urls


def list_unsearched(group: Group, names: Names) -> Iterator[str]:
    """Yield for each tuned contender the hyperparameters that no trial moved, with the declared reasons."""
    lines: dict[str, None] = {}
    for configuration in (each for each in group.configurations if each.record):
        assert configuration.record
        searches, run = configuration.record.contenders[configuration.name], configuration.runs[0]
        trials = [trial.setting for search in searches for trial in search.trials]
        reasons = read_unsearched(run.optimizer) if run.optimizer in descriptions("optimizer") else {}
        settings = []
        for key, value in flat({name: run.config[name] for name in ("optimizer", "local")}).items():
            is_moved = len({trial.get(key) for trial in trials}) > 1
            if number().accepts(value) and trials and not is_moved:
                why = reasons.get(key.removeprefix("optimizer."))
                settings.append(f"{key}={value:g}" + (f" ({why})" if why else ""))
        if settings:
            lines[f"{names.name_contender(configuration.name)}: {', '.join(settings)}"] = None
    yield from lines


def list_trials(tuning: TuningResult, names: Names) -> Iterator[tuple[str, list[tuple[str, str]]]]:
    """Yield the title of each search, and the setting and the scores of its trials, the best first."""
    for workload, record in tuning.workloads.items():
        for search in record.searches:
            number = f"search {search.search + 1}" if record.repetitions > 1 else ""
            title = ", ".join(filter(None, [names.name_contender(search.label), names.name_heading(workload), number]))
            rows = []
            for trial in ranked(search.trials, record.goal):
                scores = [text("", run.value) if run.ending == "scored" else run.ending for run in trial.scores]
                mark = " (chosen)" if trial.setting == search.chosen else ""
                rows.append((f"{trial.setting}{mark}", ", ".join(scores)))
            if rows:
                yield title, rows
