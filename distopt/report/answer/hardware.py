"""What simulated times assume of the hardware, in words."""

from collections.abc import Sequence

from distopt.analysis.setups import CLOCK, Setup
from distopt.analysis.standings import Ranking
from distopt.report.answer.wording import join_names
from distopt.schema.costs import TIME

NETWORK = "cluster.network."


def describe_hardware(ranking: Ranking) -> list[str]:
    """Return a phrase for each assumption on which the simulated times of a table rest."""
    timed = [each for each in ranking.workloads if each.measure.is_timed and each.measure.axis == TIME]
    setups = [setup for each in timed for setup in each.setups if setup.settings.get(CLOCK) == "virtual"]
    return list(filter(None, [_describe_free_network(setups)]))


def _describe_free_network(setups: Sequence[Setup]) -> str:
    free = [setup for setup in setups if _has_free_network(setup)]
    if not free:
        return ""
    if len(free) == len(setups):
        return "messages take no time"
    clusters = dict.fromkeys(f"cluster={setup.settings['cluster.name']}" for setup in free)
    if any(f"cluster={setup.settings['cluster.name']}" in clusters for setup in setups if setup not in free):
        return ""  # the links are swept, so the labels give them
    return f"messages take no time with {join_names(list(clusters))}"


def _has_free_network(setup: Setup) -> bool:
    """Return whether no link has a latency or a bandwidth. A setup lacks the settings that are null."""
    links = {key: value for key, value in setup.settings.items() if key.startswith(NETWORK)}
    limits = [value for key, value in links.items() if key.endswith(("latency_s", "bytes_per_s"))]
    return bool(limits) and set(limits) <= {"0", "0.0"}
