"""`on_bad_commit=drop` and `restart` in the vectorized engines, as `distopt.training.server.nonfinite` defines them.

Bad commits are rare, so turns are taken as if there were none. If one shows, the run is rolled back to before it.
"""

from collections.abc import Callable, Generator, Sequence

import numpy as np

from distopt.launchers.inprocess.vectorized.pool import Pool
from distopt.launchers.inprocess.vectorized.records import Recorded, TurnColumns, join_columns
from distopt.launchers.inprocess.vectorized.turns import Turn
from distopt.records import News
from distopt.training.server.nonfinite import select_retried
from distopt.training.spec.participation import RestartCause
from distopt.training.worker.batches import Itinerary

REFUSED = "refused"  # the column that marks a commit
TakeTurns = Callable[[list[Turn]], Generator[News, None, Recorded]]


def take_guarded(
    pool: Pool,
    run: int,
    turns: list[Turn],
    itineraries: Sequence[Itinerary],
    take: TakeTurns,
    compute_windows: Callable[[Turn], Generator[News]] | None = None,
) -> Generator[News, None, TurnColumns]:
    """Take some turns of a run, and leave out the commits that are not finite.

    Args:
        pool: of the run.
        run: its number there.
        turns: with equally many commits.
        itineraries: those that `take` advances.
        take: takes turns unchecked.
        compute_windows: computes the windows of a turn without its update, if `take` computes both.
    """
    parts = []
    count = len(turns)  # of an attempt; it starts small again after a refusal, since more may follow
    while turns:
        backup, places = pool.copy_run(run), [itinerary.save() for itinerary in itineraries]
        columns = (yield from take(turns[:count])).read()
        if columns.is_turn_finite.all():
            parts.append(_mark_refused(columns, np.zeros_like(columns.is_commit_finite)))
            turns, count = turns[count:], 2 * count
            continue
        pool.restore_run(run, backup)
        for itinerary, place in zip(itineraries, places, strict=True):
            itinerary.load(place)
        if count := int(columns.is_turn_finite.argmin()):
            continue
        if compute_windows:
            yield from compute_windows(turns[0])
        parts.append((yield from _take_finite_commits(pool, run, turns[0])))
        turns, count = turns[1:], 1
    return join_columns(parts)


def _take_finite_commits(pool: Pool, run: int, turn: Turn) -> Generator[News, None, TurnColumns]:
    """Make an update of a turn's finite commits, or of none if the center would not be finite; restart the others."""
    backup = pool.copy_run(run)
    kept = list(range(len(turn.commits)))
    columns = attempt = (yield from pool.serve(run, [turn])).read()
    of_applied = {name: values.copy() for name, values in columns.of_applied.items()}
    while not attempt.is_turn_finite.all():
        pool.restore_run(run, backup)
        kept = select_retried(kept, attempt.is_commit_finite[0].tolist())
        if not kept:
            pool.skip_update(run)
            break
        commits = tuple(turn.commits[place] for place in kept)
        rest = turn._replace(commits=commits, answered=tuple(commit.worker for commit in commits))
        attempt = (yield from pool.serve(run, [rest])).read()
        for name, values in attempt.of_applied.items():
            of_applied[name][:, kept] = values
    is_refused = ~np.isin(np.arange(len(turn.commits)), kept)
    for place in np.flatnonzero(is_refused):
        pool.restart(run, turn.commits[place].worker, RestartCause.REFUSAL)
    results = [pool.result(run)] if turn.keeps_result else []
    return _mark_refused(columns._replace(of_applied=of_applied, results=results), is_refused[None])


def _mark_refused(columns: TurnColumns, is_refused: np.ndarray) -> TurnColumns:
    return columns._replace(of_applied=columns.of_applied | {REFUSED: is_refused.astype(int)})
