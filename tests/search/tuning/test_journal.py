"""A journal survives a crash at any byte, and whatever the crash left beside it."""

from pathlib import Path

import optuna
import pytest

from distopt.errors import ResultsError
from distopt.search.tuning.journal import JOURNAL, journal


def add_trial(folder):
    study = optuna.create_study(storage=journal(folder), study_name="s", load_if_exists=True)
    study.tell(study.ask(), 1.0)
    return sum(trial.value == 1.0 for trial in study.trials)


@pytest.mark.parametrize("rest", [b"", b'{"op_code":4}\n'], ids=["torn", "written on"])
def test_a_torn_record_is_dropped_and_the_others_stay(tmp_path, rest):
    assert [add_trial(tmp_path), add_trial(tmp_path)] == [1, 2]
    whole = (tmp_path / JOURNAL).read_bytes()
    for size, finished in ((len(whole) - 1, 1), (len(whole) - 25, 1), (30, 0)):
        (tmp_path / JOURNAL).write_bytes(whole[:size] + rest)
        assert [add_trial(tmp_path), add_trial(tmp_path)] == [finished + 1, finished + 2]


def test_a_stale_lock_is_removed(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    add_trial(Path("t"))
    Path(f"t/{JOURNAL}.lock").symlink_to(f"t/{JOURNAL}")
    assert add_trial(Path("t")) == 2


def test_another_file_is_left_alone(tmp_path):
    (tmp_path / JOURNAL).write_text("my notes")
    with pytest.raises(ResultsError, match="no journal"):
        journal(tmp_path)
    assert (tmp_path / JOURNAL).read_text() == "my notes"


def test_a_journal_needs_no_symbolic_links(tmp_path, monkeypatch):
    monkeypatch.delattr("os.symlink")
    assert [add_trial(tmp_path), add_trial(tmp_path)] == [1, 2]
