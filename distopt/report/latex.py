"""Tables in LaTeX that compile with pdflatex and the package booktabs."""

import re
import unicodedata
from collections.abc import Collection, Mapping, Sequence
from itertools import groupby

_GREEK = (
    "αalpha βbeta γgamma δdelta εvarepsilon ζzeta ηeta θtheta ιiota κkappa λlambda μmu νnu ξxi πpi ρrho σsigma τtau "
    "υupsilon φphi χchi ψpsi ωomega ΓGamma ΔDelta ΘTheta ΛLambda ΞXi ΠPi ΣSigma ΦPhi ΨPsi ΩOmega"
)
_SYMBOLS = "∞infty ±pm ·cdot ×times ≤leq ≥geq ≈approx →to †dagger"
_ESCAPES = {"\\": r"\textbackslash{}", "~": r"\textasciitilde{}", "^": r"\textasciicircum{}", "–": "--", "−": "$-$"}
_ESCAPES |= {sign: f"\\{sign}" for sign in "&%$#_{}"} | {sign: f"${sign}$" for sign in "<>|"} | {"\n": " "}
_ESCAPES |= {'"': r"\texttt{\char34}", "`": r"\textasciigrave{}"}  # else they become typographic quotes
_ESCAPES |= {each[0]: f"$\\{each[1:]}$" for each in f"{_GREEK} {_SYMBOLS}".split()}
_PLAIN = "ßæÆøØœŒłŁı°µ§£€©®…—‘’“”²³½¼¾¡¿\u00a0"  # which pdflatex knows
_OGONEK = "\u0328"
PADDING_PT = 3  # on each side of a column
_SIGNS_BY_POINTS = {  # of Computer Modern at 8 points, which is wider than Times
    2.4: ".,:;[]il!'",
    2.9: " fj-",
    3.4: "()rstI",
    4.3: "0123456789aceogz/–",
    4.8: "bdhknpquvxyJS",
    6.7: "ABCDEFGHKLNOPQRTUVXYZw±=+<>",
}
_POINTS = {sign: points for points, signs in _SIGNS_BY_POINTS.items() for sign in signs}
_WIDEST_PT, _BOLD_FACTOR = 8.8, 1.16
_LIGATURE = re.compile(r"(?<=-)(?=-)|(?<=')(?=')|(?<=,)(?=,)")  # between two signs that TeX would set as one


def tabular(
    names: Sequence[str],
    cells: Sequence[Sequence[str]],
    right: Sequence[bool],
    bold: Collection[tuple[int, int]] = (),
    remarks: Mapping[int, Sequence[str]] = {},
) -> str:
    """Return a `tabular` whose names keep their line breaks.

    `right` says which columns hold numbers, and `bold` has the row and column of some cells. The lines of `remarks`
    stand below their rows.
    """
    height = max(name.count("\n") for name in names)
    lines = zip(*([""] * (height - name.count("\n")) + name.split("\n") for name in names), strict=True)
    heads = [[_escaped(name) for name in line] for line in lines]
    rows = [[_escaped(_signed(cell) if right[i] else cell) for i, cell in enumerate(row)] for row in cells]
    for line in rows:
        line[0] = re.sub("^  ", r"\\quad ", line[0])
    for row, column in bold:
        rows[row][column] = rf"\textbf{{\boldmath {rows[row][column]}}}"
    sides = "".join("r" if number else "l" for number in right)
    body = [rf"\begin{{tabular}}{{{sides}}}", r"\toprule", *map(_row, heads), r"\midrule"]
    for i, line in enumerate(rows):
        body.append(_row(line))
        for remark in remarks.get(i, ()):
            body.append(rf"\multicolumn{{{len(names)}}}{{l}}{{\qquad\itshape {_escaped(remark)}}} \\")
    return "\n".join([*body, r"\bottomrule", r"\end{tabular}"]) + "\n"


def add_caption(table: str, caption: str, *, spans_columns: bool = False) -> str:
    """Return a `tabular` in a floating table, below a caption."""
    environment = "table*" if spans_columns else "table"
    lines = [rf"\begin{{{environment}}}", r"\centering", rf"\caption{{{_escaped(caption)}}}"]
    lines.append(rf"\smallskip\footnotesize\setlength{{\tabcolsep}}{{{PADDING_PT}pt}}")
    lines.append(table + rf"\end{{{environment}}}")
    return "\n".join(lines) + "\n"


def estimate_points(text: str, *, is_bold: bool = False) -> float:
    """Return about the width of a text in a floating table; rather too much than too little."""
    points = sum(_POINTS.get(sign, _WIDEST_PT) for sign in text)
    return _BOLD_FACTOR * points if is_bold else points


def _signed(number: str) -> str:
    return re.sub(r"(?<!e)-", "−", number)


def _escaped(text: str) -> str:
    escaped = "{}".join("".join(_ESCAPES.get(sign, sign) for sign in part) for part in _LIGATURE.split(text))
    runs = groupby(unicodedata.normalize("NFC", escaped), _is_latin)
    return "".join("".join(signs) if is_latin else _guard_script("".join(signs)) for is_latin, signs in runs)


def _is_latin(sign: str) -> bool:
    """Return whether pdflatex sets a sign with its default fonts."""
    parts = unicodedata.normalize("NFD", sign)
    return sign in _PLAIN or (sign < "\u0180" and parts[0].isascii() and _OGONEK not in parts)


def _guard_script(text: str) -> str:
    """Return text for XeLaTeX and LuaLaTeX, which becomes its code points where it would stop pdflatex."""
    code_points = " ".join(f"U+{ord(sign):04X}" for sign in text)
    return rf"\ifdefined\Umathcode{{}}{text}\else({code_points})\fi{{}}"


def _row(values: Sequence[str]) -> str:
    row = " & ".join(values)
    guard = "{}" if row.lstrip().startswith(("[", "*")) else ""  # else it is an argument of the row break before it
    return rf"{guard}{row} \\"
