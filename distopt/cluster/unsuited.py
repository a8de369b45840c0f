"""What of a workload does not suit a cluster."""

from distopt.cluster.draws import Draws, Workload, find_turnover
from distopt.cluster.settings import Cluster
from distopt.errors import listed


def check(cluster: Cluster, load: Workload) -> list[str]:
    """Return the problems that keep this workload from running on this cluster; empty if there are none."""
    problems = [
        f"{key}={value} must be a whole number of at least {least}"
        for key, value, least in (
            ("workers", load.workers, 1),
            ("window", load.window, 1),
            ("quorum", load.synchrony.quorum, 1),
            ("bytes_up", load.bytes_up, 0),
            ("bytes_down", load.bytes_down, 0),
            ("bytes_center", load.bytes_center or 0, 0),
            ("fetch", load.synchrony.fetch, 1),
            ("seed", load.seed, 0),
        )
        if value < least
    ]
    if load.steps.shape != (load.workers,) or load.steps.min(initial=0) < 0:
        problems.append(f"steps of shape {load.steps.shape} must hold at least 0 for each of {load.workers} workers")
    strange = [k for k in cluster.straggler_workers if k >= load.clients]
    if strange:
        problems.append(f"cluster.stragglers.workers={strange}: there are only the workers 0 to {load.clients - 1}")
    problems += [
        f"cluster.network.workers.{key}={[*own]}: there are only {load.clients} workers; shorten the list"
        for key, own in cluster.links._asdict().items()
        if len(own) > load.clients
    ]
    problems += cluster.absences.check_workers(load.clients) if cluster.absences else []
    if problems:
        return problems
    if load.parameters is not None and cluster.servers > load.parameters:
        problems.append(
            f"cluster.server.count={cluster.servers}: the model has {load.parameters:,} parameters, and each server "
            "needs one; take fewer servers"
        )
    by_chance = cluster.straggler_factor if cluster.straggler_chance else 1.0
    window_s = max(by_chance, *Draws(cluster, load).slowness) * cluster.step.seconds * load.window
    if window_s > 5 * cluster.failure_s:
        problems.append(
            f"cluster.failures.mean_time_s={cluster.failure_s}: hardly any window of {window_s:.3g} s would be "
            "completed; make optimizer.window smaller or failures rarer"
        )
    problems += _check_regions(cluster, load) if load.regions else _check_collective(cluster, load)
    return problems + _check_colocated(cluster, load) + _check_trace(cluster, load) + _check_suspension(cluster, load)


def _check_suspension(cluster: Cluster, load: Workload) -> list[str]:
    """Return why updates cannot go on without absent workers, if they are to."""
    absences, continues = cluster.absences, cluster.continues and cluster.can_fail
    if not find_turnover(cluster, load).suspends_workers or not cluster.can_fail:
        return []
    asked = "launcher.on_worker_loss=continue" if continues else f"cluster.failures.trace={absences and absences.path}"
    remedy = "set launcher.on_worker_loss=null" if continues else "give the absences in seconds"
    if load.peering or load.regions or any(load.periodic):
        return [f"{asked}: this optimizer needs every worker in every round; {remedy}"]
    if load.has_client_state and (
        continues or (absences and load.clients - absences.count_most_absent() < load.workers)
    ):
        why = f"rounds may have fewer than {load.workers} clients, and these have a state, which needs full rounds"
        return [f"{asked}: {why}; {remedy if continues else 'lower clients.share'}, or choose fedavg, which has none"]
    return []


def _check_colocated(cluster: Cluster, load: Workload) -> list[str]:
    """Return why the workers cannot hold the shards of the server, if they are to."""
    if not cluster.colocated:
        return []
    if load.regions:
        why = "the optimizer has regional servers and a global one"
    elif load.clients > load.workers:
        why = "sampled clients come and go, and cannot hold the server's shards"
    elif cluster.servers > 1:
        why = f"each worker holds one shard, but {cluster.servers} servers are asked for"
    else:
        return []
    return [f"cluster.server.colocated=true: {why}; set cluster.server.colocated=false"]


def _spell_modes(cluster: Cluster, load: Workload) -> dict[str, tuple[str, str]]:
    """Return by exchange mode the overrides that chose it and that leave it, as the user spelled them."""
    words = {}
    if cluster.collective:
        key = "cluster.network.collective"
        words["allreduce"] = f"{key}={cluster.collective.pattern}", f"{key}=server"
    if cluster.servers > 1:
        words["shards"] = f"cluster.server.count={cluster.servers}", "cluster.server.count=1"
    return {mode: load.spellings.get(mode, own) for mode, own in words.items()}


def _check_regions(cluster: Cluster, load: Workload) -> list[str]:
    """Return why the cluster has no place for the servers of regions, if it has none."""
    why = "the optimizer has regional servers and a global one"
    problems = [f"{chosen}: {why}; set {leave}" for chosen, leave in _spell_modes(cluster, load).values()]
    if any(cluster.links):
        problems.append(f"cluster.network.workers: {why}; set its lists to null, and cluster.network.local instead")
    return problems


def _check_collective(cluster: Cluster, load: Workload) -> list[str]:
    """Return why workers cannot add up the commits of this workload among themselves, if they are to."""
    if cluster.collective is None:
        return []
    synchrony, (chosen, leave) = load.synchrony, _spell_modes(cluster, load)["allreduce"]
    if not synchrony.barrier(load.workers):
        numbers = {"quorum": min(synchrony.quorum, load.workers), "groups": synchrony.groups, "fetch": synchrony.fetch}
        told = " ".join(f"{key}={value}" for key, value in numbers.items() if value not in (None, 1) or key == "quorum")
        why = f"all-reduce needs a barrier over all {load.workers} workers, not {told}"
        return [f"{chosen}: {why}; choose a synchronous optimizer, or {leave}"]
    return [f"{chosen}: {load.apart}, or {leave}"] if load.apart else []


def _check_trace(cluster: Cluster, load: Workload) -> list[str]:
    if cluster.trace is None:
        return []
    unknown = [k for k in cluster.trace if not 0 <= k < load.workers]
    surplus = f"cluster.step.trace names the workers {unknown} of {load.workers}; remove their rows"
    problems = [surplus] if unknown else []
    missing = [str(k) for k, steps in enumerate(load.steps.tolist()) if steps and k not in cluster.trace]
    if missing:
        problems.append(
            f"cluster.step.trace has no steps of worker {listed(missing, 8)}; record some, or lower workers"
        )
    return problems
