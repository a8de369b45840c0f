"""What a run's summary says about a nearly round-robin commit order, and which setting causes it."""

from distopt.metrics.order import is_round_robin
from distopt.runs.results import Run
from distopt.settings import flat

SATURATED = 0.9  # utilisation from which a queue holds most workers
WAITING = 0.5  # share of the workers' time from which messages, not steps, set the pace


def round_robin(run: Run) -> str | None:
    """Return a note if an asynchronous run's commits came nearly in round robin; else None."""
    if not is_round_robin(run.summary.get("order_cv")):
        return None
    cause = _simulated(run) if run.config["launcher"]["name"] == "sim" else _real(run)
    return f"the workers' order was nearly round robin, the worst case for asynchronous methods: {cause}"


def _simulated(run: Run) -> str:
    settings, numbers = flat(run.config), run.summary

    def shown(*keys: str) -> str:
        return " ".join(f"{key}={settings[key]}" for key in keys)

    longer = "raise optimizer.window"
    if (numbers["server_busy"] or 0) >= SATURATED:
        return f"the server is saturated; lower {shown('cluster.server.seconds')} or {longer}"
    if (numbers["worker_wait"] or 0) >= WAITING:
        rate, latency = "cluster.network.up.bytes_per_s", "cluster.network.up.latency_s"
        transfer_s = numbers["bytes_up"] / numbers["commits"] / (settings[rate] or float("inf"))
        limit = shown(rate if transfer_s > settings[latency] else latency)
        return f"messages of constant duration set the pace ({limit}); {longer}"
    varied = (
        "cluster.step.cv" if settings["cluster.step.law"] in ("gamma", "lognormal", "pareto") else "cluster.step.law"
    )
    return f"windows take nearly equal times ({shown(varied, 'cluster.step.spread')}); also try cluster=heterogeneous"


def _real(run: Run) -> str:
    if (run.summary["server_busy"] or 0) >= SATURATED:
        return "the server is saturated; raise optimizer.window"
    if 0 < len(run.info.get("actors") or ()) < run.config["workers"]:
        return "workers that share a process take turns; launcher.workers_per_actor=1 gives each its own"
    return "the workers were equally fast; launcher=sim cluster=heterogeneous shows unequal ones"
