"""File names that tell the figures of several groups of runs apart."""

import re
from collections.abc import Sequence

from distopt.analysis.comparison.grouping import Group

LONGEST = 48  # characters of a tag
CLOCKS = {"virtual": "simulated", "wall": "wall-clock"}
SELF_EVIDENT = ("dataset", "model", "name", "file")  # settings whose value says enough


def tags(groups: Sequence[Group]) -> list[str]:
    """Return what ends the file names of each group, such as `mnist` or `batch-size-64`; all differ, none has a `_`."""
    found = [_tag(group) for group in groups]
    if len(set(found)) == len(found):
        return found
    return [f"{tag}-{number}" for number, tag in enumerate(found, start=1)]


def _tag(group: Group) -> str:
    first, rest = ["tuned"] * bool(group.tuning), []
    for key, value in group.setting.items():
        if key == "clock":
            first.append(CLOCKS.get(value, value))
        elif key.rpartition(".")[2] in SELF_EVIDENT:
            first.append(value.partition("@")[0])  # without the hash of a file
        else:
            rest.append(f"{key} {value}")
    tag = re.sub(r"[\W_]+", "-", " ".join(first + rest).lower())[:LONGEST].strip("-")
    return f"runs-{tag}" if tag.isdigit() else tag or "runs"
