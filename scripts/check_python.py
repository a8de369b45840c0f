"""Stop `make` before it installs anything with a Python that `pyproject.toml` excludes. Runs on old Pythons too.

With `--list`, print the supported versions instead, the oldest first.
"""

import re
import sys
from pathlib import Path


def list_minor_versions(project: str) -> range:
    """Return the minor versions of Python 3 that the text of a `pyproject.toml` supports."""
    (bounds,) = re.findall(r'requires-python = ">=3\.(\d+),<3\.(\d+)"', project)
    return range(int(bounds[0]), int(bounds[1]))


def find_problem(version: "tuple[int, int]", project: str) -> str:
    """Return why a version of Python does not suit the text of a `pyproject.toml`; empty if it does."""
    minors = list_minor_versions(project)
    oldest, newest = minors[0], minors[-1]
    if (3, oldest) <= version <= (3, newest):
        return ""
    return (
        f"distopt needs Python 3.{oldest} to 3.{newest}, and this is {version[0]}.{version[1]}; "
        f"name another one, as in `make run PYTHON=python3.{newest}`"
    )


if __name__ == "__main__":
    project = (Path(__file__).resolve().parents[1] / "pyproject.toml").read_text(encoding="utf-8")
    if sys.argv[1:] == ["--list"]:
        sys.stdout.write("".join(f"3.{minor}\n" for minor in list_minor_versions(project)))
    else:
        sys.exit(find_problem(sys.version_info[:2], project) or 0)
