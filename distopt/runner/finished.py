"""The results of earlier runs: which configurations have one already, and how long they took."""

import statistics
from collections import defaultdict
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any, NamedTuple

from distopt.records import ANSWERED, FINISHED
from distopt.runs import checkpoints
from distopt.runs.environment import HASHES
from distopt.runs.recorder import named_after
from distopt.system.files.lock import Claim, is_free
from distopt.system.files.untrusted import BROKEN, read_mapping, reason


class Past(NamedTuple):
    """An earlier run, which ended by itself or was cut off."""

    folder: Path
    status: str
    code: str  # hash of the code that computed it
    contents: Mapping[str, str] = {}  # of its inputs, see `distopt.runs.identity`
    environment: Mapping[str, str] = {}  # hashes of its settings from there

    @classmethod
    def of(cls, folder: Path, info: Mapping[str, Any]) -> "Past":
        """Return a run by its `run.json`."""
        contents, environment = dict(info.get("contents") or {}), dict(info.get(HASHES) or {})
        return cls(folder, str(info.get("status")), info.get("code", ""), contents, environment)


class History:
    """The runs directly below some folders, each `run.json` read once; grows as a sweep goes on."""

    def __init__(
        self, outputs: Iterable[str | Path], fingerprint: str | None = None, named: Path | None = None
    ) -> None:
        """Read them; with a fingerprint only those that are named after it, as runs are that have no name of their own.

        Args:
            outputs: the folders.
            fingerprint: of a configuration.
            named: the folder of one more run.
        """
        self.problems: list[str] = []  # a line for each `run.json` that cannot be read
        runs = "[!.]*" if fingerprint is None else f"[!.]*-{named_after(fingerprint)}*"
        self._past: dict[str, list[Past]] = defaultdict(list)
        self._cut: dict[str, list[Past]] = defaultdict(list)
        self._cut_by_seed: dict[int | None, list[Past]] = defaultdict(list)
        self._seconds: dict[str, list[float]] = defaultdict(list)
        paths = {path for output in set(outputs) for path in Path(output).glob(f"{runs}/run.json")}
        if named and (named / "run.json").is_file():
            paths.add(named / "run.json")
        for path in sorted(paths):
            try:
                self.add(path.parent.absolute(), read_mapping(path))
            except BROKEN as error:
                self.problems.append(f"{path}: cannot be read ({reason(error)}); its run does not count as finished")

    def add(self, folder: Path, info: Mapping[str, Any]) -> None:
        """Add a run by its `run.json`; it counts as finished if it ended by itself and has a summary."""
        status, seconds = info.get("status"), info.get("total_s")
        past = Past.of(folder, info)
        if status not in ANSWERED or not (folder / "summary.json").is_file():
            self._cut[info.get("fingerprint", "")].append(past)
            self._cut_by_seed[info.get("seed")].append(past)
            return
        self._past[info.get("fingerprint", "")].append(past)
        if status in FINISHED and seconds is not None:
            self._seconds[info.get("workload", "")].append(float(seconds))

    def list_finished(self, fingerprint: str, folder: Path | None = None) -> list[Past]:
        """Return the runs of a configuration that ended by themselves; with a folder only the run in it."""
        return [past for past in self._past.get(fingerprint, []) if folder in (None, past.folder)]

    def list_resumable(self, fingerprint: str, folder: Path | None = None) -> list[Past]:
        """Return the same of the runs that were cut off, have a checkpoint, and are not running; the latest first."""
        cut = [past for past in reversed(self._cut.get(fingerprint, [])) if folder in (None, past.folder)]
        return [past for past in cut if checkpoints.exists(past.folder) and is_free(past.folder)]

    def has(self, fingerprint: str, folder: Path) -> bool:
        """Return whether a folder holds a run of a configuration, however it ended."""
        return any(past.folder == folder for kept in (self._past, self._cut) for past in kept.get(fingerprint, []))

    def list_cut(self, seed: int) -> list[Past]:
        """Return the runs of a seed that were cut off, whatever their other settings; the latest last."""
        return self._cut_by_seed.get(seed, [])

    @property
    def made(self) -> int:
        """The number of runs that ended by themselves."""
        return sum(map(len, self._past.values()))

    @property
    def mean(self) -> float | None:
        """The mean wall time of all runs in seconds; None if there are none."""
        every = [seconds for each in self._seconds.values() for seconds in each]
        return statistics.fmean(every) if every else None

    def seconds(self, workload: str) -> list[float]:
        """Return the wall times of the runs that did the same amount of work."""
        return self._seconds.get(workload, [])


def claim(output: str | Path, fingerprint: str, code: str) -> Claim:
    """Return a lock on making a run, which one process at a time has."""
    return Claim(Path(output).absolute() / f".{fingerprint[:16]}-{code[:16]}.claim")


def expect(workloads: Iterable[str], history: History, so_far: Iterable[float] = ()) -> tuple[float | None, int]:
    """Return the expected wall time in seconds of runs made one after the other, and how many runs it is judged by.

    Each run counts with the median of earlier runs like it. Where there are none, it counts with the mean of the other
    medians and of what the runs `so_far` took. The time is None if nothing is known. The number is the largest number
    of earlier runs like one of them.
    """
    planned = list(workloads)
    alike = {workload: history.seconds(workload) for workload in planned}
    by_workload = {workload: statistics.median(seconds) for workload, seconds in alike.items() if seconds}
    medians = [by_workload.get(workload) for workload in planned]
    known = [*(median for median in medians if median is not None), *so_far]
    if not known:
        return (None if medians else 0.0), 0
    typical = statistics.fmean(known)
    return sum(typical if median is None else median for median in medians), max(map(len, alike.values()), default=0)
