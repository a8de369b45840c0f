"""Runs the search of `distopt tune` at one window, with the settings that other methods lend."""

import time
from collections.abc import Iterable, Iterator, Sequence

import numpy as np

from distopt.advice.search.window_starts import (
    Starts,
    build_window_domain,
    propose_lent,
    propose_simpler,
    propose_special_cases,
)
from distopt.schema.overrides import Overrides
from distopt.search.tuning.proposals import DEFAULTS, Proposer
from distopt.search.tuning.search import Search, Task
from distopt.search.tuning.settings import Settings
from distopt.search.tuning.step_sizes import BRACKET, PROBE, SCAN
from distopt.search.tuning.walk import Proposal

LOCATING = 4  # times its further `trials`: the most that a window takes besides, to find the step size
RUNS_PER_TRIAL = 1.5  # typically and for each seed, with those trials and the seeds that close choices add


def count_window_runs(settings: Settings) -> int:
    """Return about how many runs the search of a window takes."""
    return int(RUNS_PER_TRIAL * settings.trials) * settings.seeds


def search_window(
    task: Task, search: Search, starts: Starts, lent: Sequence[Overrides] = (), until: float = np.inf
) -> str:
    """Make the trials of a window, and return the key of the step size.

    Args:
        task: the method on the ideal cluster.
        search: gets the trials.
        starts: from earlier searches.
        lent: settings of the configured inner optimizer, which are tried last.
        until: the time, as of `time.time`, from which no further trial starts.
    """
    method, goal, settings = task.contender, task.goal, task.settings
    domain = build_window_domain(method, goal, starts)
    proposer = Proposer(domain, goal, search)
    uncounted = 0 if domain.step_size else LOCATING * (settings.trials - 1)

    def propose() -> Iterator[Proposal]:
        yield from propose_simpler(method, domain.starts[0], starts.simpler)  # first, so that they prune the others
        yield from _limit_trials(proposer.propose(settings.restarts, settings.sampler_seed), settings.trials, uncounted)
        if settings.trials > 1:
            yield from propose_special_cases(method, goal, starts.simpler, search)
        yield from propose_lent(method, lent, search)

    for setting, origin in propose():
        if search.trials and time.time() >= until:
            return proposer.step_size
        search.attempt([setting], origin)
    search.select(domain)
    return proposer.step_size


def _limit_trials(proposals: Iterable[Proposal], trials: int, uncounted: int) -> Iterator[Proposal]:
    """Yield the defaults, and other proposals up to so many `trials`, beside some that look for the step size."""
    for proposal in proposals:
        if proposal.origin in (BRACKET, SCAN, PROBE) and uncounted:
            uncounted -= 1
        elif trials > 0 or proposal.origin == DEFAULTS:
            trials -= 1
        else:
            return
        yield proposal
