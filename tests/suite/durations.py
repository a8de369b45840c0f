"""The committed table of processor seconds per case, by file."""

import json
from collections import defaultdict
from collections.abc import Mapping
from pathlib import Path

from tests.suite import ROOT

TABLE = Path(__file__).with_name("durations.json")


def read_durations(table: Path = TABLE) -> dict[str, float]:
    """Return the seconds by pytest's node ID."""
    by_file = json.loads(table.read_text(encoding="utf-8"))
    return {f"{file}::{name}": seconds for file, cases in by_file.items() for name, seconds in cases.items()}


def update_durations(measured: Mapping[str, float], table: Path = TABLE) -> None:
    """Add or replace the seconds of some cases, and drop those of test functions that no longer exist."""
    sources = {path: path.read_text(encoding="utf-8") for path in (ROOT / "tests").rglob("test_*.py")}
    by_file: dict[str, dict[str, float]] = defaultdict(dict)
    for case, seconds in sorted({**read_durations(table), **measured}.items()):
        file, _, name = case.partition("::")
        function = name.partition("[")[0].rpartition("::")[2]
        if f"def {function}(" in sources.get(ROOT / file, ""):
            by_file[file][name] = round(seconds, 2)
    table.write_text(json.dumps(by_file, indent=1) + "\n", encoding="utf-8")
