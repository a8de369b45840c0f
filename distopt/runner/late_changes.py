"""Prepares a run to start again, after its module has made a change for which it had no room."""

import json
import shutil
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from distopt.adapters.settings import Adapter
from distopt.errors import listed
from distopt.runs import checkpoints
from distopt.runs.identity import FROZEN, WEIGHTS
from distopt.runs.recorder import replace_config
from distopt.settings import changed
from distopt.system.files.atomic import write_atomically
from distopt.system.files.untrusted import read_mapping
from distopt.system.late_changes import KEY, parse_changes


def make_room(config: Mapping[str, Any], folder: Path, reason: str | None) -> dict[str, Any] | None:
    """Add to a failed run the changes that its reason names, and return the configuration that resumes it.

    None if the run has ended in any other way.
    """
    adapter = Adapter.of(config)
    added = [change for change in parse_changes(reason or "") if change not in adapter.late_changes]
    if not added:
        return None
    shutil.rmtree(folder / checkpoints.FOLDER, ignore_errors=True)  # which lack the new arrays
    info = dict(read_mapping(folder / "run.json"))
    info["contents"] = {key: value for key, value in info["contents"].items() if key not in (FROZEN, WEIGHTS)}
    info["reason"] = f"it needs room for {listed(added, 3)}"
    write_atomically(folder / "run.json", json.dumps(info).encode())
    replace_config(folder, changed(read_mapping(folder / "config.yaml"), {KEY: [*adapter.late_changes, *added]}))
    return changed(config, {"resume": str(folder)})
