"""The benchmark for a GPU, with tiny sizes on a CPU."""

import json

import pytest

from scripts.bench.gpu import rows
from scripts.bench.gpu.__main__ import main
from scripts.bench.gpu.workloads import write_inputs

pytestmark = pytest.mark.slow


def test_both_sides_train_to_a_like_loss_and_a_failed_row_spares_the_others(tmp_path, monkeypatch, capsys):
    pytest.importorskip("torch")
    monkeypatch.chdir(tmp_path)
    write_inputs(tokens=200_000, images=200)
    assert main(["tiny_text/distopt", "tiny_text/eager", "tiny_text/distopt workers=0", "--times=1"]) == 1
    ours, theirs, failed = map(json.loads, capsys.readouterr().out.splitlines())
    assert ours["loss"] == pytest.approx(theirs["loss"], rel=0.05)
    assert min(ours["per_s"], theirs["per_s"]) > 0
    assert "workers=0" in failed["error"]


def test_an_unknown_row_names_the_known_ones(capsys):
    with pytest.raises(SystemExit):
        main(["gpt3/distopt"])
    assert "give one of gpt2, " in capsys.readouterr().err


def test_the_marginal_rate_leaves_out_what_every_run_costs(monkeypatch):
    monkeypatch.setattr(rows, "_prepare", lambda row: lambda rounds: (10 + rounds, {"loss": 1}))
    found = rows.time_row("gpt2/distopt", times=1)
    assert (found["marginal_per_s"], found["per_s"]) == (8 * 64 * 1024, 6 * 8 * 64 * 1024 // 16)
