"""Clusters on which engines are compared, and the columns that must agree."""

HETEROGENEOUS = ["cluster.step.law=exponential", "cluster.step.spread=0.5"]
FAILING = ["cluster.failures.mean_time_s=0.3", "cluster.failures.downtime_s=0.1", "local.on_pull=reset"]
SAME = [
    "update",
    "worker",
    "staleness",
    "time_s",
    "steps",
    "samples",
    "sequence",
    "compute_s",
    "exchange_s",
    "server_s",
    "accepted",
    "bytes_up",
    "bytes_down",
]
CLOSE = ["loss", "accuracy", "commit_norm", "distance"]
