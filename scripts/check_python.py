"""Stop `make` before it installs anything with a Python that `pyproject.toml` excludes. Runs on old Pythons too."""

import re
import sys
from pathlib import Path


def find_problem(version: "tuple[int, int]", project: str) -> str:
    """Return why a version of Python does not suit the text of a `pyproject.toml`; empty if it does."""
    (bounds,) = re.findall(r'requires-python = ">=3\.(\d+),<3\.(\d+)"', project)
    oldest, newest = int(bounds[0]), int(bounds[1]) - 1
    if (3, oldest) <= version <= (3, newest):
        return ""
    return (
        f"distopt needs Python 3.{oldest} to 3.{newest}, and this is {version[0]}.{version[1]}; "
        f"name another one, as in `make run PYTHON=python3.{newest}`"
    )


if __name__ == "__main__":
    project = (Path(__file__).resolve().parents[1] / "pyproject.toml").read_text(encoding="utf-8")
    sys.exit(find_problem(sys.version_info[:2], project) or 0)
