"""What a run's folder records about a user's model: its resolved call, and its `distopt.system.late_changes`."""

import zipfile
from collections.abc import Mapping
from pathlib import Path, PurePath
from typing import Any

from distopt.migrations.late_changes import recover_late_changes
from distopt.migrations.module_calls import recover_call
from distopt.runs.checkpoint_plan import FOLDER
from distopt.schema.choices import descriptions
from distopt.schema.run import MODULE_CALL
from distopt.settings import changed, flat
from distopt.system.files import npz
from distopt.system.files.untrusted import BROKEN, read_mapping, regular
from distopt.system.late_changes import KEY

CALL = "adapter.call"
OF_WEIGHTS = ("sizes", "is_standardized")  # the fields of a call that decide their shapes and their meaning


def adopt_model_record(config: Mapping[str, Any], folder: Path) -> dict[str, Any]:
    """Return a configuration whose model is called as in a stored run, and has room for its late changes."""
    return changed(adopt_late_changes(config, folder), {CALL: _read_call(config, folder)})


def adopt_constructor(config: Mapping[str, Any], folder: Path) -> dict[str, Any]:
    """Return a configuration whose model takes the weights of a stored run, perhaps for other data."""
    call = _read_call(config, folder)
    return changed(adopt_late_changes(config, folder), {CALL: call and {key: call.get(key) for key in OF_WEIGHTS}})


def adopt_late_changes(config: Mapping[str, Any], folder: Path) -> dict[str, Any]:
    """Return a configuration whose module has room for the late changes of the run in a folder, if there is one."""
    try:
        changes = _read_late_changes(folder)
    except BROKEN:  # it is a file of weights, or whoever opens the run reports the damage
        return dict(config)
    return changed(config, {KEY: changes}) if changes else dict(config)


def _read_call(config: Mapping[str, Any], folder: Path) -> dict[str, Any] | None:
    """Return the call of a run; None unless that has the same model of the user's as a configuration."""
    name = str(config["model"]["name"])
    if name in descriptions("model"):
        return None
    try:
        stored, info = flat(read_mapping(folder / "config.yaml")), read_mapping(folder / "run.json")
        call = info["call"] if "call" in info else recover_call(info)
    except BROKEN:  # likewise
        return None
    is_same_model = PurePath(name).name == PurePath(str(stored.get("model.name"))).name
    return call if is_same_model and MODULE_CALL.accepts(call) else None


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
