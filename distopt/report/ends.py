"""How runs ended, in words and numbers: the summary of a run, and the failures of a sweep."""

from collections import Counter
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any

from distopt.errors import listed
from distopt.records import SHOWN, Metric
from distopt.report.longer import longer_command
from distopt.report.order import round_robin
from distopt.runs import checkpoints
from distopt.runs.results import Run
from distopt.runs.unconverged import CHECKS, describe_health
from distopt.system.terminal import wrapped

if TYPE_CHECKING:
    from distopt.runner.sweep import End


def summary(run: Run, arguments: Sequence[str] | None = None, width: int | None = None) -> str:
    """Return how a run ended and its most important numbers, one per line; of one that never trained, only the end.

    Given the arguments of its command, an undertrained run also gets a command that trains for longer. Lines
    are wrapped at a terminal's `width`.
    """
    info, numbers = run.info, run.summary
    end = f"{run.status} ({info['reason']})" if info["reason"] else run.status
    if not numbers["commits"]:
        return end
    clock = "simulated" if info["clock"] == "virtual" else info["clock"]
    paused_s = numbers.get("checkpoint_s")
    skipped = numbers.get("skipped_updates")
    rows: dict[str, str | None] = {
        "updates": f"{numbers['updates']:,} from {numbers['commits']:,} commits{_refused(numbers)}, "
        f"{numbers['samples']:,} samples",
        "time": f"{numbers['time_s']:.2f} s {clock} (not counted: start-up {info['startup_s']:.1f} s, compilation "
        f"{info['compile_s']:.1f} s, evaluation {info['evaluate_s']:.1f} s)",
        "skipped": f"{skipped:,} updates, whose commits were too few for the fold" if skipped else None,
        "checkpoints": f"paused training for {paused_s:.2f} s of that time" if paused_s else None,
        "staleness": f"mean {_number(numbers['staleness_mean'])}, max {_number(numbers['staleness_max'])}",
        "order": round_robin(run),
        "lost": _lost(run),
        "shares": f"{_server(run)}workers waiting {_percent(numbers['worker_wait'])}",
        "useful": _describe_useful(run),
        **{label: check.describe(run) for label, check in CHECKS.items()},
    }
    apart = numbers.get("consensus_distance_final")
    rows["consensus"] = None if apart is None else f"workers are {apart:.3g} from their mean"
    for split in ("validation", "train"):
        if f"{split}_loss_final" in numbers:
            finals = [_final(metric, numbers.get(f"{split}_{metric.name}_final")) for metric in reversed(run.metrics)]
            rows[split] = f"{', '.join(finals)} (of the {run.evaluated})"
    rows["health"] = describe_health(run)
    rows["devices"] = _devices(run)
    rows["parameters"] = f"{info['parameters']:,}" if info.get("parameters") else None
    if flops := info.get("step_flops"):
        share = run.product_share
        words = _percent(share) if share and share >= 0.01 else "less than 1 %"
        rate = f", {words} of the device's rate in matrix products" if share else ""
        rows["local step"] = f"{_operations(flops)}{rate}"
    rows["plots"] = str(run.folder / "plots")
    lines = [f"  {name:<11} {words}" for name, words in rows.items() if words is not None]
    if width:
        lines = [part for line in lines for part in wrapped(line, width, " " * 14)]
    shown = run.folder / SHOWN
    sample = _printable(shown.read_bytes().decode(errors="replace")) if shown.is_file() else []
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


def _devices(run: Run) -> str | None:
    """Return what a run computed on: the actors by their kind of device, or this process's device."""
    actors = run.info.get("actors") or []
    kinds = Counter(str(actor.get("device")) for actor in actors)
    each = [f"{count} actor{'s' * (count > 1)} on {kind}" for kind, count in kinds.items()]
    return ", ".join(each) or run.info.get("device")


def _printable(text: str) -> list[str]:
    """Return the lines of a text, without characters that would steer a terminal."""
    return ["".join(c if c.isprintable() else "\N{REPLACEMENT CHARACTER}" for c in line) for line in text.split("\n")]


def _final(metric: Metric, value: float | None) -> str:
    """Return a metric's name, value and unit."""
    return " ".join(filter(None, [metric.name, "-" if value is None else format(value, metric.format), metric.unit]))


def _number(value: float | None, digits: int = 1) -> str:
    return "-" if value is None else f"{value:.{digits}f}"


def _lost(run: Run) -> str | None:
    """Return which workers were lost, and when; None: none was."""
    lost = run.events[run.events["kind"] == "lost"]
    each = [
        f"worker {worker} at update {update:,}" for worker, update in zip(lost["worker"], lost["update"], strict=True)
    ]
    return listed(each, 4) if each else None


def _describe_useful(run: Run) -> str | None:
    share = run.summary.get("useful_share")
    return None if share is None else f"{_percent(share)} of the workers' time went into windows that were applied"


def _server(run: Run) -> str:
    """Return how much of the time the server was busy, where there is one."""
    return f"server busy {_percent(run.summary['server_busy'])}, " if run.served else ""


def _refused(numbers: Mapping[str, Any]) -> str:
    return f" ({numbers['refused']:,} of them refused)" if numbers.get("refused") else ""


def _operations(flops: int) -> str:
    """Return a number of operations with its unit."""
    for unit, power in (("TFLOP", 12), ("GFLOP", 9), ("MFLOP", 6)):
        if flops >= 10**power:
            return f"{flops / 10**power:.3g} {unit}"
    return f"{flops:,} FLOP"


def _percent(share: float | None) -> str:
    return "-" if share is None else f"{100 * share:.0f} %"
