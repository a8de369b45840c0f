"""Finds the inputs of a stored run again, after its project has moved.

A run records absolute paths. If `/old/project/data/rows.csv` is gone or has changed, the run's folder is likely to have
moved together with it. So `data/rows.csv`, and every other end of the path, is looked for in each folder above the
run's and in the working folder. A file counts only if it has the recorded content.
"""

from collections.abc import Collection, Mapping
from pathlib import Path
from typing import Any

from distopt.runs.identity import PRETRAINED, Contents, hash_path, list_paths
from distopt.settings import changed
from distopt.system.files.places import list_moved


def find_stored_run(config: Mapping[str, Any]) -> Path | None:
    """Return the run that a configuration resumes or replays, if it does; a trace may also be a CSV file."""
    folder = config.get("resume") or config.get("launcher", {}).get("trace")
    return Path(folder).expanduser() if folder else None


def relocate(
    config: Mapping[str, Any], folder: Path, contents: Contents, keys: Collection[str] | None = None
) -> dict[str, Any]:
    """Return a run's configuration with the paths at which its files lie now; a path stays if none is found.

    Args:
        config: of the run.
        folder: of the run.
        contents: that it recorded.
        keys: the settings to look for; None: all.
    """
    paths = {key: path for key, path in list_paths(config).items() if keys is None or key in keys}
    return changed(config, {key: _find_file(key, path, folder, contents.get(key)) for key, path in paths.items()})


def relocate_model(config: Mapping[str, Any], folder: Path, contents: Contents) -> dict[str, Any]:
    """Return the same for the files from which the run's model is built, without reading its data."""
    return relocate(config, folder, contents, (PRETRAINED, "init_from"))


def _find_file(key: str, path: str, folder: Path, recorded: str | None) -> str:
    """Return the first place with the recorded content; where a release recorded none, the first with any."""
    for place in (path, *map(str, list_moved(Path(path), folder))):
        if (content := hash_path(key, place)) is not None and recorded in (None, content):
            return place
    return path
