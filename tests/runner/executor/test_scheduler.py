"""Which process takes which task, with processes that only note what they are given."""

import threading
from contextlib import closing
from itertools import count
from types import SimpleNamespace

import pytest
from rich.console import Console

from distopt.errors import DistoptError
from distopt.runner.attempts import Made
from distopt.runner.executor.scheduler import KILLED, PROGRAMS, Lost, Scheduler
from distopt.runs.stops import Cause, Stop
from scripts.tools.processes import LIMIT_S


class Noting:
    """A backend whose result of a task is the number of its process."""

    retries = 1

    def __init__(self, slots, during=lambda programs: None):
        self.slots, self._during, self._numbers, self.alive = lambda: slots, during, count(), set()
        self.scheduler = Scheduler(self, Console(quiet=True))

    def start(self, index, wanted):
        self.alive.add(number := str(next(self._numbers)))

        def make(jobs):
            self._during(jobs[0].programs)
            return Made([Stop(Cause.FAILURE, number)])

        return SimpleNamespace(make=make, stop=lambda: None, close=lambda: self.alive.remove(number))

    def made(self, programs):
        tasks = [[SimpleNamespace(programs=each, history=dict, answer=lambda _: None)] for each in programs]
        return [each.result(LIMIT_S).runs[0] for each in self.scheduler.submit(tasks)]

    def close(self):
        self.scheduler.close()
        assert not self.alive


def test_a_task_goes_to_the_process_with_its_programs_unless_another_would_be_idle():
    both = threading.Barrier(2, timeout=LIMIT_S)
    with closing(Noting(2, lambda _: both.wait())) as backend:
        a, b = backend.made("ab")
        assert backend.made("ba") + backend.made("aabb") == [b, a, a, a, b, b]
        assert {*backend.made("aa")} == {a, b}


def test_a_process_is_replaced_after_many_programs():
    with closing(Noting(1)) as backend:
        assert backend.made(range(PROGRAMS + 2))[-3:] == [Stop(Cause.FAILURE, each) for each in "001"]


def test_a_task_that_kills_its_process_is_tried_alone_and_costs_no_other():
    company = []

    def during(programs):
        if programs == "x":
            company.append(len(backend.alive) - 1)
            raise Lost

    with closing(Noting(3, during)) as backend:
        assert [each == KILLED for each in backend.made("abxcdef")] == [each == "x" for each in "abxcdef"]
    assert company[2:] == [0]


def test_an_error_of_the_backend_reaches_all_who_wait():
    def during(programs):
        raise DistoptError("the disk is full")

    with closing(Noting(2, during)) as backend:
        for programs in ("abc", "d"):
            with pytest.raises(DistoptError, match="disk is full"):
                backend.made(programs)
