"""Hyperparameter transfer: a search tries the settings that were chosen on related workloads.

Coordinate search is local. Without this, a method can look slow on one cluster only because its search there ended in
a worse local optimum than on another.
"""

from collections.abc import Iterator, Sequence

from distopt.analysis.tuning.tuned import Tuned
from distopt.schema.overrides import Overrides
from distopt.search.tuning.contenders import Contender
from distopt.search.tuning.workload import Workload


def offered(
    workload: Workload, search: Tuned, others: Sequence[tuple[Workload, Sequence[Tuned]]]
) -> dict[str, Overrides]:
    """Return the settings that a search should try, by the name of the workload on which each was chosen.

    Only the same repetition lends its setting, so that repetitions stay independent. It must have searched the same
    keys, and values or lists that the user has fixed are never left.
    """
    own = _contender(workload, search.label)
    return {
        other.name: each.chosen
        for other, searches in others
        for each in searches
        if (each.label, each.search) == (search.label, search.search)
        and each.chosen is not None
        and each.has_scored
        and [*_keys(_contender(other, each.label))] == [*_keys(own)]
        and own.permits(each.chosen)
        and own.accepts(each.chosen)
    }


def _contender(workload: Workload, label: str) -> Contender:
    return next(each for each in workload.contenders if each.label == label)


def _keys(contender: Contender) -> Iterator[set[str]]:
    return ({*each.inner.to_args(), *each.space} for each in (contender, *contender.variants))
