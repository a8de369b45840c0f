"""The rest of a commit order after a checkpoint, also where an upgrade has changed the cluster model since."""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from itertools import chain, islice

from distopt.cluster import Update
from distopt.cluster.workers import Position
from distopt.launchers.saved_state import EngineState
from distopt.records import Checkpoint
from distopt.training.plan.experiment import Experiment

Restart = Callable[[Position], Iterable[Update]]
"""Gives the order in which the workers of one server commit if they all start from its center at some position."""


def skip_saved_updates(
    order: Iterable[Update], experiment: Experiment, start: Checkpoint, restart: Restart | None = None
) -> Iterator[Update]:
    """Yield the updates with the commits that a checkpoint does not hold, on a clock that continues its own.

    If the order before the checkpoint has changed, independent updates are sorted into old and new ones. Where updates
    depend on each other, as those of a partial quorum do, the workers `restart` instead.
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
        if not update.suspended:  # which leaves the run's time as it is
            shift = start.time_s - update.time_s
        if is_new(update):
            overdue.append(update)
    has_other_commits = seen != Counter(dict(enumerate(held)))
    if restart and (has_other_commits or shift) and _has_dependent_updates(experiment):
        yield from restart(Position(start.update, start.time_s, held, saved.steps, saved.progress, saved.admission))
        return
    if has_other_commits:
        order = (update._replace(trips=None) for update in chain(overdue, filter(is_new, order)))
    if (has_other_commits or shift) and experiment.method.peering and experiment.method.peering.meetings:
        from distopt.runs import results  # imports pandas

        earlier = results.load(experiment.config["resume"]).commits[: start.rows["commits"]]
        order = _recount_meetings(order, zip(earlier["worker"], earlier["partner"], strict=True))
    for update in order:
        yield update._replace(time_s=max(start.time_s, update.time_s + shift)) if shift or overdue else update


def _has_dependent_updates(experiment: Experiment) -> bool:
    synchrony = experiment.budget.synchrony
    is_simple = synchrony.quorum == 1 or synchrony.barrier(experiment.workers)
    return experiment.spec.outages.are_expected or not (is_simple and synchrony.direct)


def _recount_meetings(order: Iterable[Update], earlier: Iterable[tuple[int, int]]) -> Iterator[Update]:
    """Yield updates with the staleness that their meetings have after some `earlier` ones, of worker and partner."""
    met = Counter[int]()

    def meet(worker: int, partner: int | None) -> int:
        staleness = met.pop(worker, 0)
        if partner is not None:
            met[partner] += 1
        return staleness

    for worker, partner in earlier:
        meet(worker, partner)
    for update in order:
        commits = [commit._replace(staleness=meet(commit.worker, commit.partner)) for commit in update.commits]
        yield update._replace(commits=tuple(commits))
