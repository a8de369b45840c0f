"""A pytest plugin that measures each case's processor time, including that of child processes."""

import os
import threading
import time
from collections import Counter
from contextlib import suppress
from typing import NamedTuple

import psutil
import pytest

SHOWN = 25  # files in the summary; with -v, all
INTERVAL_S = 1.0  # between samples: so much of a killed process may go uncounted


class Reading(NamedTuple):
    """Processor seconds up to one moment."""

    process_s: float
    awaited_s: float  # of the children that have ended and were waited for
    sampled_s: float  # of all descendants that were seen, running or ended
    running: dict[psutil.Process, float]


class Stopwatch:
    """Counts the processor time of this process and its descendants.

    The system reports the time of children that were waited for. Nobody waits for an actor that Ray kills, so
    descendants are also sampled. Both counts miss something, and the larger one is taken.
    """

    def __init__(self) -> None:
        self.root = psutil.Process()
        self.seconds_by_descendant: dict[psutil.Process, float] = {}
        self.lock = threading.Lock()
        self.stopped = threading.Event()
        self.last_reading = self.take_reading()
        threading.Thread(target=self.keep_sampling, daemon=True).start()

    def keep_sampling(self) -> None:
        while not self.stopped.wait(INTERVAL_S):
            self.sample_descendants()

    def sample_descendants(self) -> dict[psutil.Process, float]:
        """Note the seconds of the running descendants, and return them."""
        running = {}
        with self.lock, suppress(psutil.Error):
            for process in self.root.children(recursive=True):
                with suppress(psutil.Error):
                    times = process.cpu_times()
                    running[process] = times.user + times.system
            self.seconds_by_descendant |= running
        return running

    def take_reading(self) -> Reading:
        running = self.sample_descendants()
        with self.lock:
            sampled_s = sum(self.seconds_by_descendant.values())
        times = os.times()
        return Reading(time.process_time(), times.children_user + times.children_system, sampled_s, running)

    def measure_lap(self) -> float:
        """Return the seconds since the last lap."""
        before = self.last_reading
        now = self.last_reading = self.take_reading()
        # A child that ends reports its whole life, of which earlier laps have counted a part.
        counted_s = sum(seconds for process, seconds in before.running.items() if process not in now.running)
        awaited_s = now.awaited_s - before.awaited_s - counted_s
        return now.process_s - before.process_s + max(awaited_s, now.sampled_s - before.sampled_s)


class ProcessorTime:
    """A process that runs a case attaches the seconds to its last report, and the main process adds them up."""

    def __init__(self) -> None:
        self.stopwatch: Stopwatch | None = None  # none in a process that only starts others
        self.seconds_by_case: dict[str, float] = {}
        self.incomplete_cases: set[str] = set()  # failed or skipped

    def pytest_collection_finish(self) -> None:
        self.stopwatch = Stopwatch()

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(self, call: pytest.CallInfo):
        report = yield
        if call.when == "teardown":
            report.processor_s = self.stopwatch.measure_lap()
        return report

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if not report.passed:
            self.incomplete_cases.add(report.nodeid)
        if report.when == "teardown":
            self.seconds_by_case[report.nodeid] = report.processor_s

    def select_passed_cases(self) -> dict[str, float]:
        return {case: seconds for case, seconds in self.seconds_by_case.items() if case not in self.incomplete_cases}

    def pytest_sessionfinish(self) -> None:
        if self.stopwatch:
            self.stopwatch.stopped.set()

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        seconds_by_file: Counter[str] = Counter()
        for case, seconds in self.seconds_by_case.items():
            seconds_by_file[case.partition("::")[0]] += seconds
        terminalreporter.section(f"processor time without collection: {seconds_by_file.total():.0f} s")
        for name, seconds in seconds_by_file.most_common(None if terminalreporter.verbosity >= 0 else SHOWN):
            terminalreporter.line(f"{seconds:7.1f} s  {name}")
