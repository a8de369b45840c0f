"""Watching a run on test hosts from outside: its commits in some span of time, and the bytes on the wire meanwhile."""

import math
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import NamedTuple

import pandas as pd
import pyarrow as pa

from scripts.tools.network import Network
from scripts.tools.processes import Launched

ENDLESS = ("epochs=null", "stop.seconds=3600")


class Span(NamedTuple):
    """A part of a run."""

    commits: pd.DataFrame
    wire_bytes: int  # that all hosts sent

    @property
    def round_s(self) -> float:
        """The mean time in which there are as many commits as workers."""
        times = self.commits.groupby("worker")["time_s"]
        commits_per_s = (times.count() - 1) / (times.max() - times.min())
        return float(1 / commits_per_s.mean())


class ObservedRun:
    """A run under way, whose table of commits grows."""

    def __init__(self, network: Network, launched: Launched, folder: Path) -> None:
        self._network = network
        self._launched = launched
        self._file = folder / "commits.arrow"
        self._commits = pd.DataFrame({"worker": [], "time_s": []})
        self._clock_origin = math.inf  # at the latest, since rows appear with a delay
        launched.wait_for(lambda: len(self._read_commits()))

    def wait_for_rounds(self, rounds: int) -> None:
        """Wait until every worker has made so many further commits."""
        now = time.monotonic()

        def count_rounds() -> int:
            commits = self._read_commits()
            is_new = commits["time_s"] > now - self._clock_origin
            return int(is_new.groupby(commits["worker"]).sum().min())

        self._launched.wait_for(lambda: count_rounds() >= rounds)

    def observe_rounds(self, rounds: int) -> Span:
        """Return the span from now on, with at least so many rounds."""
        bytes_before = self._network.count_sent_bytes()
        began = time.monotonic()
        self.wait_for_rounds(rounds)
        bytes_after = self._network.count_sent_bytes()
        ended = time.monotonic()
        self.wait_for_rounds(1)  # all earlier rows have then appeared
        is_inside = (self._commits["time_s"] + self._clock_origin).between(began, ended)
        return Span(self._commits[is_inside], bytes_after - bytes_before)

    def _read_commits(self) -> pd.DataFrame:
        with suppress(OSError, pa.ArrowException):  # the file is missing, or is being written
            table = pa.ipc.open_stream(self._file.read_bytes()).read_all()
            if table.num_rows > len(self._commits):
                self._commits = table.to_pandas()
                self._clock_origin = min(self._clock_origin, time.monotonic() - self._commits["time_s"].max())
        return self._commits


@contextmanager
def observe_run(network: Network, overrides: Sequence[str], folder: Path) -> Iterator[ObservedRun]:
    """Train without end in an empty folder, with one worker on each host that has a core; then interrupt the run."""
    placement = f"launcher.address={network.address}", "launcher.placement=STRICT_SPREAD"
    arguments = "run", *placement, *ENDLESS, *overrides, "output=.", "name=run"
    with Launched(*arguments, cwd=folder, before=network.on(1), **network.environment) as launched:
        try:
            yield ObservedRun(network, launched, folder / "run")
        finally:
            network.set_links()
        launched.process.terminate()
        launched.end()
