"""Updates that wait for some of the workers, for any optimizer whose updates wait for all.

An update is made of the first K commits of n workers, or a grace time later of all that are there by then. Who comes
later takes part in the next one.

Source: descriptions by others of Decoupled DiLoCo (arXiv:2604.21428), which has a quorum and a grace time.
"""

from distopt.rules import BARRIER, DistributedOptimizer, Synchrony
from distopt.settings import require_number, require_whole

KINDS = ("delta", "gradient", "parameters")  # of messages after which every worker can go on from the center


def partial(optimizer: DistributedOptimizer, workers: int, *, size: int | None, grace: float) -> DistributedOptimizer:
    """Return the optimizer whose updates wait for some of the workers; without a size the optimizer itself.

    Args:
        optimizer: one whose updates wait for all workers.
        workers: n.
        size: 1 ≤ K ≤ n; None: all.
        grace: seconds on the run's clock after the K-th commit in which others may join.

    Raises:
        ValueError: settings out of range, or an optimizer that does not suit.
    """
    require_whole("size", size, optional=True)
    require_number("grace", grace, positive=False)
    if size is None:
        if grace:
            raise ValueError(f"grace={grace:g}: updates wait for all workers; set quorum.size, or leave grace out")
        return optimizer
    if size > workers:
        raise ValueError(f"size={size} must be at most workers={workers}")
    if optimizer.synchrony != BARRIER or optimizer.peers:
        raise ValueError("its updates do not wait for all workers; choose diloco or synchronous, for example")
    if optimizer.worker.sends is None:
        raise ValueError("it does not say what its workers send; its author sets `WorkerRule.sends`")
    if optimizer.worker.sends not in KINDS:
        raise ValueError(
            f"size={size}: its commits hold more than updates or gradients (such as control variates or elastic "
            "differences), for which partial participation is not implemented; set quorum.size=null, or choose diloco"
        )
    if optimizer.worker.sends == "parameters":
        raise ValueError(
            "its workers send parameters, and what others learn while one is late would be lost; choose an optimizer "
            "that sends updates (diloco with learning_rate=1 and momentum=0 is model averaging by updates)"
        )
    return optimizer._replace(synchrony=Synchrony(size, grace=float(grace)))
