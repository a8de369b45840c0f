"""A study's results with given times."""

from types import SimpleNamespace

from distopt.schema.overrides import NO_OVERRIDES
from distopt.search.study.carry_out import Result
from distopt.search.study.summary import summarize_result
from distopt.search.tuning.conditions import Conditions
from distopt.search.tuning.settings import Settings
from distopt.search.tuning.workload import Workload
from tests.search.tuning.made_up import TIME, searches

FAST, WAN = Conditions(8, 0.0, 1.1), Conditions(8, 10.0, 2.0)


def result(name, where, times, unfit=None):
    """`times` has a time per search of each optimizer."""
    cluster = "fast" if where == FAST else "wan"
    described = {"min_rounds": 10, "guessed": "", "describe_inner_spaces": dict}
    described["config"] = lambda: SimpleNamespace(optimizer=SimpleNamespace(name="adag"))
    contenders = [SimpleNamespace(label=label, **described) for label in times]
    settings = Settings(searches=len(next(iter(times.values()))))
    workload = Workload(name, NO_OVERRIDES, contenders, settings, TIME, unfit or {})
    workload = workload._replace(cluster=cluster, cluster_id=cluster, conditions=where)
    tuned = [each for label, own in times.items() for each in searches(label, *own)]
    return summarize_result(Result(workload, TIME, tuned))
