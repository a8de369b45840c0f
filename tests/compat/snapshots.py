"""Where the files of earlier releases are."""

import json
from pathlib import Path

import yaml

RELEASES = Path(__file__).with_name("releases")
FIRST, SECOND = "7886642", "95efe95"


def date_back(folder, release):
    """Let a run of today's code look as if an earlier release had made it."""
    config, info = yaml.safe_load((folder / "config.yaml").read_text()), json.loads((folder / "run.json").read_text())
    (folder / "config.yaml").write_text(yaml.safe_dump(config | {"release": release}))
    del info["call"]
    (folder / "run.json").write_text(json.dumps(info | {"code": "of another release"}))
