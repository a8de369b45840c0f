"""What a sweep prints about its runs, each thing once."""

from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from rich.console import Console

from distopt.records import ANSWERED, FINISHED
from distopt.runner.attempts import Job
from distopt.runner.contents import find_difference
from distopt.runner.finished import History
from distopt.runner.resume import explain_new_run
from distopt.runs.stops import Stop

if TYPE_CHECKING:
    from distopt.runs.results import Run


class End(NamedTuple):
    """How one run of a sweep ended."""

    label: str
    status: str  # as in `run.json`, or `not started`
    reason: str | None = None
    folder: Path | None = None  # None: it has none
    before: bool = False  # finished by an earlier command
    is_by_machine: bool = False  # see `Stop.is_by_machine`

    @classmethod
    def of(cls, label: str, stop: Stop) -> "End":
        """Return the end of a run that has no folder."""
        return cls(label, stop.status, stop.reason, is_by_machine=stop.is_by_machine)


class SweepLog:
    """The lines of a sweep. If its caller `compares` the runs, no single one warns of its own health."""

    def __init__(self, console: Console, *, compares: bool) -> None:
        self.console = console
        self.said: set[str] = set()  # what need not be said again
        self._compares = compares

    def say(self, text: str, style: str | None = None) -> None:
        """Print a line."""
        self.console.print(text, style=style, markup=False, soft_wrap=True, highlight=False)

    def say_once(self, text: str) -> None:
        """Print a line unless it was printed before."""
        if text not in self.said:
            self.say(text)
            self.said.add(text)

    def report_end(self, end: End, run: Run | None) -> None:
        """Print why a run has failed, and what one in another process has not printed itself."""
        if run and not self.console.quiet:
            for line in run.info.get("data", ()):
                self.say_once(line)
            self._print_warnings(end.label, run)
        if end.before or end.status in (ANSWERED if self._compares else FINISHED):
            return
        if not (self.console.is_terminal and end.reason in self.said):
            self.say(f"{end.status}: {end.label}: {end.reason}", "red")
        self.said.add(str(end.reason))

    def _print_warnings(self, label: str, run: Run) -> None:
        from distopt.runs.health import Health  # imports pandas
        from distopt.runs.unconverged import kind_of, list_result_warnings

        of_result = list_result_warnings(run)  # these have other numbers in every run
        for warning in run.info["warnings"]:
            if self._compares and warning.startswith(tuple(Health)):
                continue
            key, subject = warning, ""
            if warning in of_result:
                key, subject = kind_of(warning), f"{label}, and perhaps others: "
            if key not in self.said:
                self.said.add(key)
                self.say(f"warning: {subject}{warning}", "yellow")

    def explain_repetition(self, job: Job, history: History) -> None:
        """Say why a finished run with a job's settings is not reused, if there is one."""
        if outdated := history.list_finished(job.fingerprint, job.folder):
            past = max(reversed(outdated), key=lambda past: past.code == job.code)
            difference = find_difference(past, job.plain, job.code)
            self.say(f"{job.label}: {past.folder.name} was computed {difference}, and is repeated")

    def explain_new_start(self, job: Job, history: History) -> None:
        """Say why a job does not resume a run with its settings that was cut off, if there is one."""
        stopped = history.list_resumable(job.fingerprint) or history.list_cut(job.plain["seed"])[-1:]
        if not job.folder and (cause := explain_new_run([past.folder for past in stopped], job.plain, job.code)):
            self.say(f"{job.label}: {cause}")
