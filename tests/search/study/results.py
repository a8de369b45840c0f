"""The workloads of a study, with given times."""

from pathlib import Path

from distopt.analysis.tuning.audit import audit_trials
from distopt.analysis.tuning.record import Membership, Record
from tests.search.tuning.made_up import TIME, searches

FAST, WAN = "ethernet_10g", "wan"


def result(name, cluster, times, sources=(), folder=Path("study"), goal=TIME):
    """`times` has a time per search of each optimizer."""
    tuned = [each for label, own in times.items() for each in searches(label, *own)]
    workload = {"launcher.name": "sim", "cluster.name": cluster, "workers": "8", "model.name": name}
    findings = audit_trials(tuned, goal, dict.fromkeys(times, 10))
    return Record(folder / name, workload, goal, tuned, findings, study=Membership(name, "who?", "", sources, {}))
