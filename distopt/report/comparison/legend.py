"""The lines above a comparison's table. They explain only what it shows."""

from collections.abc import Sequence

import numpy as np
import pandas as pd

from distopt.analysis.comparison.compare import Comparison
from distopt.analysis.comparison.contention import describe_sharing
from distopt.analysis.comparison.experiment import describe_group, describe_unequal, read_setups
from distopt.analysis.comparison.grouping import Group, explain_short_names
from distopt.analysis.comparison.reference import join_references
from distopt.analysis.comparison.rows import HELD
from distopt.analysis.comparison.samples import told
from distopt.analysis.comparison.tuned import rank_tuning
from distopt.analysis.goal import HOLD
from distopt.metrics.statistics import Interval
from distopt.report.answer.caveats import list_caveats, list_details
from distopt.report.answer.statements import list_statements
from distopt.report.columns import NEED_TARGET, Unit, find_unit
from distopt.report.decimals import TIED, is_tied
from distopt.report.labels import Names

FELL_BACK = "*"  # after the label of a row that holds the target later than it first reached it, or ends short of it


def list_table_caveats(comparison: Comparison, shown: Sequence[pd.DataFrame], names: Names) -> list[str]:
    """Return the caveats on the `shown` tables of all groups."""
    has_times = any(table.columns.isin(NEED_TARGET).any() for table in shown)
    return list_details(list_caveats(comparison.rank(None if has_times else False).workloads, names))


def explain_table(group: Group, rows: pd.DataFrame, shown: pd.DataFrame, names: Names) -> list[str]:
    """Return the heading and legend for the `shown` columns of a group's rows."""
    if tuning := group.tuning:
        lines = [
            group.name,
            describe_group(group, names.name_in_sentence),
            *tuning.legend,
            *_explain_ratios(group, rows, shown, names),
        ]
        lines += list_statements(list(rank_tuning(group, tuning.goal)), names)
    else:
        unequal = "; ".join(describe_unequal(read_setups(group.runs), names.name_in_sentence).values())
        lines = [*_explain_sweep(group, rows, shown, names), unequal, describe_sharing(group.runs) or ""]
    for row in rows.to_dict("records") if "final" in shown else ():
        mean = Interval(row["final"], row["final_low"], row["final_high"])
        if is_tied(mean, row["seeds"]) and TIED not in lines:
            lines.append(TIED)
    return list(filter(None, [*lines, told(group.left_out)]))


def _explain_sweep(group: Group, rows: pd.DataFrame, shown: pd.DataFrame, names: Names) -> list[str]:
    holding = f"time to hold: the first t from which the target holds up to an evaluation at {HOLD:g} t or later"
    return [
        group.name,
        "; ".join([_describe_target(rows), *_explain_ratios(group, rows, shown, names)]),
        "; ".join(_explain_statistics(shown)),
        f"{holding}, unless the run explodes" if HELD in shown else "",
        f"{FELL_BACK} fell back after it first reached the target" if _find_fallbacks(rows, shown).any() else "",
        *explain_short_names(group.runs),
    ]


def mark_fallbacks(rows: pd.DataFrame, shown: pd.DataFrame) -> pd.DataFrame:
    """Return the shown part of rows, with a mark on those that fell back from a target that a shown column needs."""
    marks = _find_fallbacks(rows, shown).map({True: f" {FELL_BACK}", False: ""})
    return shown.assign(configuration=shown["configuration"] + marks)


def _find_fallbacks(rows: pd.DataFrame, shown: pd.DataFrame) -> "pd.Series[bool]":
    holds_later = rows[HELD] > rows["time_to_target_s"]
    is_above, is_below = rows["final"] > rows["target"], rows["final"] < rows["target"]
    ends_short = np.isfinite(rows[HELD]) & is_above.where(rows["better"] == "lower", is_below)
    return (holds_later | ends_short) & bool(shown.columns.isin(NEED_TARGET).any())


def name_reference(group: Group, rows: pd.DataFrame, names: Names) -> str:
    """Return what the ratios of rows are relative to."""
    references = [*dict.fromkeys(rows["reference"].dropna())]
    if not references:
        return "not available, there is no reference in this group"
    shared = names.name_in_full(join_references(references, group.known_labels), in_sentence=True)
    return f"over {shared} on the same workload" if len(references) > 1 else f"over {shared}"


def _describe_target(rows: pd.DataFrame) -> str:
    first = rows.iloc[0]
    if np.isnan(first["target"]):
        return f"{first['metric']}, no target, as no finished run has a value of this metric"
    return f"{first['metric']}, target {'<=' if first['better'] == 'lower' else '>='} {first['target']:.15g}"


def _explain_ratios(group: Group, rows: pd.DataFrame, shown: pd.DataFrame, names: Names) -> list[str]:
    terms = []
    if "te_target" in shown:
        terms.append("TE: temporal efficiency (target: by the first crossing)")
    elif "te_area" in shown:
        terms.append("TE: temporal efficiency")
    if "se_target" in shown:
        terms.append("SE: statistical efficiency")
    if not terms and ("difference" in shown or "verdict" in shown):
        terms.append("difference: excess of the final value")
    return [f"{', '.join(terms)} {name_reference(group, rows, names)}"] if terms else []


def _explain_statistics(shown: pd.DataFrame) -> list[str]:
    with_interval = [name for name in shown.columns if f"{name}_low" in shown and shown[f"{name}_low"].notna().any()]
    signs = " and ".join(dict.fromkeys("±" if find_unit(name) is Unit.MEAN else "[ ]" for name in with_interval))
    parts = ["n: seeds"] if "seeds" in shown else []
    if signs:
        parts.append(f"{signs}: 95 % confidence intervals over seeds")
    return parts
