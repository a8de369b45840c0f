"""The PyTorch tutorial runs as it is written."""

import sys
from pathlib import Path

import pytest

import distopt
from distopt.cli import main
from scripts.tools.manual import commands
from tests.pytorch.tutorial import PAGE, blocks

pytestmark = pytest.mark.slow


def test_a_script_is_compared_and_its_weights_come_back(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    script, use = blocks("python")
    Path("task.py").write_text(script)
    for words in commands(PAGE):
        assert main(words) == 0, words
    printed = "".join(capsys.readouterr())
    assert [line for line in blocks("text")[0].splitlines() if line not in printed] == []
    finals = [distopt.load(file.parent).evals["psnr"].iloc[-1] for file in Path("results/wan").glob("*/run.json")]
    assert len(finals) == 6
    assert min(finals) > 14.5
    monkeypatch.syspath_prepend(tmp_path)
    exec(use, {})
    del sys.modules["task"]
    assert float(capsys.readouterr().out) == pytest.approx(distopt.load("results/single").evals["psnr"].iloc[-1], 1e-5)
