import io

import pytest
from rich.console import Console

from distopt.runner.progress import ProgressLine, current_progress, round_duration


class Clock:
    now = 0.0

    def __call__(self):
        return self.now


def open_line(total, log=None, **options):
    clock, screen = Clock(), io.StringIO()
    return ProgressLine(Console(file=screen, **options), "trials", total, log, clock), clock, screen


def test_the_time_left_follows_from_new_work_and_counts_down():
    line, clock, _ = open_line(112)
    clock.now = 50
    line.advance()  # which compiles, and counts only until others are timed
    assert line.describe() == "1/112 trials  about 1.5 h left"
    clock.now += 50
    line.advance(99, reused=True)
    assert line.describe() == "100/112 trials  about 10 min left"
    clock.now += 120
    line.advance(2)
    assert line.describe() == "102/112 trials  about 10 min left"
    clock.now += 180
    assert line.describe().endswith("about 7 min left")
    clock.now += 1500
    assert line.describe() == "102/112 trials  about 1.7 h left", "three trials took 1,800 s at least"


@pytest.mark.parametrize(("taken", "count"), [(0, "0/10"), (4, "4/14"), (13, "13/23")])
def test_a_part_corrects_the_total_and_leaves_the_other_parts_their_share(taken, count):
    line, _, _ = open_line(20)
    with line, line.part("wan", 10):
        current_progress().advance(taken)
    current_progress().advance()
    assert line.describe() == f"{count} trials"


def test_a_part_that_knows_better_what_it_has_left_changes_only_its_own_share():
    line, _, _ = open_line(50)
    with line, line.part("wan", 30):
        line.advance(4)
        line.expect(6)
        assert line.describe() == "4/30 trials"
        line.advance(5)
    assert line.describe() == "9/29 trials"


def test_without_a_terminal_a_day_of_trials_prints_few_lines():
    line, clock, screen = open_line(8640, force_terminal=False)
    with line, line.part("[red]wan", 8640):
        for _ in range(8640):
            clock.now += 10
            line.advance()
    printed = screen.getvalue().splitlines()
    assert printed[1:3] == ["[red]wan  6/8,640 trials  about 24 h left", "[red]wan  9/8,640 trials  about 24 h left"]
    assert 40 < len(printed) < 80


@pytest.mark.parametrize("width", [34, 60, 100])
def test_a_terminal_shows_one_line_whose_numbers_fit(width):
    line, clock, screen = open_line(4, force_terminal=True, width=width, _environ={"TERM": "xterm"})
    with line:
        line.title = "long " * 40
        line.advance()
        clock.now = 60
        line.advance()
    assert "2/4 trials  about 2 min left" in screen.getvalue()
    assert screen.getvalue().count("\n") == 1
    assert screen.getvalue().endswith("\x1b[1A\x1b[2K")  # erased


def test_the_log_is_appended_to_and_follows_no_link(tmp_path):
    log, link = tmp_path / "new" / "trials.log", tmp_path / "link"
    link.symlink_to(log)
    for path in (log, log, link):
        line, _, screen = open_line(1, path)
        line.write_log("a")
        line.write_log("b")
    assert log.read_text() == "a\nb\na\nb\n"
    assert screen.getvalue().count("warning: no") == 1


def test_a_resumed_command_logs_only_what_is_new(tmp_path):
    for lines in ("aba", "abaac"):
        line, _, _ = open_line(1, tmp_path / "trials.log")
        for text in lines:
            line.continue_log(f"{text}\x1b")
    assert (tmp_path / "trials.log").read_text().split() == [f"{text}\\x1b" for text in "abaac"]


def test_estimates_are_coarse():
    assert [*map(round_duration, [1, 23, 57, 400, 5400, 40000])] == ["5 s", "25 s", "1 min", "7 min", "1.5 h", "11 h"]
