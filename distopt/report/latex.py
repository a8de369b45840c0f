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
_REMARK_LINE = re.compile(r"(\S.{0,70}(?:,|$)|\S[^,]*,?)(?: |$)")  # which ends between two phrases
_OGONEK = "\u0328"
_LIGATURE = re.compile(r"(?<=-)(?=-)|(?<=')(?=')|(?<=,)(?=,)")  # between two signs that TeX would set as one


def tabular(
    names: Sequence[str],
    cells: Sequence[Sequence[str]],
    right: Sequence[bool],
    bold: Collection[tuple[int, int]] = (),
    remarks: Mapping[int, str] = {},
) -> str:
    """Return a `tabular` whose names keep their line breaks.

    `right` says which columns hold numbers, and `bold` has the row and column of some cells. `remarks`
    stand in small print below their rows.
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
        for remark in _REMARK_LINE.findall(remarks.get(i, "")):
            body.append(rf"\multicolumn{{{len(names)}}}{{l}}{{\qquad\footnotesize {_escaped(remark)}}} \\")
    return "\n".join([*body, r"\bottomrule", r"\end{tabular}"]) + "\n"


def add_caption(table: str, caption: str) -> str:
    """Return a `tabular` in a floating table, below a caption."""
    opening = [r"\begin{table}", r"\centering", rf"\caption{{{_escaped(caption)}}}", r"\smallskip\small"]
    return "\n".join([*opening, table + r"\end{table}"]) + "\n"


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
