"""The late changes that a run's folder records; see `distopt.system.late_changes`."""

import zipfile
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from distopt.migrations.late_changes import recover_late_changes
from distopt.runs.checkpoint_plan import FOLDER
from distopt.settings import changed, flat
from distopt.system.files import npz
from distopt.system.files.untrusted import BROKEN, read_mapping, regular
from distopt.system.late_changes import KEY


def adopt_late_changes(config: Mapping[str, Any], folder: Path) -> dict[str, Any]:
    """Return a configuration whose module has room for the late changes of the run in a folder, if there is one."""
    try:
        changes = _read_late_changes(folder)
    except BROKEN:  # it is a file of weights, or whoever opens the run reports the damage
        return dict(config)
    return changed(config, {KEY: changes}) if changes else dict(config)


def _read_late_changes(folder: Path) -> list[str]:
    stored = flat(read_mapping(folder / "config.yaml"))
    if KEY in stored:
        return list(stored[KEY])
    info = read_mapping(folder / "run.json")
    files = [*folder.glob("model.npz"), *folder.glob(f"{FOLDER}/*.npz")]
    if info.get("execution") != "eager" or not files:
        return []
    with zipfile.ZipFile(regular(files[0])) as archive:
        return recover_late_changes(info["state_dict"], npz.members(archive))
