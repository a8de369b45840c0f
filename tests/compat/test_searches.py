"""A coordinate search of an earlier release keeps its trials, although today's stages would propose others."""

import json
import shutil
from pathlib import Path

import pytest
from rich.console import Console

from distopt.analysis.goal import Score
from distopt.search.tune import tune
from distopt.search.tuning.scoring import Scorer

RECORDED = Path(__file__).with_name("recorded")
#: with which each release made 20 trials
COMMAND = "launcher=sim model=booth dataset=none workers=12 steps=8 seeds=1"


@pytest.mark.parametrize(
    ("release", "rival", "lacking"), [("0.8", "averaging", "local.b1"), ("0.9", "backup", "optimizer.backups")]
)
def test_it_resumes_with_its_trials_and_goes_on(tmp_path, monkeypatch, capsys, release, rival, lacking):
    def score_alike(self, asked, seeds, goal, part):
        return [(Score(1.0, "scored", 1.0, 1.0, 2.0),) * len(seeds) for _ in asked]

    def list_trials(trials):
        arguments = [*COMMAND.split(), f"optimizer=synchronous,{rival}", "sampler_seed=3"]
        arguments += [f"trials={trials}", f"output={tmp_path}"]
        (record,) = tune(arguments, console=Console(width=200)).records
        return {search.label: [str(trial.setting) for trial in search.trials[:trials]] for search in record.searches}

    monkeypatch.setattr(Scorer, "scores", score_alike)
    shutil.copy(RECORDED / f"tuning-{release}.journal", tmp_path / "tuning.journal")
    longer = list_trials(24)
    keys = ", ".join(sorted([lacking, "local.b2", "local.clip_norm"]))  # the last two belong to the second start
    assert f"{rival} continues an earlier release's search, without {keys};" in capsys.readouterr().out
    recorded = json.loads((RECORDED / f"trials-{release}.json").read_text())
    assert {label: settings[:20] for label, settings in longer.items()} == recorded
    assert set(map(len, longer.values())) == {24}
    assert list_trials(24) == longer
