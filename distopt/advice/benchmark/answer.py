"""The rows with which a benchmark answers a request."""

from collections.abc import Sequence

import pandas as pd

from distopt.advice.benchmark.request import Request
from distopt.advice.benchmark_analysis import speedups, verdict
from distopt.advice.benchmark_analysis.searches import Searched
from distopt.analysis.labels import index_labels
from distopt.analysis.names import tell_apart
from distopt.cluster.settings import Cluster
from distopt.config import compose, validate
from distopt.errors import ConfigError


def tabulate_answer(
    request: Request, baselines: Sequence[Searched], yours: Sequence[Searched] = (), *, provisional: bool = False
) -> pd.DataFrame:
    """Return the rows of `benchmark.json`; they are `provisional` if further workloads are to come.

    Under `targets`, each has its speed-ups at some easier targets, unless the user has given one.
    """
    baselines = _label_searches([searched for searched in baselines if searched.workload in request.workloads])
    yours = _label_searches(yours, taken=[searched.optimizer for searched in baselines])
    verdicts = verdict.tabulate_verdicts(yours, baselines, list_grids(request, baselines) if yours else [])
    tables = []
    for workload in request.workloads:
        rows = _compute_speedups(request, workload, baselines, yours).merge(verdicts, how="left", on=verdict.KEYS)
        searches = [searched for searched in baselines if searched.workload == workload]
        savings = {target: speedups.compute_step_saving(searches, target) for target in rows["target"].unique()}
        tables.append(rows.assign(workers=searches[0].problem.workers, step_saving=rows["target"].map(savings)))
    rows = pd.concat(tables, ignore_index=True).assign(provisional=provisional)
    benchmark = request.benchmark
    variants = {searched.optimizer: benchmark.find_variant(searched.method) for searched in baselines}
    rows = rows.assign(variant=rows["optimizer"].map(variants), benchmark=benchmark.title)
    titles = {searched.optimizer: searched.title for searched in yours if searched.title}
    if titles:
        rows = rows.assign(title=rows["optimizer"].map(titles))
    labels = index_labels(searched.optimizer for searched in (*baselines, *yours))
    return rows.assign(label=pd.Series([labels[key].to_json() for key in rows["optimizer"]], rows.index))


def list_grids(request: Request, baselines: Sequence[Searched]) -> list[verdict.Grid]:
    """Return the conditions of a verdict, for each target that was asked for, or else for the benchmark's."""
    defined = {searched.workload: searched.problem.target for searched in baselines}
    targets = [dict.fromkeys(defined, target) for target in request.targets] or [defined]
    equal_clusters = [name for name in request.benchmark.clusters if _has_equal_workers(request, name)]
    return [
        verdict.Grid(by_workload, request.clusters, request.benchmark.ratios, equal_clusters) for by_workload in targets
    ]


def _has_equal_workers(request: Request, cluster: str) -> bool:
    overrides = request.benchmark.clusters[cluster].select("cluster").merge({"launcher": "sim"})
    try:
        return Cluster.from_settings(
            validate(compose(overrides.to_args(), request.folder))["cluster"]
        ).has_equal_workers
    except ConfigError:  # no method can run on it
        return False


def _compute_speedups(
    request: Request, workload: str, baselines: Sequence[Searched], yours: Sequence[Searched]
) -> pd.DataFrame:
    searches = [searched for searched in (*baselines, *yours) if searched.workload == workload]
    problem = searches[0].problem

    def tabulate(target: float) -> pd.DataFrame:
        rows = speedups.tabulate_speedups(searches, request.clusters, request.benchmark.ratios, target)
        is_baseline = ~rows["optimizer"].isin([searched.optimizer for searched in yours])
        return rows.assign(baseline=is_baseline, goal=problem.describe_goal(target))

    rows = pd.concat([*map(tabulate, request.targets or [problem.target])], ignore_index=True)
    easier = [] if request.targets else speedups.list_easier_targets(searches)
    columns = ["target", "speedup", "speedup_low", "speedup_high"]
    tables = [tabulate(target)[columns].to_dict("records") for target in easier]
    return rows.assign(targets=pd.Series([[table[i] for table in tables] for i in rows.index]))


def _label_searches(searches: Sequence[Searched], taken: Sequence[str] = ()) -> list[Searched]:
    """Return searches whose labels are equal only for one method, and are none of the baselines' `taken` ones."""
    labels = tell_apart([(searched.optimizer, searched.method["optimizer"]) for searched in searches])
    labels = [label.add_remark(" (yours)") if label in taken else label for label in labels]
    return [searched._replace(optimizer=label) for searched, label in zip(searches, labels, strict=True)]
