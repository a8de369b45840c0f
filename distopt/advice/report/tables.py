"""The tables and sentences of `distopt advise`."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

import numpy as np
import pandas as pd

from distopt.advice.result import MEASURED, RETIMED, SPEEDUP, Advice
from distopt.analysis.names import ONE_WORKER_LABEL
from distopt.analysis.standings import Standings, rank_tabulated
from distopt.analysis.tuning.outcome import TIME
from distopt.report.answer.caveats import list_caveats, list_details
from distopt.report.answer.statements import describe_standings
from distopt.report.answer.wording import name_row
from distopt.report.labels import Names
from distopt.report.regime import describe_rounds, describe_step_saving
from distopt.report.table import ENDS, text, with_interval

KINDS = {"plain": "{}", "best": "  with int8 or overlap", "modelled": "  with int8 all-reduce *"}
LASTING = "The fastest setting became unstable later, so only settings that last the whole budget count"
EASIER = "Seconds (speed-up) to easier targets, from few seeds and without tuning for them"


def use_titles(rows: pd.DataFrame, names: Names) -> pd.DataFrame:
    """Return rows whose methods have their titles."""
    return rows.assign(optimizer=rows["optimizer"].map(names.name_contender))


def tabulate_utilisation(rows: Sequence[Mapping[str, Any]], names: Names) -> pd.DataFrame:
    """Return a column per window, and for each method a line per kind of setting that gains on the one before."""
    lines = []
    for row in rows:
        before = None
        for kind, label in KINDS.items():
            shares = {
                f"window\n{each['window']:>6}": each["utilisation"] for each in row["windows"] if each["kind"] == kind
            }
            if shares != before:
                lines.append({"optimizer": label.format(names.name_contender(row["optimizer"])), **shares})
            before = shares
    table = pd.DataFrame(lines).set_index("optimizer")
    return table.map(lambda share: text("useful_share", share).rjust(len("window"))).reset_index()


def tabulate_times(advice: Advice, names: Names) -> tuple[list[str], pd.DataFrame]:
    """Return the lines above the table of times to the target, and its columns that say something."""
    rows = advice.contenders
    proxy = " of the proxy" if advice.proxy_for else ""
    interval = " [95 % interval]" if rows[f"{TIME}_low"].notna().any() else ""
    lines = [f"Simulated {advice.record.goal.words}{proxy}; median{interval} of fresh seeds"]
    if (rows["basis"] == RETIMED).any():
        lines.append("Re-timed: what the updates of the search would take there, without compression or overlap")
    if advice.record.goal.lasting:
        lines.append(LASTING)
    is_shown = {
        "optimizer": True,
        TIME: True,
        SPEEDUP: rows[[SPEEDUP, f"{SPEEDUP}_bound"]].notna().any(axis=None),
        "basis": (rows["basis"] != MEASURED).any(),
        "success_rate": (rows["success_rate"] < 1).any(),
        "updates": rows["updates"].notna().any(),
        "best_value": np.isinf(advice.rows[TIME]).any(),
    }
    rows = rows.assign(optimizer=[name_row(label, [advice.record.standings], names) for label in rows["optimizer"]])
    return lines, rows.filter([key + end for key in is_shown if is_shown[key] for end in ("", *ENDS)])


def state_advice(standings: Standings, names: Names) -> tuple[str, Standings]:
    """Return the statement, which says if distributing does not pay; and the standings with the other findings."""
    verdicts = [finding for finding in standings.findings if finding.kind == "gain"]
    sentences = [*(f"{finding.words.capitalize()}." for finding in verdicts), describe_standings(standings, names)]
    return " ".join(sentences), standings._replace(findings=[f for f in standings.findings if f not in verdicts])


def list_best_settings(advice: Advice) -> Iterator[str]:
    """Yield headings and indented commands: of one worker if it leads, of the best method, and of the best on Ray."""
    rows = {row["optimizer"]: row for row in advice.rows.to_dict("records")}
    heading = "Best setting"
    if (alone := advice.record.standings.find_place(ONE_WORKER_LABEL)) and alone.is_leader:
        yield from (heading, f"  {advice.commands[ONE_WORKER_LABEL]}")
        heading = "Best distributed setting"
    best = next(iter(rows.values()))
    if not np.isfinite(best[TIME]):
        return
    yield from (heading, f"  {advice.commands[best['optimizer']]}")
    if best["simulated_only"]:
        yield f"This setting is only simulated ({best['simulated_only']})."
        for place in rank_tabulated(rows, advice.rows["ray_time_s"]).leaders[:1]:
            command = advice.ray_commands.get(place.name) or advice.commands[place.name]
            yield from (f"Best setting on Ray ({place.estimate.interval.value:.3g} s)", f"  {command}")


def describe_simulated(rows: pd.DataFrame, names: Names) -> Iterator[str]:
    """Yield sentences on the settings that are only simulated, each followed by the indented setting that runs."""
    for row in rows[rows["simulated_only"] != ""].to_dict("records"):
        method = names.name_contender(row["optimizer"], in_sentence=True)
        marked = f"The setting of {method} is only simulated ({row['simulated_only']})."
        if not row["ray_setting"]:
            yield f"{marked} None of its settings runs on Ray."
            continue
        if "ray_time_s" in row:
            merit = f"re-timed at {row['ray_time_s']:.3g} s"
        else:
            merit = f"with a utilisation of {row['ray_utilisation']:.0%} at that window"
        yield from (f"{marked} Its best on Ray, {merit}:", f"  {row['ray_setting']}")


def list_notes(advice: Advice, names: Names) -> list[str]:
    """Return the statement, and after it all caveats, the assumptions and the regime."""
    statement, standings = state_advice(advice.record.standings, names)
    regime = [
        describe_step_saving(advice.step_saving, advice.workers),
        *describe_rounds(use_titles(advice.rows, names)),
    ]
    caveats = list_details(list_caveats([standings], names))
    if advice.record.goal.lasting:
        caveats.append(f"{LASTING}.")
    return [statement, *caveats, *advice.assumptions, *regime, *describe_simulated(advice.rows, names)]


def tabulate_targets(easier: pd.DataFrame, order: Sequence[str]) -> pd.DataFrame:
    """Return a row per method in the given order, and a column per easier target."""
    lines: dict[str, dict[str, str]] = {label: {} for label in order if label in {*easier["optimizer"]}}
    for row in easier.to_dict("records"):
        seconds, speedup = (_round(row[column]) for column in (TIME, SPEEDUP))
        lines[row["optimizer"]][f"{row['target']:g}"] = f"{seconds} ({speedup})" if row[SPEEDUP] > 0 else seconds
    return pd.DataFrame([{"optimizer": label, **cells} for label, cells in lines.items()])


def _round(value: float) -> str:
    """Return a number with the digits that it has beside an interval."""
    return with_interval("x", {"x": value, "x_low": np.nan, "x_high": np.nan})
