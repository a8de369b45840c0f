"""The progress of a sweep or search in one line: live in a terminal, and elsewhere printed now and then."""

import os
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from contextvars import ContextVar
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Self

from rich.cells import cell_len
from rich.console import Console
from rich.live import Live
from rich.text import Text

from distopt.errors import unwritten
from distopt.system.files.rescue import retry_in_output
from distopt.system.files.untrusted import BROKEN, regular
from distopt.system.terminal import printable

TRIALS_LOG = "trials.log"
BAR_WIDTH = 20
QUIET_S = 30.0  # without a terminal, the shortest time between two lines
QUIET_SHARE = 0.1  # of the time so far, likewise: a day's search prints about 70 lines
WARM_UP, WARM_UP_SHARE = 8, 0.05  # the first units, which compile programs, are not timed; the lower limit holds
SAMPLE_S = 3.0  # of work, before its rate is trusted
LONG_S = 10.0  # if the first units take so long each, a rough time left is better than none


@dataclass
class _Part:
    left: int  # of the units that it was expected to take


_LINE: ContextVar["ProgressLine | None"] = ContextVar("progress line", default=None)
_PART: ContextVar[_Part | None] = ContextVar("part of the work", default=None)


class ProgressLine(ExitStack):
    """Shows `wan, 2 of 2  ━━━━━━━───  118/160 trials  about 1 min left`; a context manager.

    Code within it gets it from `current_progress`, also in the threads of an executor, of which one runs at a time.
    """

    def __init__(
        self,
        console: Console,
        unit: str,
        total: int = 0,
        log: Path | None = None,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        """Prepare to count about `total` of a `unit`, such as `trials`; `write_log` appends to the file `log`."""
        super().__init__()
        self.title = ""
        self._console, self._unit, self._log, self._clock = console, unit, log, clock
        self._done, self._left = 0, total
        self._started_at = self._printed_at = self._counted_at = clock()
        self._first_units, self._first_s, self._timed_units, self._timed_s = 0, 0.0, 0, 0.0
        self._expected_end: float | None = None
        self._earlier_lines: Counter[str] = Counter()  # of the log, as far as this command has not come to them again
        if log:
            with suppress(*BROKEN):
                self._earlier_lines.update(regular(log).read_text("utf-8", "replace").splitlines())

    def __enter__(self) -> Self:
        """Start showing."""
        self.callback(_LINE.reset, _LINE.set(self))
        self.callback(_PART.reset, _PART.set(None))
        if self._console.is_interactive and not self._console.quiet:
            live = Live(console=self._console, transient=True, redirect_stdout=False, get_renderable=self._render)
            self.enter_context(live)
        return self

    @contextmanager
    def part(self, title: str, expected: int) -> Iterator[None]:
        """Do the work of `expected` of the total's units. If it takes more or fewer, the total changes by as many."""
        self.title = title
        part = _Part(expected)
        token = _PART.set(part)
        try:
            yield
        finally:
            _PART.reset(token)
            self.add_work(-part.left)

    def expect(self, units: int) -> None:
        """Correct the units that the current part has left. The total changes by as many."""
        if part := _PART.get():
            self.add_work(units - part.left)
            part.left = units

    def add_work(self, units: int) -> None:
        """Raise the total, or lower it by a negative number."""
        self._left = max(0, self._left + units)
        self._extrapolate()

    def advance(self, units: int = 1, *, reused: bool = False, left_s: float | None = None) -> None:
        """Count finished units.

        Args:
            units: how many.
            reused: an earlier command made them, so they say nothing about the time left.
            left_s: the time left, if the caller knows better than the rate so far.
        """
        now = self._clock()
        if not reused and self._first_units < min(WARM_UP, WARM_UP_SHARE * self._left):
            self._first_units += units
            self._first_s += now - self._counted_at
        elif not reused:
            self._timed_units += units
            self._timed_s += now - self._counted_at
        self._counted_at = now
        self._done += units
        if part := _PART.get():
            units = min(units, part.left)
            part.left -= units
        self.add_work(-units)
        if left_s is not None:
            self._expected_end = now + left_s
        self._print_occasionally()

    def write_log(self, line: str) -> None:
        """Append a line to the log, if there is one. A log that cannot be written does not end the work."""
        if self._log is None:
            return
        try:
            retry_in_output(self._log.parent, partial(_append_line, self._log, line))
        except OSError as error:
            self._print(f"warning: no log: {unwritten(error)}", "yellow")
            self._log = None

    def continue_log(self, line: str) -> None:
        """Append a line to the log, unless the command that this one resumes has written it."""
        if self._earlier_lines[printable(line)] > 0:
            self._earlier_lines[printable(line)] -= 1
        else:
            self.write_log(line)

    def describe(self) -> str:
        """Return the count, and the time left if that is known."""
        count = f"{self._done:,}/{self._done + self._left:,} {self._unit}"
        if self._expected_end is None or not self._left:
            return count
        now = self._clock()
        seconds = self._expected_end - now
        if seconds <= 0:  # the unit under way is slower than those before, and so may the others be
            seconds = self._left * (self._timed_s + now - self._counted_at) / (self._timed_units + 1)
        return f"{count}  about {round_duration(seconds)} left"

    def _extrapolate(self) -> None:
        if self._timed_units and self._timed_s >= SAMPLE_S:
            self._expected_end = self._counted_at + self._left * self._timed_s / self._timed_units
        elif self._first_units and self._first_s >= LONG_S * self._first_units:
            self._expected_end = self._counted_at + self._left * self._first_s / self._first_units

    def _print_occasionally(self) -> None:
        now = self._clock()
        quiet_s = max(QUIET_S, QUIET_SHARE * (now - self._started_at))
        if not self._console.is_interactive and now - self._printed_at >= quiet_s:
            self._printed_at = now
            self._print(f"{printable(self.title)}  {self.describe()}".lstrip())

    def _print(self, line: str, style: str | None = None) -> None:
        self._console.print(line, style=style, markup=False, highlight=False, soft_wrap=True)

    def _render(self) -> Text:
        """Return the live line. In a narrow terminal, title and bar give way to the numbers."""
        numbers = self.describe()
        room = self._console.width - cell_len(numbers) - 4
        width = min(BAR_WIDTH, max(0, room // 2))
        filled = width * self._done // max(1, self._done + self._left)
        full, empty = "#-" if self._console.options.ascii_only else "━─"
        bar = Text.assemble((full * filled, "green"), (empty * (width - filled), "dim"))
        title = Text(printable(self.title))
        title.truncate(max(0, room - width))
        return Text("  ", no_wrap=True, overflow="crop").join(filter(None, [title, bar, Text(numbers)]))


def current_progress() -> ProgressLine:
    """Return the line within which this code runs, or else one that shows nothing."""
    return _LINE.get() or ProgressLine(Console(quiet=True), "")


def round_duration(seconds: float) -> str:
    """Return a time in words, as coarse as an estimate is."""
    if seconds < 55:
        return f"{max(5, 5 * round(seconds / 5))} s"
    if seconds < 90 * 60:
        return f"{round(seconds / 60)} min"
    return f"{round(seconds / 3600, 1 if seconds < 36_000 else 0):g} h"


def _append_line(log: Path, line: str) -> None:
    log.parent.mkdir(parents=True, exist_ok=True)
    flags = os.O_WRONLY | os.O_APPEND | os.O_CREAT | os.O_NOFOLLOW | os.O_NONBLOCK
    with open(os.open(log, flags, 0o666), "w", encoding="utf-8", errors="replace") as file:
        file.write(f"{printable(line)}\n")
