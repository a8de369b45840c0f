"""The numbers that sum up a run, as `summary.json` has them."""

import math
from collections.abc import Mapping
from typing import Any

import numpy as np

from distopt.metrics import convergence, diagnostics, efficiency, order, staleness, traffic
from distopt.metrics.tables import Table, flagged
from distopt.migrations.directions import mark_guesses
from distopt.records import ACCURACY, CONSENSUS, LOSS, WIDE, Metric
from distopt.settings import flat
from distopt.tasks.metric_names import describe_metric


def metrics(info: Mapping[str, Any]) -> tuple[Metric, ...]:
    """Return the metrics that `run.json` names; runs older than that have accuracy and loss."""
    told = info.get("metrics")
    if told is None:
        return (ACCURACY, LOSS)
    told = mark_guesses(told, info, lambda name: describe_metric(name).is_directed)
    return tuple(Metric(**{key: each[key] for key in Metric._fields if key in each}) for each in told)


def twice(info: Mapping[str, Any], config: Mapping[str, Any]) -> bool:
    """Tell whether each message is in the commits of two workers: in what one sent, and in what another received.

    So it is where workers exchange with neighbours in rounds, or add up their commits among themselves.
    """
    if info.get("peering"):
        return not info["peering"]["meetings"]
    if "mode" in info and info.get("launcher") != "replay":
        return bool(info["mode"] == "allreduce")
    key = "cluster.network.collective" if info.get("clock") == "virtual" else "launcher.exchange"
    return bool(flat(config).get(key) not in (None, "server"))


def summarize(
    commits: Table, evals: Table, info: Mapping[str, Any], config: Mapping[str, Any] | None = None
) -> dict[str, Any]:
    """Return the content of `summary.json`: plain numbers, None where there is no finite value.

    Counts: `updates`, `commits`, `refused` and `refused_share` (with `on_bad_commit`), `samples`, `epochs` (samples
    over training samples),
    `commits_per_worker_min` and `_max`, `window_mean` in local steps, `early_share` of windows that their worker's rule
    ended, where one may. Time: `time_s`, training time on the run's clock in seconds. Bytes: `bytes_up`, `bytes_down`;
    `bytes_per_s_mean`, `_peak` and `hidden_share`: see `metrics.traffic`. Rates and shares: see
    `metrics.efficiency.hardware` and `useful_share`. `staleness_mean`, `_std`, `_q95`, `_max` in
    updates; `distance_mean`, `_q95`, `_max` in units of the parameters; both of applied commits. `gap_mean`,
    `gap_relative_mean`, `dropped_share`, `duplicated_share`, and where they are recorded `progress_cosine_mean`,
    `equilibrium_median`, `equilibrium_share`, `conserved_drift_max`: see `metrics.diagnostics`. `SPLIT_METRIC_final`
    and `_best` for each split and metric evaluated. `consensus_distance_final` of workers without a server. `wide_up`,
    `wide_down`: bytes between the servers of regions and the one above, where there are any. `order_cv`: see
    `metrics.order.variation`. `checkpoint_s`: the part of `time_s` for which checkpoints paused real workers, if any.
    `skipped_updates`: that had too few commits for a robust fold, if any.
    """
    commits, evals = ({name: np.asarray(table[name]) for name in map(str, table)} for table in (commits, evals))
    time_s, train_samples = _train_time(commits, evals), info.get("train_samples")
    samples = int(commits["samples"].sum())
    workers, count = info.get("workers", 0), len(commits["update"])
    per_worker = np.bincount(commits["worker"].astype(np.int64), minlength=workers)
    per_worker = per_worker[:workers] if workers else per_worker[per_worker > 0]
    values: dict[str, Any] = {
        "updates": int(commits["update"].max()) if count else 0,
        "commits": count,
        **_refused(commits),
        "samples": samples,
        "epochs": samples / train_samples if train_samples else None,
        "time_s": time_s,
        "bytes_up": int(commits["bytes_up"].sum()),
        "bytes_down": int(commits["bytes_down"].sum()),
        "commits_per_worker_min": int(per_worker.min()) if len(per_worker) else 0,
        "commits_per_worker_max": int(per_worker.max()) if len(per_worker) else 0,
    }
    values |= {name: int(np.nansum(commits[name])) for name in WIDE if name in commits}
    values |= efficiency.hardware(commits, time_s, train_samples, served=not info.get("peering"))
    values["useful_share"] = efficiency.useful_share(commits, time_s, len(per_worker))
    both = twice(info, config or {})
    values |= {"bytes_per_s_mean": float(traffic.sent(commits, twice=both).sum()) / time_s if time_s else None}
    exchanges = traffic.exchanges(commits, twice=both)
    values |= {
        "bytes_per_s_peak": traffic.peak(commits, exchanges),
        "hidden_share": traffic.hidden_share(exchanges),
    }
    values |= _windows(commits) | _count_skipped(commits)
    applied = flagged(commits, "accepted", True)
    for column, names in (("staleness", ("mean", "std", "q95", "max")), ("distance", ("mean", "q95", "max"))):
        numbers = staleness.describe(commits[column][applied])
        values |= {f"{column}_{name}": numbers[name] for name in names}
    values["order_cv"] = order.variation(commits)
    values |= diagnostics.describe(commits, evals, info.get("parameters"))
    for split in sorted({*evals["split"]}):
        for metric in metrics(info):
            y = np.asarray(evals[metric.name][evals["split"] == split], float)
            values[f"{split}_{metric.name}_final"] = float(y[-1])
            values[f"{split}_{metric.name}_best"] = convergence.best(y, metric.better) if metric.is_directed else None
    if info.get("checkpoint_s"):
        values["checkpoint_s"] = info["checkpoint_s"]
    if CONSENSUS in evals and len(evals[CONSENSUS]):
        is_alone = np.isnan(evals[CONSENSUS]) & np.isfinite(evals["loss"])  # the others have finished
        values[f"{CONSENSUS}_final"] = float([math.nan, *evals[CONSENSUS][~is_alone]][-1])
    return {name: None if isinstance(v, float) and not math.isfinite(v) else v for name, v in values.items()}


def _count_skipped(commits: Table) -> dict[str, int]:
    """Return how many updates a robust fold has skipped for their few commits, if there are any."""
    if "fold_distance" not in commits:
        return {}
    is_skipped = np.isnan(commits["fold_distance"]) & staleness.is_applied(commits)
    is_skipped &= np.isfinite(commits["commit_norm"])  # else training has diverged
    return {"skipped_updates": len(np.unique(commits["update"][is_skipped]))} if is_skipped.any() else {}


def _refused(commits: Table) -> dict[str, float]:
    """Return how many commits were refused for their content, and their share, where some may be."""
    if "refused" not in commits:
        return {}
    return {"refused": int(np.nansum(commits["refused"])), "refused_share": _mean(commits["refused"])}


def _windows(commits: Table) -> dict[str, float]:
    """Return the mean local steps of a window, and the share of windows that a worker rule ended, if it may."""
    shares = {"early_share": _mean(commits["early"])} if "early" in commits else {}
    return {"window_mean": _mean(commits["steps"]), **shares}


def _mean(values: Any) -> float:
    known = values[~np.isnan(values)]
    return float(known.mean()) if known.size else math.nan


def _train_time(commits: Table, evals: Table) -> float:
    """Return the time of the last record: a launcher may learn of the end a moment later."""
    return max((float(table["time_s"][-1]) for table in (commits, evals) if len(table["time_s"])), default=0.0)
