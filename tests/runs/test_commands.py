"""`commands.json` of other releases."""

import json

import pytest

from distopt.errors import ResultsError
from distopt.runs import commands

ENTRY = {"arguments": ["run"], "folder": "/project", "started": "2026-01-01", "files": {}, "unknown": 1}


def test_an_unnumbered_file_with_an_unknown_key_is_read_and_extended(tmp_path):
    (tmp_path / commands.FILE).write_text(json.dumps({"commands": [ENTRY]}))
    with commands.recording(["run", "seed=1"]):
        commands.record(tmp_path)
    assert [each.line for each in commands.read_commands(tmp_path)] == ["distopt run", "distopt run seed=1"]
    content = json.loads((tmp_path / commands.FILE).read_text())
    assert (content["format"], content["commands"][0]) == (1, ENTRY)


def test_a_newer_format_is_refused(tmp_path):
    (tmp_path / commands.FILE).write_text(json.dumps({"format": 2}))
    with pytest.raises(ResultsError, match="upgrade distopt"):
        commands.read_commands(tmp_path)
