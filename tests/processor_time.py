"""A plugin that reports processor time by test file, including that of child processes."""

import json
import threading
from collections import Counter
from contextlib import suppress
from pathlib import Path

import psutil
import pytest

SHOWN = 25  # files in the summary; with -v, all
INTERVAL_S = 2.0  # between samples: so much of a process may go uncounted
ROOT = psutil.Process()


class ProcessTree:
    """This process and its descendants. They are sampled, since nobody inherits the time of an actor that Ray kills."""

    def __init__(self) -> None:
        self.seconds_by_process: dict[psutil.Process, float] = {}
        self.lock, self.ended = threading.Lock(), threading.Event()
        threading.Thread(target=self.keep_sampling, daemon=True).start()

    def keep_sampling(self) -> None:
        while not self.ended.wait(INTERVAL_S):
            self.measure_seconds()

    def measure_seconds(self) -> float:
        """Return the processor seconds of all processes seen so far, running or ended."""
        with self.lock, suppress(psutil.Error):
            for process in (ROOT, *ROOT.children(recursive=True)):
                with suppress(psutil.Error):
                    times = process.cpu_times()
                    self.seconds_by_process[process] = times.user + times.system
        return sum(self.seconds_by_process.copy().values())


class ProcessorTime:
    """Each process that runs tests writes its seconds to a folder; the first one adds them up."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.tree: ProcessTree | None = None  # none in a process that only starts others
        self.seconds_by_file: Counter[str] = Counter()

    def charge(self, name: str) -> None:
        self.tree = self.tree or ProcessTree()
        self.seconds_by_file[name] += self.tree.measure_seconds() - self.seconds_by_file.total()

    def pytest_collection_finish(self) -> None:
        self.charge("(collection)")

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_protocol(self, item: pytest.Item, nextitem: pytest.Item | None):
        result = yield
        if nextitem is None or nextitem.path != item.path:
            self.charge(item.nodeid.partition("::")[0])
        return result

    @pytest.hookimpl(tryfirst=True)
    def pytest_sessionfinish(self) -> None:
        if self.tree:
            self.tree.ended.set()
        (self.folder / f"seconds-{ROOT.pid}.json").write_text(json.dumps(self.seconds_by_file))

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        seconds_by_file: Counter[str] = Counter()
        for path in self.folder.glob("seconds-*.json"):
            seconds_by_file.update(json.loads(path.read_text()))
        terminalreporter.section(f"processor time: {seconds_by_file.total():.0f} s")
        for name, seconds in seconds_by_file.most_common(None if terminalreporter.verbosity >= 0 else SHOWN):
            terminalreporter.line(f"{seconds:7.1f} s  {name}")
