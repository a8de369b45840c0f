"""The parts of a server-side actor by themselves: its journal, its ending and its gate."""

from types import SimpleNamespace

from distopt.launchers.ray.control import journal as journals
from distopt.launchers.ray.control.ending import Ending
from distopt.launchers.ray.control.gate import CommitGate
from distopt.launchers.ray.control.journal import Journal
from distopt.launchers.ray.protocol import JournalPosition
from distopt.runs.stops import DONE, SIGNALLED, Cause, Stop


def test_a_report_is_repeated_until_it_is_confirmed_and_ends_at_a_cut():
    journal = Journal()
    journal.add_commits(["a", "b"])
    journal.events.append("lost")
    first = journal.make_report(JournalPosition(), None)
    assert journal.make_report(JournalPosition(), None) == first
    journal.add_commits(["c"])
    cut = journal.position
    journal.add_commits(["d"])
    journal.events.append("replaced")
    second = journal.make_report(first.position, None, end=cut)
    third = journal.make_report(second.position, DONE)
    assert [report[:2] for report in (first, second, third)] == [
        (["a", "b"], ["lost"]),
        (["c"], []),
        (["d"], ["replaced"]),
    ]
    assert third.position == journal.position == (4, 2)


def test_the_clock_stands_still_until_its_start_and_continues_from_a_checkpoint(monkeypatch):
    now = SimpleNamespace(seconds=100.0)
    monkeypatch.setattr(journals, "time", SimpleNamespace(perf_counter=lambda: now.seconds))
    journal = Journal()
    journal.update_time_s = 7.0
    now.seconds += 30
    assert journal.read_clock() == 7
    journal.start_clock()
    now.seconds += 2
    assert journal.read_clock() == 9


def test_the_first_stop_counts_unless_it_is_overruled_and_listeners_hear_only_that():
    ending = Ending()
    heard = []
    ending.add_listener(heard.append)
    ending.halt(DONE)
    ending.halt(SIGNALLED)
    assert (ending.stop, ending.is_sound) == (DONE, True)
    ending.overrule(divergence := Stop(Cause.DIVERGENCE, "in another shard"))
    assert (ending.stop, ending.is_sound, heard) == (divergence, False, [DONE])


def test_a_gate_holds_the_commits_beyond_its_cut_and_none_after_the_end():
    ending = Ending()
    gate = CommitGate(ending)
    commits = [SimpleNamespace(sequence=sequence) for sequence in (1, 2)]
    gate.close(only_for=lambda commit: commit.sequence > 1)
    assert [*map(gate.holds, commits)] == [False, True]
    gate.open()
    gate.close()
    assert [*map(gate.holds, commits)] == [True, True]
    ending.halt(DONE)
    gate.close()
    assert [*map(gate.holds, commits)] == [False, False]
