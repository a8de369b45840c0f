"""Shows the progress of a run: a live line in a terminal, elsewhere a plain line every `LOG_EVERY_S` seconds."""

import sys
import time
from collections import deque
from collections.abc import Sequence
from typing import Any

from rich.console import Console
from rich.live import Live
from rich.table import Table
from rich.text import Text

from distopt.records import LOSS, Metric, News
from distopt.system import process
from distopt.system.terminal import printable, say

LOG_EVERY_S = 10.0
RECENT = 200  # commits that loss, accuracy and staleness are averaged over, at most
RECENT_SHARE = 0.1  # of the updates so far: a longer mean would lag behind a short run


class Terminal(Console):
    """Where a command shows its progress: on stderr, as long as somebody reads it."""

    def __init__(self) -> None:
        notebook = "ipykernel" in sys.modules  # which asks for colours, but cannot redraw a line
        super().__init__(stderr=True, force_jupyter=False, force_terminal=False if notebook else None)

    def render_str(self, text: str, **options: Any) -> Text:
        """Take every text as it is: without markup, names of emoji and control characters."""
        return super().render_str(printable(text, keep="\n"), **options | {"markup": False, "emoji": False})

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


class Display:
    """Shows the progress of one run; a context manager."""

    def __init__(
        self,
        console: Console,
        title: str,
        train_samples: int | None,
        updates: int | None,
        metrics: Sequence[Metric] = (LOSS,),
        evaluated: str = "center",
        *,
        titled: bool = True,
        samples: int = 0,
        live: bool = True,
    ) -> None:
        self._console, self._titled = console, titled
        self._redraws = live and console.is_terminal
        self._title = Text(printable(title))
        self._train_samples = train_samples
        self._updates = updates
        self._metrics = metrics
        self._evaluated = evaluated
        self._commits: deque[dict[str, Any]] = deque(maxlen=RECENT)
        self._samples = samples  # a resumed run has some already
        self._evaluation: dict[str, Any] | None = None
        self._logged = time.monotonic()
        self._live = Live(console=console, refresh_per_second=4, transient=True, get_renderable=self._render)

    def __enter__(self) -> "Display":
        """Start showing."""
        if self._titled:  # a sweep has its own line for each run
            self._console.print(self._title, soft_wrap=True, highlight=False)
        if self._redraws:
            self._live.start()
        return self

    def __exit__(self, *_: object) -> None:
        """Clear the live line."""
        if self._redraws:
            self._live.stop()

    def update(self, news: News) -> None:
        """Take in what happened."""
        self._commits.extend(news.commits)
        self._samples += sum(row["samples"] for row in news.commits)
        if news.evals:
            self._evaluation = news.evals[-1]
        if not self._redraws and time.monotonic() - self._logged > LOG_EVERY_S and self._commits:
            self._logged = time.monotonic()
            line = "  ".join(f"{name} {value}" for name, value in self._figures().items())
            self._console.print(line, markup=False, soft_wrap=True, highlight=False)

    def _figures(self) -> dict[str, str]:
        """Return the current numbers; metrics are of the workers' own batches."""
        last = self._commits[-1]
        recent = [row for row in list(self._commits) if row["update"] >= (1 - RECENT_SHARE) * last["update"]]
        seconds = last["time_s"] or float("inf")
        trained = [metric for metric in self._metrics if metric.name in last]
        figures = {
            "time": f"{last['time_s']:.1f} s",
            "update": f"{last['update']:,}" + (f"/{self._updates:,}" if self._updates else ""),
            "updates/s": f"{last['update'] / seconds:,.1f}",
            **{each.name: f"{_mean(recent, each.name):{each.format}}" for each in reversed(trained)},
            "staleness": f"{_mean(recent, 'staleness'):.1f}",
        }
        if self._train_samples:
            figures |= {
                "epochs": f"{self._samples / self._train_samples:.2f}",
                "samples/s": f"{self._samples / seconds:,.0f}",
            }
        if self._evaluation and self._evaluation["update"] > 0:
            first = self._metrics[0]
            value = format(self._evaluation[first.name], first.format)
            figures[f"{first.name} of the {self._evaluated}"] = f"{value} at update {self._evaluation['update']:,}"
        return figures

    def _render(self) -> Table:
        figures = self._figures() if self._commits else {"": "starting"}
        table = Table(title=None if self._titled else self._title, title_justify="left", show_edge=False, expand=False)
        for name in figures:
            table.add_column(name, justify="right")
        table.add_row(*figures.values())
        return table


def _mean(rows: Sequence[dict[str, Any]], name: str) -> float:
    return sum(row[name] for row in rows) / len(rows)
