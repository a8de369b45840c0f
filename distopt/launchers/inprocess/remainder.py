"""The rest of a commit order after a checkpoint, also where an upgrade has changed the cluster model since."""

from collections import Counter
from collections.abc import Iterable, Iterator
from itertools import chain, islice

from distopt.cluster import Update
from distopt.errors import ResultsError
from distopt.launchers.saved_state import EngineState
from distopt.records import Checkpoint
from distopt.rules.synchrony import Synchrony


def skip_saved_updates(order: Iterable[Update], start: Checkpoint, synchrony: Synchrony) -> Iterator[Update]:
    """Yield the updates with the commits that a checkpoint does not hold, on a clock that continues its own.

    Raises:
        ResultsError: the order has changed, and its updates depend on each other, as those of a quorum do.
    """
    order = iter(order)
    saved = EngineState.read(start)
    held = saved.commits
    seen = Counter[int]()

    def is_new(update: Update) -> bool:
        workers = [commit.worker for commit in (*update.dropped, *update.commits)]
        seen.update(workers)
        return any(seen[worker] > held[worker] for worker in workers)

    overdue = []
    shift = 0.0
    for update in islice(order, saved.taken):
        shift = start.time_s - update.time_s
        if is_new(update):
            overdue.append(update)
    if overdue:
        if synchrony.quorum > 1 or not synchrony.direct:
            raise ResultsError(
                "resume: the cluster model now gives another commit order, in which the quorums or waiting workers of "
                "this optimizer cannot continue; finish the run with the release that began it"
            )
        order = chain(overdue, filter(is_new, order))
    for update in order:
        yield update._replace(time_s=max(start.time_s, update.time_s + shift)) if shift or overdue else update
