"""Shows the progress of runs in one line: live in a terminal, elsewhere anew every `LOG_EVERY_S` seconds."""

import sys
import time
from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from rich.cells import cell_len
from rich.console import Console
from rich.live import Live
from rich.text import Text

from distopt.records import LOSS, Metric, News, Row
from distopt.runner.progress import round_duration
from distopt.system import process
from distopt.system.terminal import printable, say

LOG_EVERY_S = 10.0
PACE_AFTER_S = 3.0  # of training, from which throughput and remaining time are shown
RECENT = 200  # commits that loss, accuracy and staleness are averaged over, at most
RECENT_SHARE = 0.1  # of the updates so far: a longer mean would lag behind a short run


class Terminal(Console):
    """Where a command shows its progress: on stderr, as long as somebody reads it."""

    def __init__(self) -> None:
        notebook = "ipykernel" in sys.modules  # which asks for colours, but cannot redraw a line
        super().__init__(stderr=True, force_jupyter=False, force_terminal=False if notebook else None)

    def render_str(self, text: str, **options: Any) -> Text:
        """Take every text as it is: without markup, names of emoji and control characters."""
        options.update(markup=False, emoji=False)
        return super().render_str(printable(text, keep="\n"), **options)

    def on_broken_pipe(self) -> None:
        """Go on without a reader; Rich would end the process."""
        process.mute_unread_output()


class WarningsOnly(Console):
    """Shows no progress, only warnings. They are printed, since `warnings.warn` would raise under `-W error`."""

    def __init__(self) -> None:
        super().__init__(quiet=True)

    def print(self, *objects: Any, **options: Any) -> None:
        """Print a line on stderr if it is a warning."""
        if objects and str(objects[0]).startswith("warning: "):
            say(*objects, file=sys.stderr)


@dataclass
class RunProgress:
    """What is shown of one run."""

    expected_updates: int | None
    samples: int = 0  # a resumed run has some already
    commits: deque[Row] = field(default_factory=lambda: deque(maxlen=RECENT))
    evaluation: Row | None = None
    limit_s: float | None = None  # `stop.seconds`, on the run's clock

    @property
    def updates(self) -> int:
        """The updates so far."""
        return int(self.commits[-1]["update"]) if self.commits else 0

    @property
    def share(self) -> float:
        """How much of its budget the run has used; 0 if it has none."""
        of_updates = self.updates / self.expected_updates if self.expected_updates else 0.0
        of_time = float(self.commits[-1]["time_s"]) / self.limit_s if self.limit_s and self.commits else 0.0
        return min(1.0, max(of_updates, of_time))


class Reading(NamedTuple):
    """How far all runs were at a time of the wall clock."""

    time_s: float
    share: float
    samples: int


class Display:
    """Shows the progress of runs that train together, at once or in turn; a context manager.

    It counts the updates of all runs. The other numbers are those of the run that reported last. Runs without a title
    belong to a sweep, which has its own line, so theirs appears only after `LOG_EVERY_S` seconds.
    """

    def __init__(
        self,
        console: Console,
        title: str | None,
        runs: Sequence[RunProgress],
        train_samples: int | None,
        metrics: Sequence[Metric] = (LOSS,),
        *,
        live: bool = True,
        sample_tokens: int | None = None,
    ) -> None:
        self._console = console
        self._redraws = live and console.is_terminal
        self._title = title
        self._runs = runs
        self._latest = 0  # the position of the run that reported last
        self._train_samples = train_samples
        self._metrics = metrics
        self._sample_tokens = sample_tokens
        self._readings: list[Reading] = []  # at the first and the latest commits, so that start-up does not count
        self._logged = time.monotonic()
        self._live = Live(console=console, refresh_per_second=4, transient=True, get_renderable=self._render)

    def __enter__(self) -> "Display":
        """Start showing."""
        if self._title:
            self._console.print(Text(printable(self._title)), soft_wrap=True, highlight=False)
            if self._redraws:
                self._live.start()
        return self

    def __exit__(self, *_: object) -> None:
        """Clear the live line."""
        if self._redraws:
            self._live.stop()

    def update(self, news: News) -> None:
        """Take in what happened."""
        run = self._runs[news.run]
        run.commits.extend(news.commits)
        run.samples += sum(row["samples"] for row in news.commits)
        if news.evals:
            run.evaluation = news.evals[-1]
        if news.commits:
            self._latest = news.run
            self._readings = [*self._readings[:1], self._take_reading()]
        if news.undone:
            self._readings = []
        if time.monotonic() - self._logged > LOG_EVERY_S and run.commits:
            self._logged = time.monotonic()
            if self._redraws:
                self._live.start()
            else:
                self._console.print(self._render())

    def _take_reading(self) -> Reading:
        share = sum(run.share for run in self._runs) / len(self._runs)
        return Reading(time.monotonic(), share, sum(run.samples for run in self._runs))

    def _describe_pace(self) -> list[str]:
        """Return the remaining time and the tokens per second, both on the wall clock, as far as they are known."""
        readings = self._readings
        if not readings or (seconds := readings[-1].time_s - readings[0].time_s) < PACE_AFTER_S:
            return []
        first, last = readings
        pace = []
        if first.share < last.share < 1:
            pace.append(f"{round_duration(seconds * (1 - last.share) / (last.share - first.share))} left")
        if self._sample_tokens:
            pace.append(f"tokens/s {(last.samples - first.samples) * self._sample_tokens / seconds:,.0f}")
        return pace

    def _render(self) -> Text:
        """Return the line, with as many of the numbers as fit."""
        line, *others = self._list_numbers() if self._runs[self._latest].commits else ["starting"]
        for number in others:
            longer = f"{line}  {number}"
            if cell_len(longer) > self._console.width:
                break
            line = longer
        return Text(printable(line), no_wrap=True, overflow="ellipsis")

    def _list_numbers(self) -> list[str]:
        """Return the current numbers with their names, the most useful first."""
        run = self._runs[self._latest]
        commits = list(run.commits)  # a copy, as the live line is drawn in another thread
        last = commits[-1]
        recent = [row for row in commits if row["update"] >= (1 - RECENT_SHARE) * last["update"]]
        seconds = last["time_s"] or float("inf")
        clock, pace = f"time {last['time_s']:.1f} s", self._describe_pace()
        numbers = [self._count_updates(), *(pace or [clock])]
        if run.evaluation and run.evaluation["update"] > 0:
            primary, split = self._metrics[0], run.evaluation["split"]
            numbers.append(f"{split} {primary.name} {run.evaluation[primary.name]:{primary.format}}")
        for metric in sorted(self._metrics, key=lambda metric: metric.name != LOSS.name):
            if metric.name in last:  # of the workers' own batches
                numbers.append(f"batch {metric.name} {_mean(recent, metric.name):{metric.format}}")
        if pace:
            numbers.append(clock)
        numbers.append(f"staleness {_mean(recent, 'staleness'):.1f}")
        if self._train_samples:
            numbers.append(f"epochs {run.samples / self._train_samples:.2f}")
            numbers.append(f"samples/s {run.samples / seconds:,.0f}")
        return [*numbers, f"updates/s {last['update'] / seconds:,.1f}"]

    def _count_updates(self) -> str:
        count = f"{sum(run.updates for run in self._runs):,}"
        if all(run.expected_updates for run in self._runs):
            count += f"/{sum(run.expected_updates or 0 for run in self._runs):,}"
        return f"update {count}" if len(self._runs) == 1 else f"{len(self._runs)} runs: update {count}"


def _mean(rows: Sequence[Row], name: str) -> float:
    return float(sum(row[name] for row in rows) / len(rows))
