"""A close rival is searched further before it is called behind, since its search may just have been unlucky."""

from collections.abc import Callable, Hashable, Iterator, Sequence

from rich.console import Console

from distopt.analysis.tuning.contest import rank_searches
from distopt.analysis.tuning.tuned import Tuned
from distopt.schema.overrides import NO_OVERRIDES, Overrides
from distopt.search.tuning.contenders import Contender
from distopt.search.tuning.final_stage import Contest, measure_run
from distopt.search.tuning.proposals import Proposer
from distopt.search.tuning.search import Search, Task
from distopt.search.tuning.starts import build_domain

CLOSE = 2.0  # ratio of a rival's time or final value to the leader's, up to which it is searched further
Extension = tuple[Task, Tuned, Overrides]  # a search, and the leader's setting as far as it can take that
Extend = Callable[[Sequence[Extension]], Sequence[Tuned]]  # calls `search_further` for each
Conclude = Callable[[Contest, Sequence[Tuned]], Sequence[Tuned]]  # chooses again, after some searches got more trials


def extend_close_rivals(contests: Sequence[Contest], extend: Extend, conclude: Conclude) -> list[Contest]:
    """Return the searches on some workloads, of which each close rival of a leader has been extended once.

    So is a leader that is overtaken. A search that several workloads share is extended for all of them.
    """
    contests, extended = list(contests), set[Hashable]()
    while True:
        due: dict[Hashable, Extension] = {}
        for contest in contests:
            for extension in _list_close_rivals(contest):
                if (key := _identify(extension[0])) not in extended:
                    due.setdefault(key, extension)
        if not due:
            return contests
        extended.update(due)
        further = dict(zip(due, extend(list(due.values())), strict=True))
        for index, contest in enumerate(contests):
            tasks = [task for task, _ in contest]
            if not further.keys().isdisjoint(map(_identify, tasks)):
                explored = [further.get(_identify(task), tuned) for task, tuned in contest]
                contests[index] = list(zip(tasks, conclude(contest, explored), strict=True))


def search_further(task: Task, found: Tuned, lent: Overrides, console: Console) -> Tuned:
    """Add trials to a search, until they have taken as many steps as its earlier ones, or are as many."""
    search = Search(task, console, found)
    proposer = Proposer(build_domain(task.contender), task.goal, search.trials)
    most_work, most_trials = 2 * _measure_trials(found), len(found.trials) + task.settings.trials
    seed = task.settings.sampler_seed + task.search
    for setting, origin in proposer.propose_further(lent, task.settings.restarts, seed):
        if _measure_trials(search.tuned) >= most_work or len(search.trials) >= most_trials:
            break
        search.attempt([setting], origin)
    return search.tuned


def _identify(task: Task) -> Hashable:
    return task.contender.overrides, task.goal, task.contender.label, task.search


def _measure_trials(tuned: Tuned) -> float:
    return sum(measure_run(score) for trial in tuned.trials for score in trial.scores)


def _list_close_rivals(contest: Contest) -> Iterator[Extension]:
    """Yield the searches of the close rivals, each with the setting of the leader's search of its number."""
    goal = contest[0][0].goal
    leader, *rivals = rank_searches([tuned for _, tuned in contest], goal).places
    if not (contest[0][0].settings.extends_rivals and leader.is_leader):
        return
    least, most = sorted((leader.estimate.cost / CLOSE, leader.estimate.cost * CLOSE))
    close = {rival.name for rival in rivals if not rival.is_leader and least <= rival.estimate.cost <= most}
    of_leader = {tuned.search: (task.contender, tuned.chosen) for task, tuned in contest if tuned.label == leader.name}
    for task, tuned in contest:
        if tuned.label in close:
            yield task, tuned, _borrow_setting(task.contender, *of_leader[tuned.search])


def _borrow_setting(contender: Contender, lender: Contender, setting: Overrides | None) -> Overrides:
    """Return the values of a lender's setting that a contender permits; none if it lacks that inner optimizer."""
    for variant in (contender, *contender.variants):
        if setting and variant.config().local.name == lender.config(setting).local.name:
            shared = setting.select(*variant.space, *variant.second_start)
            return variant.inner.merge(variant.select_permitted(shared))
    return NO_OVERRIDES
