"""An experiment in words: the one source of the captions of screens, figures, tables and reports.

A caption names the basic settings, and those that the user has set. It leaves to the labels what these tell.
"""

import os
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from distopt.analysis.comparison.contenders import OPTIMIZER, is_plain
from distopt.analysis.comparison.contention import describe_sharing
from distopt.analysis.comparison.grouping import Configuration, Group, find_owner, find_unequal, flatten
from distopt.analysis.comparison.inputs import name_inputs
from distopt.analysis.labels import natural_key
from distopt.analysis.names import short_names
from distopt.analysis.setups import CLOCK, Settings, Setup, find_shared, join_requests
from distopt.errors import listed
from distopt.records import EVALUATED, split_prefix
from distopt.runs.code import remove_folder, short_name
from distopt.runs.identity import FILES, remove_hashes
from distopt.runs.results import Run
from distopt.schema import BUDGETS, Affects, affects, find_idle
from distopt.schema.choices import read_titles
from distopt.schema.request import REQUEST
from distopt.schema.run import GLOBAL_BATCH
from distopt.schema.titles import PARTITION, TITLED, find_title, list_titled_keys, title_setting
from distopt.settings import flat

NameOptimizer = Callable[[str], str]  # returns the title of an optimizer within a sentence
INNER, FACTORY = "local.name", "dataset.factory"
#: named also at their defaults, in this order
BASIC = (
    *("dataset.name", PARTITION, "model.name", "workers", "cluster.name"),
    *(INNER, "batch_size", GLOBAL_BATCH, "optimizer.window", *BUDGETS),
)
#: told by the labels, by the clock, and in place of the name of the data
TOLD_OTHERWISE = (OPTIMIZER, "launcher.name", FACTORY)
GLOBAL_MODEL = "the global model"
MODELS = {"center": GLOBAL_MODEL, "workers' mean": "the average of the workers' models"}  # by `Run.evaluated`


def read_setup(config: Mapping[str, Any], clock: str, *, is_alone: bool) -> Setup:
    """Return the setup of a configuration whose secrets are concealed."""
    given = flat(config)
    ignored = () if clock == "virtual" else ("cluster.",)
    decisive = {key for key in given if affects(key, Affects.ROW) and not key.startswith(ignored)}
    settings = {key: value for key, value in flatten(config) if key in decisive}
    request = decisive.intersection(config[REQUEST]).difference(find_idle(given))
    return Setup({**settings, CLOCK: clock}, sorted(request), is_alone)


def read_setups(runs: Sequence[Run]) -> list[Setup]:
    """Return the setup of each run. Inputs of equal content have one name."""
    setups = []
    for run, names in zip(runs, name_inputs(runs), strict=True):
        setup = read_setup(run.config, str(run.info["clock"]), is_alone=is_alone(run))
        setups.append(setup._replace(settings={**setup.settings, **names}))
    return setups


def is_alone(run: Run) -> bool:
    """Return whether one worker has trained, although the configuration names several."""
    return bool(run.clients == 1 < run.config["workers"])


def describe_experiment(setups: Sequence[Setup], name_optimizer: NameOptimizer = str) -> list[str]:
    """Return a phrase for each setting that a caption names: first what all setups share, then what only some have."""
    shared, request = find_shared(setups), join_requests(setups)
    omitted = {*TOLD_OTHERWISE, *list_titled_keys(setup.settings for setup in setups)}
    named = [key for key in dict.fromkeys([*BASIC, *shared]) if key in shared and key not in omitted]
    phrases = [_describe_setting(key, shared) for key in named if _is_worth_naming(key, shared, request)]

    unset = request.difference(BASIC, omitted, *(setup.settings for setup in setups))
    phrases += [title_setting(key, "null") for key in sorted(unset)]

    for key, phrase in describe_unequal(setups, name_optimizer).items():
        if key in BASIC or key in request:
            phrases.append(phrase)
    return list(dict.fromkeys(phrases))


def _is_worth_naming(key: str, shared: Settings, request: set[str]) -> bool:
    value = shared[key]
    if key == "dataset.name":
        return value != "none"
    if key == "dataset.kind" and FACTORY in shared and value == "auto":  # which `dataset=./task.py:data` stands for
        return False
    if key in request:
        return True
    if key == PARTITION:
        return value != "iid"
    return key in BASIC or (key in TITLED and not is_plain(key, value))


def _describe_setting(key: str, settings: Settings) -> str:
    """Return a setting in words. A choice has its title, which may give further settings, as `top-k 2 %` does."""
    if key == "dataset.name":
        return _shorten_value(key, settings.get(FACTORY, settings[key]))
    if key == "model.name":
        return _shorten_value(key, settings[key])
    title = find_title(key, settings) if key in TITLED else None
    if title is None:
        return title_setting(key, _shorten_value(key, settings[key]))
    return title_setting(key, title.text) if key == INNER else title.text


