"""Workloads as the points of one curve: what they must share, their order, and the neighbour of each."""

from collections.abc import Mapping, Sequence

from distopt.analysis.labels import is_numeric, natural_key
from distopt.config import located, validate
from distopt.errors import ConfigError
from distopt.schema.overrides import Overrides
from distopt.search.study.shared_searches import share_searches
from distopt.search.tuning.workload import Workload
from distopt.training import building


def join_points(workloads: Sequence[Workload]) -> list[Workload]:
    """Return the points of a curve with their shared searches, smaller models first; raises ConfigError."""
    first, *others = workloads
    if not others:
        return [first]
    for other in others:
        if other.goal.measure != first.goal.measure:
            point, first_point = Overrides(other.listed), Overrides(first.listed)
            fact = f"is judged by the {other.goal.measure}, and {first_point} by the {first.goal.measure}"
            raise ConfigError(f"{point}: {fact}; give a metric that both have, or write a study")
    varied = list_varied_keys(workloads)
    if any(key.startswith("model.") for key in varied) and not first.settings.share:  # which the first point gives
        workloads = sorted(workloads, key=_count_parameters)
    return share_searches([workload._replace(varied=varied) for workload in workloads])


def list_varied_keys(workloads: Sequence[Workload]) -> tuple[str, ...]:
    """Return the settings in which workloads differ: the listed ones, and all that follow from these."""
    keys = set().union(*(workload.shared for workload in workloads))
    return tuple(key for key in sorted(keys) if len({workload.shared.get(key) for workload in workloads}) > 1)


def _count_parameters(workload: Workload) -> int:
    return building.build(located(validate(workload.contenders[0].config()))).problem.parameters


def find_neighbours(curve: Sequence[Workload]) -> dict[str, str]:
    """Return by name the nearest earlier point of each one but the first; of equally near ones, the latest."""
    orders = {key: sorted({each.listed[key] for each in curve}, key=natural_key) for key in curve[0].listed}
    places = {each.name: [order.index(each.listed[key]) for key, order in orders.items()] for each in curve}
    neighbours = {}
    for i, name in enumerate(list(places)[1:], start=1):
        distances = {other: _count_steps(places[name], places[other]) for other in reversed(list(places)[:i])}
        neighbours[name] = min(distances, key=distances.__getitem__)
    return neighbours


def _count_steps(one: Sequence[int], other: Sequence[int]) -> int:
    return sum(abs(a - b) for a, b in zip(one, other, strict=True))


def find_varied_number(requests: Sequence[Mapping[str, str]]) -> str | None:
    """Return the one number in which all of some workloads differ. Workers that divide a fixed batch count as one."""
    keys = dict.fromkeys(key for request in requests for key in request)
    values = {key: [request.get(key, "") for request in requests] for key in keys}
    varied = {key: own for key, own in values.items() if len(set(own)) > 1}
    if not all(is_numeric(own) and len(set(own)) == len(requests) for own in varied.values()):
        return None
    if varied.keys() == {"workers", "batch_size"}:
        totals = {float(workers) * float(batch) for workers, batch in zip(*varied.values(), strict=True)}
        return "workers" if len(totals) == 1 else None
    return next(iter(varied)) if len(varied) == 1 else None
