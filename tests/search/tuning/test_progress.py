"""What the progress line of a tuning counts."""

import pytest

from distopt.runner.progress import ProgressLine
from distopt.search.tune import tune
from distopt.search.tuning import final_stage

RIVALS = "launcher=sim model=booth dataset=none optimizer=agn,downpour optimizer.window=1 local=sgd"
RIVALS += " workers=2 steps=8 target=70"


@pytest.mark.slow
def test_final_runs_and_further_seeds_are_counted_and_announced(tmp_path, monkeypatch):
    shown, advance = [], ProgressLine.advance

    def note_count(line, *given, **options):
        advance(line, *given, **options)
        count, unit, _ = line.describe().partition(" trials and final runs")
        if unit:
            shown.append(f"{line.title} {count}".strip())

    monkeypatch.setattr(ProgressLine, "advance", note_count)
    monkeypatch.setattr(final_stage, "_plan_next_look", lambda *_: {"agn": 3, "downpour": 3})
    tune([*RIVALS.split(), "trials=2", "seeds=2", "final_seeds=2", "processes=1", f"output={tmp_path}"])
    counts = list(dict.fromkeys(shown))
    assert counts[:4] == ["1/8", "2/8", "3/8", "4/8"]
    assert counts[4:7] == ["5/9", "7/9", "9/9"], "AGN's trial as Downpour, and the final runs"
    assert counts[7:] == ["further seeds 10/11", "further seeds 11/11"]
