"""The tiers of optimizers on each cluster, over all workloads that ran on it."""

from collections.abc import Sequence
from typing import Any

import numpy as np
import pandas as pd

from distopt.metrics.tiers import tiers
from distopt.study.carry_out import Result
from distopt.tuning import outcome as tuning
from distopt.tuning.tuned import by_label

COLUMNS = ["cluster", "optimizer", "tier", "slowdown", "slowdown_low", "slowdown_high", "reached_share", "findings"]


def by_cluster(results: Sequence[Result]) -> dict[str, list[Result]]:
    """Return the results by cluster and worker count: the cheapest communication first, then the most equal workers."""
    grouped: dict[str, list[Result]] = {}
    for result in results:
        grouped.setdefault(result.workload.cluster_id, []).append(result)
    named: dict[str, list[Result]] = {}
    for own in sorted(grouped.values(), key=_order):
        name = own[0].workload.cluster
        named[f"{name} ({own[0].workload.name})" if name in named else name] = own
    return named


def _order(own: Sequence[Result]) -> tuple[float, ...]:
    workers, communication, inequality = np.median([each.workload.conditions for each in own], axis=0)
    return workers, round(np.log2(1 + communication)), inequality


def cluster_tiers(results: Sequence[Result]) -> tuple[pd.DataFrame, dict[str, str]]:
    """Return a row per cluster and optimizer, and the verdict on each cluster.

    `slowdown` is the time to the target over that of the cluster's best optimizer, as the geometric mean over its
    workloads and searches, with a bootstrap interval over searches. `reached_share` is of those searches. An optimizer
    that did not run on all of a cluster's workloads is left out there, and so is a workload that nobody solved.
    """
    rows: list[dict[str, Any]] = []
    verdicts = {}
    for cluster, own in by_cluster(results).items():
        solved = [each for each in own if any(np.isfinite(each.goal.value(tuned.final)) for tuned in each.tuned)]
        found = _rows(solved)
        rows += [{"cluster": cluster} | row for row in found]
        first = [row["optimizer"] for row in found if row["tier"] == 1]
        slower = {row["optimizer"]: row["slowdown"] if row["reached_share"] == 1 else np.inf for row in found}
        findings = [finding for each in solved for finding in each.findings]
        _, verdicts[cluster] = tuning.verdict(
            first, slower, findings, min(each.workload.settings.searches for each in own)
        )
    return pd.DataFrame(rows, columns=COLUMNS), verdicts


def _rows(results: Sequence[Result]) -> list[dict[str, Any]]:
    grouped = [by_label(each.tuned) for each in results]
    labels = [label for label in (grouped[0] if grouped else ()) if all(label in each for each in grouped)]
    pairs = [*zip((each.goal for each in results), grouped, strict=True)]
    times = {
        label: [np.array([goal.value(each.final) for each in own[label]]) for goal, own in pairs] for label in labels
    }
    costs = {label: [*map(tuning.log_times, times[label], (each.goal for each in results))] for label in labels}
    findings = [finding for each in results for finding in each.findings]
    return [
        {"optimizer": label, "tier": place.tier}
        | {key: float(np.exp(value)) for key, value in place.behind.columns("slowdown").items()}
        | {"reached_share": float(np.isfinite(np.concatenate(times[label])).mean())}
        | {"findings": ", ".join(dict.fromkeys(each.kind for each in findings if each.optimizer == label))}
        for label, place in tiers(costs).items()
    ]
