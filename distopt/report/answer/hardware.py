"""What simulated times assume of the hardware, in words."""

from collections.abc import Sequence

from distopt.analysis.setups import CLOCK, Setup
from distopt.analysis.standings import Place, Ranking
from distopt.report.answer.wording import join_names
from distopt.report.labels import Names
from distopt.runs.results import Run
from distopt.schema.costs import TIME
from distopt.schema.titles import title_setting

NETWORK, STEP = "cluster.network.", "cluster.step.seconds"


def describe_hardware(ranking: Ranking, names: Names) -> list[str]:
    """Return a phrase for each assumption on which the simulated times of a table rest."""
    timed = [each for each in ranking.workloads if each.measure.is_timed and each.measure.axis == TIME]
    setups = [setup for each in timed for setup in each.setups if setup.settings.get(CLOCK) == "virtual"]
    runs = [run for each in timed for place in each.places for run in place.entry.runs]
    simulated = [each for each in timed if each.measure.is_simulated]
    with_network = [each for each in simulated if not all(map(_has_free_network, each.setups))]
    exchanges = _describe_exchanges([place for each in with_network for place in each.ranked], names)
    return list(filter(None, [_describe_steps(setups, runs), _describe_free_network(setups), exchanges]))


def _describe_exchanges(places: Sequence[Place], names: Names) -> str:
    """Return who has a server and who a collective, as in `ring all-reduce (DiLoCo) or parameter server (ADAG)`."""
    contenders: dict[str, dict[str, None]] = {}
    for place in places:
        for run in place.entry.runs:
            contenders.setdefault(_name_exchange(run), {})[names.name_in_sentence(place.name)] = None
    if len(contenders) == 1:
        return next(iter(contenders))
    return " or ".join(f"{exchange} ({join_names(list(own))})" for exchange, own in contenders.items() if exchange)


def _name_exchange(run: Run) -> str:
    """Return nothing for one worker, and for a method that brings its own exchange."""
    mode = run.info.get("mode") if run.clients > 1 else None
    if mode == "allreduce":
        return f"{run.collective} all-reduce"
    return "parameter server" if mode in ("server", "shards") else ""


def _describe_steps(setups: Sequence[Setup], runs: Sequence[Run]) -> str:
    """Return the mean time of a step, or the range of such times; nothing if a trace has them."""
    if any(setup.settings.get("cluster.step.law") == "trace" for setup in setups):
        return ""
    if all(STEP in setup.request and STEP in setup.settings for setup in setups):  # the setup or the labels give it
        return ""
    seconds = {run.info["step_s"] for run in runs if run.info.get("step_s")}
    if not seconds:  # the runs were removed, or are of a release that did not record it
        given = [setup.settings for setup in setups if "cluster.step.accelerator" not in setup.settings]
        seconds = {float(settings[STEP]) for settings in given if STEP in settings}
    if not seconds:
        return ""
    ends = dict.fromkeys(f"{end:g}" for end in (min(seconds), max(seconds)))
    return title_setting(STEP, " to ".join(ends))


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
