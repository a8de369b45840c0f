"""A stored run reads its table as it did then, whatever a later release detects."""

import pytest

import distopt
from distopt.cli import main
from distopt.readers.tabular import dialect

pytestmark = pytest.mark.slow


def test_a_replay_keeps_the_separator_of_the_run(tmp_path, monkeypatch):
    (file := tmp_path / "t.csv").write_text("a;b;label\n" + "".join(f"{i % 5};{i % 7};{i % 2}\n" for i in range(60)))
    run = distopt.run(f"launcher=sim model=logistic dataset=csv dataset.file={file} epochs=4 output={tmp_path}")
    monkeypatch.setattr(dialect, "_separator", lambda lines: "|")
    assert main(["replay", str(run.folder)]) == 0
