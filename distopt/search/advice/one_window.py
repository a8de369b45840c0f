"""Which settings the search of one window tries. They follow from its trials so far; nothing here trains."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import cache
from typing import NamedTuple

from omegaconf import OmegaConf

from distopt.analysis.tuning.tuned import Trial, ranked
from distopt.config.spaces import Inclusion, Range, Space
from distopt.schema.overrides import NO_OVERRIDES, Overrides
from distopt.search.tuning.contenders import Contender
from distopt.search.tuning.proposals import SECOND_START, START, Proposal, Proposer
from distopt.search.tuning.refine import FIRST, RATE
from distopt.search.tuning.search import Task
from distopt.search.tuning.special import adopt_setting, reduced, simplifications
from distopt.search.tuning.starts import STRIDE, WINDOW, Domain, find_nearest, index_second_starts

SPECIAL_CASE = "special case"


class Neighbour(NamedTuple):
    """The search of the nearest window."""

    trials: Sequence[Trial]
    best: Overrides
    has_reached: bool  # the target


class Starts(NamedTuple):
    """Where the search of a window begins."""

    window: int
    neighbour: Neighbour | None  # None: at the defaults of each inner optimizer
    inner: str | None  # the inner optimizer whose default learning rate `rate` replaces
    rate: str | None
    simpler: Sequence[tuple[Inclusion, Overrides]]  # the best settings of rivals that are special cases


def count_most_trials(method: Contender, trials: int) -> int:
    """Return the trials of a window: `trials` for the learning rate, and nearly as many again for all the rest."""
    return 2 * trials - 1 if len(select_searched(method, method.space)) > 1 or method.variants else trials


def propose_settings(task: Task, starts: Starts, trials: Mapping[Overrides, Trial]) -> Iterator[Proposal]:
    """Yield the settings of a window; the caller adds each one's trial to `trials`.

    Special cases and the second start cost no trials.
    """
    method, domain = task.contender, _build_domain(task, starts)
    for relation, theirs in starts.simpler:  # first, so that their time prunes the other trials
        if method.accepts(setting := reduced(method, adopt_setting(domain.starts[0], theirs), relation)):
            yield Proposal(setting, SPECIAL_CASE)
    most = len(trials) + count_most_trials(method, task.settings.trials)
    proposer = Proposer(domain, task.goal, trials)
    stride = FIRST if starts.neighbour and starts.neighbour.has_reached else STRIDE
    for proposal in proposer.propose_nearby(stride, method.momenta):
        most += proposal.origin == SECOND_START
        if proposal.origin != START and len(trials) >= most:
            break
        yield proposal
    if task.settings.trials > 1:
        yield from _propose_special_cases(task, starts, trials)


def propose_lent(task: Task, lent: Sequence[Overrides], trials: Mapping[Overrides, Trial]) -> Iterator[Proposal]:
    """Yield the best setting with each of some inner settings: whole, and with its own learning rate and momentum."""
    method = task.contender
    for inner in lent:
        best = ranked(trials.values(), task.goal)[0].setting
        own = best.select(*method.space) if "local" not in best else NO_OVERRIDES
        permitted = method.select_permitted(inner)
        for setting in (own.merge(permitted), permitted.merge(own)):
            if method.accepts(setting := best.without("local").merge(setting).sort()):
                yield Proposal(setting, "from a challenger")


def _build_domain(task: Task, starts: Starts) -> Domain:
    method, neighbour = task.contender, starts.neighbour
    variants = (method, *method.variants)
    length = {} if method.config().clients.epochs else {WINDOW: str(starts.window)}
    defaults = [_read_defaults(variant, starts).merge(length).sort() for variant in variants]
    firsts = [_select_general(task, neighbour.best, neighbour.trials).merge(length).sort()] if neighbour else defaults
    spaces = {variant.inner.get("local"): select_searched(variant, variant.space) for variant in variants}
    second_starts = {} if neighbour or task.settings.trials == 1 else index_second_starts(method)
    return Domain(defaults, firsts, spaces, cache(method.accepts), method.given, second_starts=second_starts)


def _propose_special_cases(task: Task, starts: Starts, trials: Mapping[Overrides, Trial]) -> Iterator[Proposal]:
    """Yield the best setting as each special case that no rival has lent, and without what those have fixed."""
    method = task.contender
    lent = [relation for relation, _ in starts.simpler]
    relations = simplifications(method)
    general = _select_general(task, ranked(trials.values(), task.goal)[0].setting, trials.values())
    tried = [method.config(setting) for setting in trials] if relations else []
    for relation in relations:
        plain = general.without(*(relation.set.keys() - select_searched(method, method.space_of(general))))
        for setting in [plain] if relation in lent else [plain, reduced(method, plain, relation)]:
            if method.accepts(setting) and method.config(setting) not in tried:
                yield Proposal(setting, SPECIAL_CASE)


def _select_rate(space: Space) -> Space:
    """Return the learning rate of a space: that of the inner optimizer, or else the method's own."""
    keys = [RATE] if RATE in space else [key for key in space if key.endswith("learning_rate")][:1]
    return {key: space[key] for key in keys}


def select_searched(method: Contender, space: Space) -> Space:
    """Return the learning rate unless the user has fixed it, the method's own spaces, and those that were given."""
    rate = {} if RATE in method.overrides else _select_rate(space)
    named = method.given | method.momenta
    keys = [key for key in space if (key in named or key.startswith("optimizer.")) and key != WINDOW]
    keys.sort(key=lambda key: key not in method.momenta)
    return {**rate, **{key: space[key] for key in keys}}


def _select_general(task: Task, best: Overrides, trials: Iterable[Trial]) -> Overrides:
    """Return the setting from which a method's own ranges are searched: the best one that is no special case.

    A special case may lie far outside a range, as ADAG's infinite γ does, and no step leads back from there.
    """
    method = task.contender
    ranges = [key for key, dimension in select_searched(method, method.space).items() if isinstance(dimension, Range)]
    special = [key for key in ranges if any(key in relation.set for relation in simplifications(method))]

    def is_general(setting: Overrides) -> bool:
        return not (special and all(method.is_special(key, setting.get(key, "")) for key in special))

    return next(filter(is_general, (best, *(trial.setting for trial in ranked(trials, task.goal)))), best)


def _read_defaults(method: Contender, starts: Starts) -> Overrides:
    """Return the default of each searched setting, or the nearest value of its space."""
    point, config = dict(method.inner), method.config()
    for key, dimension in select_searched(method, method.space).items():
        point[key] = find_nearest(dimension, OmegaConf.select(config, key))
    if starts.rate and starts.inner == config.local.name and RATE in point and RATE not in method.given:
        point[RATE] = starts.rate
    return Overrides(point)
