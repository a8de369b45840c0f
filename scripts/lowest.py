"""Print constraints that pin what users install to the lower bounds of `pyproject.toml`; see `make check-lowest`."""

import re
import tomllib
from pathlib import Path

TOOLS = ("dev", "docs")  # extras that are installed with `constraints.txt`


def bounds(file: Path) -> list[str]:
    """Return `NAME==VERSION` for each lower bound."""
    project = tomllib.loads(file.read_text(encoding="utf-8"))["project"]
    extras = [each for name, listed in project["optional-dependencies"].items() if name not in TOOLS for each in listed]
    found = re.findall(r"^([\w-]+)(?:\[.*\])?>=([\w.]+)", "\n".join([*project["dependencies"], *extras]), re.MULTILINE)
    return sorted({f"{name}=={version}" for name, version in found})


if __name__ == "__main__":
    print(*bounds(Path(__file__).parents[1] / "pyproject.toml"), sep="\n")