def _shorten_value(key: str, value: str) -> str:
    """Return a value without the folder and the hash of a file."""
    if key in FILES or os.path.isabs(value):
        value = os.path.basename(os.path.normpath(value))
    return remove_folder(remove_hashes(value))


def describe_unequal(setups: Sequence[Setup], name_optimizer: NameOptimizer = str) -> dict[str, str]:
    """Return the settings of `find_unequal` that no title gives, by key, such as `window 10 (ADAG) or 20 (DiLoCo)`."""
    omitted = {*find_shared(setups), *list_titled_keys(setup.settings for setup in setups)}
    phrases = {}
    for key, owners in find_unequal([setup.acting for setup in setups], join_requests(setups)).items():
        if key in omitted:
            continue
        clauses: list[str] = []
        for value in sorted(owners, key=natural_key):
            words = _describe_further_value(key, value) if clauses else _describe_setting(key, {key: value})
            clauses.append(f"{words} ({_name_owners(key, owners[value], name_optimizer)})")
        phrases[key] = " or ".join(clauses)
    return phrases


def _describe_further_value(key: str, value: str) -> str:
    if key in TITLED:
        return _title_choice(key, value)
    return value if value[:1].isdigit() else _describe_setting(key, {key: value})


def _name_owners(key: str, choices: Sequence[str], name_optimizer: NameOptimizer) -> str:
    owner = find_owner(key)
    if owner == OPTIMIZER:
        return listed(map(name_optimizer, short_names(choices)), 4)
    return listed([_title_choice(owner, choice) for choice in choices], 4)


def _title_choice(key: str, choice: str) -> str:
    return read_titles(key.removesuffix(".name")).get(choice, short_name(choice))


def describe_evaluated(runs: Sequence[Run], metric: str) -> str:
    """Return the model of which a metric was measured in some runs."""
    prefix, plain = split_prefix(metric)
    if prefix and any(each.name == plain for run in runs for each in run.metrics):
        return EVALUATED[prefix]
    return " or ".join(dict.fromkeys(MODELS.get(run.evaluated, f"the {run.evaluated}") for run in runs))


def describe_group(group: Group, name_optimizer: NameOptimizer = str) -> str:
    """Return the caption of a sweep or a tuning, in one line."""
    if not group.tuning:
        return describe_runs(group.runs, name_optimizer)
    records = group.tuning.records
    setups = [setup for record in records for setup in record.standings.setups]
    ending = "tuned separately for each point" if len(records) > 1 else "tuned"
    return _write_line(setups, group.runs, name_optimizer, ending)


def describe_configurations(configurations: Sequence[Configuration], name_optimizer: NameOptimizer = str) -> str:
    """Return the caption of some configurations, which may be final runs of tunings."""
    runs, swept_runs, setups = list[Run](), list[Run](), list[Setup]()
    for configuration in configurations:
        runs += configuration.runs
        if configuration.record:
            setups.append(configuration.record.find_setup(configuration.name))
        else:
            swept_runs += configuration.runs
    return _write_line([*setups, *read_setups(swept_runs)], runs, name_optimizer, _count_seeds(runs))


def describe_runs(runs: Sequence[Run], name_optimizer: NameOptimizer = str) -> str:
    """Return the caption of runs that no search has made."""
    return _write_line(read_setups(runs), runs, name_optimizer, _count_seeds(runs))


def _write_line(setups: Sequence[Setup], runs: Sequence[Run], name_optimizer: NameOptimizer, ending: str) -> str:
    parts = describe_experiment(setups, name_optimizer)
    shared = find_shared(setups)
    if shared.get(CLOCK) == "wall":
        parts += ["wall clock", describe_sharing(runs) or ""]
    elif shared.get(CLOCK) == "virtual":
        parts.append(_describe_simulated_time(shared))
    return " · ".join(filter(None, [*parts, ending]))


def _describe_simulated_time(shared: Settings) -> str:
    law = shared.get("cluster.step.law")
    if law is None:
        return "simulated time"
    variation = {"deterministic": "0", "exponential": "1", "trace": None}.get(law, shared.get("cluster.step.cv"))
    return f"simulated time ({law} step times, cv {variation})" if variation else f"simulated time ({law} step times)"


def _count_seeds(runs: Sequence[Run]) -> str:
    seeds = sorted({run.seed for run in runs})
    return f"{len(seeds)} seeds" if len(seeds) > 1 else f"seed {seeds[0]}"
