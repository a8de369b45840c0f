"""Labels that are only text: the keys of stored searches and tables, and the names that a user types."""

import re

from distopt.analysis.labels import Label
from distopt.settings import TUNED

_BEFORE_SETTING = re.compile(r"(?:^| +)(?=[\w.@+]+=)")  # a value may have spaces
_REMARK = re.compile(r"( \([^()]*\)|, [\w: -]+)$")
#: a tuning's keys have the order of its command, as in `local=sgd agn`
_LATE_OPTIMIZER = re.compile(rf"((?:(?:{'|'.join(TUNED)})=\w+ )+)(\w+)(?: |$)")


def read_label(text: str) -> Label:
    """Return the label that has a text as its key. What precedes the first setting counts as its optimizer."""
    if isinstance(text, Label):
        return text
    remark = _REMARK.search(text)
    body = _REMARK.sub("", text).strip()
    if late := _LATE_OPTIMIZER.match(body):
        body = f"{late[2]} {late[1]}{body[late.end() :]}".strip()
    optimizer, *words = _BEFORE_SETTING.split(body)
    settings = dict(word.split("=", 1) for word in words)
    return Label(optimizer, settings, remark=remark[0] if remark else "", text=text)
