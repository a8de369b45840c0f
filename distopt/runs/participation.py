"""The warnings for a run that waits for absent workers, or ignores some workers' commits."""

import numpy as np
import pandas as pd
from numpy.typing import NDArray

from distopt.errors import listed
from distopt.runs.results import Run

LONG_WAIT = 0.1  # share of a run's time
ROUNDING = 1e-9  # relative error of a time that is a sum of durations
RARELY = 0.1  # share of a worker's commits that are accepted
FEWEST = 5  # commits of a worker from which that share is judged


def describe_stall(run: Run) -> str | None:
    """Return a warning if a simulation ended with steps left, because absent workers never return."""
    if not (stall := run.info.get("stall")):
        return None
    return f"the run ended early: {stall}"


def describe_waiting(run: Run) -> str | None:
    """Return a warning if a simulation has spent much of its time waiting for workers that could have been left out."""
    if not run.can_fail or run.info.get("mode") in ("gossip", "regions") or not run.summary.get("commits"):
        return None
    if run.config["launcher"].get("on_worker_loss") or (run.events["kind"] == "suspended").any():
        return None
    if (share := _measure_waiting(run) / run.summary["time_s"]) < LONG_WAIT:
        return None
    remedy = "launcher.on_worker_loss=continue goes on without them"
    return f"updates waited for failed workers: {100 * share:.0f} % of the time; {remedy}"


def _measure_waiting(run: Run) -> float:
    """Return the seconds for which barriers, quorums and staleness bounds waited for windows that were repeated."""
    commits, losses = run.commits, run.events[run.events["kind"] == "lost"]
    ended_s = (commits["exchange_s"] + commits["compute_s"]).groupby(commits["worker"]).cumsum()
    repeated = {*zip(losses["worker"], losses["sequence"] + 1, strict=True)}
    has_failed = np.array([window in repeated for window in zip(commits["worker"], commits["sequence"], strict=True)])
    last_s, last_healthy_s = (each.groupby(commits["update"]).max() for each in (ended_s, ended_s.mask(has_failed)))
    return float((last_s - last_healthy_s).sum()) + _measure_holding(commits, ended_s, has_failed)


def _measure_holding(commits: pd.DataFrame, ended_s: pd.Series, has_failed: NDArray[np.bool_]) -> float:
    """Return the mean seconds for which a healthy worker was held after its own update, until a failed one's."""
    applied_s, previous_s = commits["time_s"].to_numpy(), commits.groupby("worker")["time_s"].shift()
    began_s = ended_s - commits["compute_s"]
    reply_s = (began_s - previous_s).groupby(commits["worker"]).transform("min")
    releasing = applied_s.searchsorted((began_s - reply_s).to_numpy() * (1 + ROUNDING), "right") - 1
    held_s = applied_s[releasing] - previous_s
    return float(held_s[has_failed[releasing] & ~has_failed].sum() / commits["worker"].nunique())


def describe_ignored_workers(run: Run) -> str | None:
    """Return a warning if the server drops almost all commits of some workers."""
    if not run.summary.get("dropped_share") or "accepted" not in run.commits:
        return None
    if run.info.get("clients", 0) > run.info.get("workers", 0):  # a worker then has no data of its own
        return None
    counts = run.commits.groupby("worker")["accepted"].agg(["sum", "size"])
    ignored = counts[(counts["size"] >= FEWEST) & (counts["sum"] <= RARELY * counts["size"])]
    if ignored.empty:
        return None
    workers = f"worker{'s' * (len(ignored) > 1)} {listed(map(str, ignored.index), 8)}"
    has_quorum = run.config.get("quorum", {}).get("size")
    remedy = "raise quorum.size or quorum.grace" if has_quorum else "choose an optimizer that drops none if they matter"
    return (
        f"commits come too late: only {ignored['sum'].sum():,} of the {ignored['size'].sum():,} of {workers} were "
        f"accepted, so their data are hardly learnt; {remedy}"
    )
