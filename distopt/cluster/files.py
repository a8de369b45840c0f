"""Files for the configuration group `cluster`, made from what was measured."""

import shlex
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import yaml

from distopt.errors import ResultsError
from distopt.schema.spelling import spell_remedy
from distopt.system.files.formats import VERSIONS


def write(path: Path, settings: Mapping[str, Any], comment: str) -> str:
    """Write settings of the group to a file, whose first line says where they come from; return how to use it.

    Raises:
        ResultsError: the file cannot be written.
    """
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(
            f"# {comment}\nformat: {VERSIONS['cluster']}\n{yaml.safe_dump(dict(settings), sort_keys=False)}",
            encoding="utf-8",
        )
    except OSError as error:
        raise ResultsError(f"--output={path}: cannot be written ({error.strerror}); choose another file") from None
    if path.suffix == ".yaml" and path.parent.name == "cluster":
        folder = shlex.quote(str(path.parent.parent))
        return f"use it: distopt run --config-dir {folder} launcher=sim {spell_remedy('cluster', path.stem)}"
    return "use it: put it into a folder named `cluster` in FOLDER; distopt run --config-dir FOLDER cluster=NAME"
