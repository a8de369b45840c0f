"""Where the search of one window starts, and which settings other methods lend it. Nothing here trains."""

from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from distopt.analysis.goal import Goal
from distopt.analysis.tuning.tuned import Trial, ranked
from distopt.config.spaces import Inclusion, Range, Space
from distopt.schema.overrides import NO_OVERRIDES, Overrides
from distopt.search.tuning.contenders import Contender
from distopt.search.tuning.refine import RATE
from distopt.search.tuning.special import adopt_setting, reduced, simplifications
from distopt.search.tuning.starts import WINDOW, Domain, build_domain
from distopt.search.tuning.walk import History, Proposal

SPECIAL_CASE = "special case"
Simpler = Sequence[tuple[Inclusion, Overrides]]  # the best settings of rivals that are special cases


class Neighbour(NamedTuple):
    """The search of the nearest window."""

    trials: Sequence[Trial]
    best: Overrides
    step_size: str | None  # its key; None if the target was missed


class Starts(NamedTuple):
    """Where the search of a window begins."""

    window: int
    neighbour: Neighbour | None  # None: at the defaults of each inner optimizer
    inner: str | None  # the inner optimizer whose default learning rate `rate` replaces
    rate: str | None
    simpler: Simpler = ()


def build_window_domain(method: Contender, goal: Goal, starts: Starts) -> Domain:
    """Return a method's domain at one window."""
    variants = [each._replace(space=select_searched(each, each.space)) for each in (method, *method.variants)]
    domain = build_domain(variants[0]._replace(variants=tuple(variants[1:])))
    length = {} if method.config().clients.epochs else {WINDOW: str(starts.window)}
    defaults = []
    for variant, setting in zip(variants, domain.defaults, strict=True):
        takes_rate = starts.inner == variant.config().local.name and RATE in setting and RATE not in variant.given
        defaults.append(setting.merge(length, {RATE: starts.rate} if starts.rate and takes_rate else {}).sort())
    # The pilot and the strides of asynchronous methods serve to find a window.
    domain = domain._replace(defaults=defaults, starts=defaults, pilot=None, is_asynchronous=False)
    if (neighbour := starts.neighbour) is None:
        return domain
    start = _select_general(method, goal, neighbour.best, neighbour.trials).merge(length).sort()
    step_size = neighbour.step_size if neighbour.step_size in domain.select_space(start) else None
    return domain._replace(starts=[start], second_starts={}, step_size=step_size)


def propose_simpler(method: Contender, start: Overrides, simpler: Simpler) -> Iterator[Proposal]:
    """Yield a start as each special case, with the best setting of the rival that is that case."""
    for relation, theirs in simpler:
        if method.accepts(setting := reduced(method, adopt_setting(start, theirs), relation)):
            yield Proposal(setting, SPECIAL_CASE)


def propose_special_cases(method: Contender, goal: Goal, simpler: Simpler, history: History) -> Iterator[Proposal]:
    """Yield the best setting as each special case that no rival has lent, and without what those have fixed."""
    lent = [relation for relation, _ in simpler]
    relations = simplifications(method)
    general = _select_general(method, goal, history.leader, history.trials.values())
    tried = [method.config(setting) for setting in history.trials] if relations else []
    for relation in relations:
        plain = general.without(*(relation.set.keys() - select_searched(method, method.space_of(general))))
        for setting in [plain] if relation in lent else [plain, reduced(method, plain, relation)]:
            if method.accepts(setting) and method.config(setting) not in tried:
                yield Proposal(setting, SPECIAL_CASE)


def propose_lent(method: Contender, lent: Sequence[Overrides], history: History) -> Iterator[Proposal]:
    """Yield the best setting with each of some inner settings: whole, and with its own learning rate and momentum."""
    for inner in lent:
        best = history.leader
        own = best.select(*method.space) if "local" not in best else NO_OVERRIDES
        permitted = method.select_permitted(inner)
        for setting in (own.merge(permitted), permitted.merge(own)):
            if method.accepts(setting := best.without("local").merge(setting).sort()):
                yield Proposal(setting, "from a challenger")


def select_searched(method: Contender, space: Space) -> Space:
    """Return the spaces of the method and its inner optimizer, the momenta first, and those that were given.

    Others, such as a compressor's, trade updates for bytes, which cost nothing on the ideal cluster.
    """
    keys = [key for key in space if key in method.given or key.startswith(("optimizer.", "local."))]
    keys.sort(key=lambda key: key not in method.momenta)
    return {key: space[key] for key in keys if key != WINDOW}


def _select_general(method: Contender, goal: Goal, best: Overrides, trials: Iterable[Trial]) -> Overrides:
    """Return the setting from which a method's own ranges are searched: the best one that is no special case.

    A special case may lie far outside a range, as ADAG's infinite γ does, and no step leads back from there.
    """
    ranges = [key for key, dimension in select_searched(method, method.space).items() if isinstance(dimension, Range)]
    special = [key for key in ranges if any(key in relation.set for relation in simplifications(method))]

    def is_general(setting: Overrides) -> bool:
        return not (special and all(method.is_special(key, setting.get(key, "")) for key in special))

    return next(filter(is_general, (best, *(trial.setting for trial in ranked(trials, goal)))), best)
