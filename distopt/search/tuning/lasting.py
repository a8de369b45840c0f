"""Trials stop once the target has held, so a search may choose a setting that explodes later. It is then repeated."""

from collections.abc import Callable, Sequence

from distopt.analysis.goal import Goal, Score
from distopt.runner.progress import current_progress


def repeat_if_exploded[T](label: str, whole_runs: Sequence[Score], goal: Goal, search: Callable[[Goal], T]) -> T | None:
    """Search for a `lasting` goal if the chosen setting explodes in a run for the whole budget; else return None."""
    exploded = sum(score.has_exploded for score in whole_runs)
    if goal.target is None or not exploded:
        return None
    problem = f"{exploded} of {len(whole_runs)} runs for the whole budget are unstable and miss the target"
    current_progress().continue_log(f"{label}: {problem}; searching again for a setting that lasts the budget")
    return search(goal._replace(lasting=True))
