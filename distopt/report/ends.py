"""How runs ended, in words and numbers: the summary of a run, and the failures of a sweep."""

from collections import Counter
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

from distopt.errors import listed
from distopt.records import SHOWN, Metric
from distopt.report.longer import longer_command
from distopt.report.order import round_robin
from distopt.runs import checkpoints
from distopt.runs.health import has_failed
from distopt.runs.results import Run
from distopt.runs.unconverged import CHECKS, describe_health
from distopt.system.terminal import wrapped

if TYPE_CHECKING:
    from distopt.runner.sweep import End

SAMPLE_LINES = 4  # of a language model's text in a summary


def summary(run: Run, arguments: Sequence[str] | None = None, width: int | None = None) -> str:
    """Return how a run ended, its result, time and staleness, and any problems; if it never trained, only the end.

    Given the arguments of its command, an undertrained run also gets a command that trains for longer. Lines
    are wrapped at a terminal's `width`.
    """
    end = f"{run.status} ({run.info['reason']})" if run.info["reason"] else run.status
    if not run.summary["commits"]:
        return end
    rows = [*_list_results(run), ("time", _describe_time(run))]
    if run.summary["staleness_max"]:
        rows.append(("staleness", _describe_staleness(run)))
    rows += [("problem", problem) for problem in _list_problems(run)]
    lines = [f"  {name:<11} {words}" for name, words in rows]
    if width:
        lines = [part for line in lines for part in wrapped(line, width, " " * 14)]
    shown = run.folder / SHOWN
    sample = _printable(shown.read_bytes().decode(errors="replace")) if shown.is_file() else []
    sample = [line for line in sample if line.strip()][:SAMPLE_LINES]
    written = ["", f"  a sample of what it writes ({SHOWN}):", *(f"    {line}" for line in sample)] if sample else []
    command = None if arguments is None else longer_command(run, arguments, checkpoints.exists(run.folder))
    longer = ["to train for longer:", f"  {command}"] if command else []
    return "\n".join([end, *lines, *written, *longer])


def list_failures(ends: Sequence["End"]) -> list[str]:
    """Return a line for each reason why runs of a sweep failed, with those runs. A divergence is a result."""
    by_reason: dict[str, list[End]] = {}
    for end in ends:
        if end.status == "failed":
            by_reason.setdefault((end.reason or "").partition("\n")[0], []).append(end)
    lines = []
    for reason, failed in by_reason.items():
        folder = failed[0].folder
        line = f"failed: {listed([end.label for end in failed], 2)}: {reason}"
        lines.append(f"{line}; see {folder.name}" if folder else line)
    return lines


def count_statuses(ends: Sequence["End"]) -> str:
    """Return how many of a sweep's runs ended in each way."""
    counts = Counter("finished before" if end.before else end.status for end in ends)
    statuses = ", ".join(f"{count} {status}" for status, count in counts.items())
    return f"{len(ends)} runs: {statuses}"


def _list_results(run: Run) -> Iterator[tuple[str, str]]:
    """Yield each split with its final metrics."""
    subject = "" if run.evaluated == "center" else f" (of the {run.evaluated})"
    for split in ("validation", "train"):
        if f"{split}_loss_final" in run.summary:
            finals = [_final(metric, run.summary.get(f"{split}_{metric.name}_final")) for metric in run.metrics]
            yield split, ", ".join(reversed(finals)) + subject


def _describe_time(run: Run) -> str:
    numbers = run.summary
    place = "simulated" if run.info["clock"] == "virtual" else f"of training{_name_devices(run)}"
    words = f"{numbers['time_s']:.2f} s {place}"
    if numbers["samples"]:
        words += f", for {numbers['samples']:,} samples"
    if paused_s := numbers.get("checkpoint_s"):
        words += f"; checkpoints took {paused_s:.2f} s of it"
    return words


def _name_devices(run: Run) -> str:
    """Return words such as ` on cpu` for the workers' kinds of device, if they are known."""
    devices = [actor.get("device") for actor in run.info.get("actors") or [run.info]]
    kinds = dict.fromkeys(filter(None, devices))
    return f" on {listed(kinds)}" if kinds else ""


def _describe_staleness(run: Run) -> str:
    mean, most = run.summary["staleness_mean"], run.summary["staleness_max"]
    return f"a worker's result was {mean:.1f} updates old when it was applied, and {most:.0f} at most"


def _list_problems(run: Run) -> list[str]:
    """Return what went wrong. The commit order counts only as a possible cause of a failure."""
    numbers = run.summary
    problems = [_describe_lost_workers(run)]
    if refused := numbers.get("refused"):
        problems.append(f"{refused:,} of the workers' {numbers['commits']:,} results were refused")
    if skipped := numbers.get("skipped_updates"):
        problems.append(f"{skipped:,} updates were skipped, since too few workers took part for the fold")
    problems += [check.describe(run) for check in CHECKS.values()]
    problems.append(describe_health(run))
    if has_failed(run):
        problems.append(round_robin(run))
    return [problem for problem in problems if problem]


def _printable(text: str) -> list[str]:
    """Return the lines of a text, without characters that would steer a terminal."""
    return ["".join(c if c.isprintable() else "\N{REPLACEMENT CHARACTER}" for c in line) for line in text.split("\n")]


def _final(metric: Metric, value: float | None) -> str:
    """Return a metric's name, value and unit."""
    return " ".join(filter(None, [metric.name, "-" if value is None else format(value, metric.format), metric.unit]))


def _describe_lost_workers(run: Run) -> str | None:
    lost = run.events[run.events["kind"] == "lost"]
    each = [
        f"worker {worker} at update {update:,}" for worker, update in zip(lost["worker"], lost["update"], strict=True)
    ]
    return f"lost {listed(each, 4)}" if each else None
