"""The warnings for a run that waits for absent workers, never meets its trace, or ignores or clips some commits."""

import math

import numpy as np
import pandas as pd
from numpy.typing import NDArray

from distopt.errors import listed
from distopt.runs.results import Run

LONG_WAIT = 0.1  # share of a run's time
LONG_ABSENCE = 0.1  # share of a run's commits that are made during one absence
ROUNDING = 1e-9  # relative error of a time that is a sum of durations
RARELY = 0.1  # share of a worker's commits that are accepted
FEWEST = 5  # commits of a worker from which that share is judged


def describe_stall(run: Run) -> str | None:
    """Return a warning if a simulation ended with steps left, because absent workers never return."""
    if not (stall := run.info.get("stall")):
        return None
    return f"the run ended early: {stall}"


def describe_unmet_trace(run: Run) -> str | None:
    """Return a warning if no absence of a trace begins or ends within the run."""
    if not run.summary.get("commits"):
        return None
    if span := run.info.get("trace_s"):
        unit = "s"
        length = run.summary["time_s"]
        remedy = "subtract the time at which the trace begins, and set cluster.step.seconds to the time of a real step"
    elif span := run.info.get("trace_rounds"):
        unit = "rounds"
        workers = run.commits["worker"].nunique()  # who are the same until the first event
        length = math.ceil(len(run.commits) / workers)
        remedy = "count the rounds from 0, or raise the budget"
    else:
        return None
    if span[0] < length or (run.info.get("stall") and (run.events["time_s"] > 0).any()):
        return None
    return (
        f"the run never meets cluster.failures.trace: it spans 0 to {length:,.6g} {unit}, and workers leave or return "
        f"from {span[0]:,.13g} to {span[-1]:,.13g} {unit}; {remedy}"
    )


def describe_departures(run: Run) -> str | None:
    """Return a warning if workers were away for long, and the method does not forget them."""
    effect = run.info.get("after_loss")
    has_warned = run.config["launcher"].get("on_worker_loss") == "continue"
    if not (effect and run.can_fail and run.summary.get("commits")) or has_warned:
        return None
    losses = run.events.loc[run.events["kind"] == "lost", ["worker", "sequence", "time_s"]]
    commit_times = run.commits.set_index(["worker", "sequence"])["time_s"]
    next_commits = pd.MultiIndex.from_arrays([losses["worker"], losses["sequence"] + 1])
    back_s = commit_times.reindex(next_commits).fillna(run.summary["time_s"]).to_numpy()
    update_times = run.commits["time_s"].to_numpy()
    missed_share = (update_times.searchsorted(back_s) - update_times.searchsorted(losses["time_s"])) / len(update_times)
    departed = losses[missed_share >= LONG_ABSENCE]
    if departed.empty:
        return None
    workers = listed(map(str, departed["worker"].unique()), 8)
    return (
        f"the method does not forget a worker that leaves: worker {workers} left at {departed['time_s'].min():.4g} s, "
        f"for up to {100 * missed_share.max():.0f} % of the run's commits; {effect}"
    )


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


def describe_clipping(run: Run) -> str | None:
    """Return a warning if the limit that the optimizer declares has clipped commits, with one that would not."""
    clipping = run.info.get("clipping")
    if not clipping or clipping["column"] not in run.commits:
        return None
    values = run.commits[clipping["column"]]
    is_clipped = values > np.float32(clipping["limit"])
    if not is_clipped.any():
        return None
    key = f"optimizer.{clipping['setting']}"
    return (
        f"{key}={clipping['limit']:g} clipped {is_clipped.sum():,} of {len(values):,} commits: {clipping['effect']}; "
        f"{key}={np.ceil(values.max()):.0f} would suffice, and may need a lower learning rate"
    )
