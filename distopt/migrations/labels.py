"""Up to 0.11, files had only the text of a label."""

import re
from typing import Any

from distopt.settings import TUNED

_BEFORE_SETTING = re.compile(r"(?:^| +)(?=[\w.@+]+=)")  # a value may have spaces
_REMARK = re.compile(r" \(yours\)$")  # the only one that was stored
#: a tuning's keys have the order of its command, as in `local=sgd agn`
_LATE_OPTIMIZER = re.compile(rf"((?:(?:{'|'.join(TUNED)})=\w+ )+)(\w+)(?: |$)")


def parse_label(text: str) -> dict[str, Any]:
    """Return the fields of the label that has a text. What precedes the first setting counts as its optimizer."""
    remark = _REMARK.search(text)
    body = _REMARK.sub("", text).strip()
    if late := _LATE_OPTIMIZER.match(body):
        body = f"{late[2]} {late[1]}{body[late.end() :]}".strip()
    optimizer, *words = _BEFORE_SETTING.split(body)
    settings = dict(word.split("=", 1) for word in words)
    return {
        "text": text,
        "optimizer": optimizer,
        "settings": settings,
        "names": {},
        "remark": remark[0] if remark else "",
    }
