"""The table of best settings in LaTeX, laid out for the page of a paper with one or two columns."""

import re
from textwrap import fill

from distopt.report import latex
from distopt.report.answer.table import TextTable
from distopt.system.terminal import printable

COLUMN_PT, PAGE_PT = 229, 345  # the class `article` has these lines with two columns, and with one
INDENT_PT = 17  # of a setting below its row
HEADING_LETTERS = 16  # of a line
FEW_SETTINGS = 8  # that fit into the height of a column with several lines each


def render_latex(table: TextTable, caption: str) -> str:
    """Return a floating table. A wide one spans both columns, and what exceeds a page's width continues below."""
    table = table._replace(headings=[_break_heading(heading) for heading in table.headings])
    letters = 48 if len(table.settings) <= FEW_SETTINGS else 72
    remarks = {row: _break_setting(setting, letters) for row, setting in table.settings.items()}
    widths = [_measure_column(table, column) for column in range(len(table.headings))]
    parts = _divide_columns(widths)
    widest = max(sum(widths[column] for column in part) for part in parts)
    for lines in remarks.values():
        for line in lines:
            widest = max(widest, INDENT_PT + latex.estimate_points(line) + 2 * latex.PADDING_PT)
    tabulars = [_render_columns(table, part, remarks) for part in parts]
    return latex.add_caption("\\par\\bigskip\n".join(tabulars), caption, spans_columns=widest > COLUMN_PT)


def _break_heading(heading: str) -> str:
    return "\n".join(fill(printable(line), HEADING_LETTERS, break_long_words=False) for line in heading.splitlines())


def _break_setting(setting: str, letters: int) -> list[str]:
    """Return the lines of a setting, which end between two phrases."""
    return re.findall(rf"(\S.{{0,{letters}}}(?:,|$)|\S[^,]*,?)(?: |$)", setting)


def _measure_column(table: TextTable, column: int) -> float:
    """Return the points that a column takes."""
    widths = [latex.estimate_points(line) for line in table.headings[column].splitlines()]
    for i, row in enumerate(table.rows):
        widths.append(latex.estimate_points(row[column], is_bold=(i, column) in table.bold))
    return max(widths) + 2 * latex.PADDING_PT


def _divide_columns(widths: list[float]) -> list[list[int]]:
    """Return the columns of each part of a table: the first, and as many others as fit on a page."""
    parts = [[0, 1]]
    for column in range(2, len(widths)):
        if sum(widths[taken] for taken in parts[-1]) + widths[column] <= PAGE_PT:
            parts[-1].append(column)
        else:
            parts.append([0, column])
    return parts


def _render_columns(table: TextTable, columns: list[int], remarks: dict[int, list[str]]) -> str:
    headings = [table.headings[column] for column in columns]
    rows = []
    for row in table.rows:
        rows.append([printable(row[column]) for column in columns])
    bold = [(row, columns.index(column)) for row, column in table.bold if column in columns]
    return latex.tabular(headings, rows, [column > 0 for column in columns], bold, remarks)
