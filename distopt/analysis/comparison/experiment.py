"""The experiment that some runs share, in words: the one source of the captions of screens, figures and tables."""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from functools import cache

from distopt.analysis.comparison.contenders import RELEASE
from distopt.analysis.comparison.contention import describe_sharing
from distopt.analysis.comparison.grouping import (
    EXECUTION,
    Group,
    describe_unequal,
    flatten,
    settings,
    with_names,
)
from distopt.analysis.names import short_names
from distopt.analysis.tuning.record import Record, is_set_by_search
from distopt.errors import listed
from distopt.records import EVALUATED, split_prefix
from distopt.runs.code import remove_folder
from distopt.runs.identity import remove_hashes
from distopt.runs.results import Run
from distopt.schema import BUDGETS, GROUPS, SAMPLE_BUDGETS, find_idle
from distopt.schema.choices import descriptions, list_parents, packaged, read_default_choices
from distopt.schema.titles import PARTITION, TITLED, find_title, list_titled_keys, title_setting
from distopt.settings import flat

NameOptimizer = Callable[[str], str]
Settings = Mapping[str, str]
WINDOW, INNER, CLUSTER = "optimizer.window", "local.name", "cluster.name"
FACTORY = "dataset.factory"
GLOBAL_MODEL = "the global model"
MODELS = {"center": GLOBAL_MODEL, "workers' mean": "the average of the workers' models"}  # by `Run.evaluated`
#: named even at their defaults, in this order
ALWAYS = ("dataset.name", PARTITION, "model.name", "workers", CLUSTER, INNER, "batch_size", WINDOW, *BUDGETS)
#: beginnings of the keys that a caption gives in other words, or that a run records without being told
IMPLIED = ("clock", "optimizer.name", "launcher.name", "held_out", FACTORY, EXECUTION, RELEASE)
#: beginnings of the keys that concern several workers only
DISTRIBUTION = (
    *("workers", WINDOW, PARTITION, "dataset.alpha", "budget"),
    *("cluster.network.", "cluster.server.", "launcher.exchange"),
)


def describe_experiment(
    runs: Sequence[Run],
    name_optimizer: NameOptimizer = str,
    searched: Collection[str] = (),
    request: Settings | None = None,
) -> list[str]:
    """Return a phrase for each setting that runs share, that has an effect, and that is basic or not at its default.

    Args:
        runs: whose settings are read.
        name_optimizer: returns the title of an optimizer within a sentence.
        searched: the keys whose values were chosen, and so are results.
        request: if a search has made runs, what the user asked for; it replaces what the search has set for itself.
    """
    shared = _name_files(_find_shared(runs), runs)
    if request is not None:
        shared = {key: value for key, value in shared.items() if not is_set_by_search(key)}
        shared |= {key: value for key, value in request.items() if is_set_by_search(key)}
    in_rows = list_titled_keys(map(settings, runs)) - list_titled_keys([shared])
    phrases = describe_settings({key: shared[key] for key in shared if key not in searched and key not in in_rows})
    return phrases if INNER in shared else [*phrases, *_list_inner_optimizers(runs, name_optimizer)]


def describe_settings(shared: Settings) -> list[str]:
    """Do the same for some settings, by dotted key."""
    shared = {key: remove_hashes(value) for key, value in shared.items()}
    phrases, titled = {}, set[str]()
    if FACTORY in shared:  # as typed: `dataset=./task.py:data` also stands for `dataset.kind=auto`
        phrases["dataset.name"] = remove_folder(shared[FACTORY])
        titled.update(["dataset.kind"] if shared.get("dataset.kind") == "auto" else [])
    for key in TITLED:
        if title := find_title(key, shared):
            phrases[key] = _spell_setting(key, title.text) if key == INNER else title.text
            titled.update(title.keys[1:])
    named = [key for key in ALWAYS if key in shared and (key != PARTITION or not _is_default(key, shared))]
    changed = [key for key in shared if not (key in ALWAYS or key.startswith(IMPLIED) or _is_default(key, shared))]
    keys = [key for key in (*named, *changed) if key not in titled and shared[key] not in ("", "none")]
    return list(dict.fromkeys(phrases.get(key) or _spell_setting(key, shared[key]) for key in keys))


def _spell_setting(key: str, value: str) -> str:
    value = remove_folder(value)
    return value if key in ("dataset.name", "model.name") else title_setting(key, value)


def describe_evaluated(runs: Sequence[Run], metric: str) -> str:
    """Return the model of which a metric was measured in some runs."""
    prefix, plain = split_prefix(metric)
    if prefix and any(each.name == plain for run in runs for each in run.metrics):
        return EVALUATED[prefix]
    return " or ".join(dict.fromkeys(MODELS.get(run.evaluated, f"the {run.evaluated}") for run in runs))


def _find_shared(runs: Sequence[Run]) -> dict[str, str]:
    """Return the settings with one value in all the runs on which they have an effect."""
    every = [(settings(run), _list_idle(run)) for run in runs]
    unmet = [find_idle(flat(run.config)) for run in runs]
    shared = {}
    for key in dict.fromkeys(key for own, _ in every for key in own):
        if all(key in keys for keys in unmet):
            continue
        values = {own.get(key) for own, idle in every if not key.startswith(idle)}
        if len(values) == 1 and (value := values.pop()) is not None:
            shared[key] = value
    if runs and all(run.clients == 1 for run in runs):
        shared["workers"] = "1"
    return shared


def _name_files(shared: Settings, runs: Sequence[Run]) -> dict[str, str]:
    """Return shared settings with the first run's file names before their hashes."""
    named = with_names(runs[:1])[0] if runs else {}
    return {key: named.get(key, value) if value.startswith("@") else value for key, value in shared.items()}


def is_alone(run: Run) -> bool:
    """Return whether one worker has trained, although the configuration names several."""
    return bool(run.clients == 1 < run.config["workers"])


def _list_idle(run: Run) -> tuple[str, ...]:
    """Return the beginnings of the keys whose values say nothing about a run."""
    own = settings(run)
    budgets = [key for key in SAMPLE_BUDGETS if key in own]
    idle = budgets[1:]
    if own.get("dataset.name") == "none":
        idle += ["epochs", "batch_size", "evaluate.samples"]
    if "clients.epochs" in own:
        idle.append(WINDOW)
    if is_alone(run):
        idle += DISTRIBUTION
    return tuple(idle)


def _is_default(key: str, shared: Settings) -> bool:
    """Return whether a setting has the value of its packaged file. One that follows from others counts as such."""
    return any("${" in default or _is_equal(default, shared[key]) for default in _list_defaults(key, shared))


def _list_defaults(key: str, shared: Settings) -> list[str]:
    """Return the default of a setting. Where the choice of its group does not give one, those of all choices."""
    group, _, name = key.partition(".")
    if group not in GROUPS:
        return _look_up(["config"], key)
    if name == "name":
        return [read_default_choices()[group]]
    owner, _, last_name = key.rpartition(".")  # a choice within a choice, such as `compression.commits`
    return (
        _look_up(_locate_choice(shared.get(f"{group}.name"), [group]), name)
        or _look_up(_locate_choice(shared.get(f"{owner}.name") if last_name != "name" else None, GROUPS), last_name)
        or _look_up([f"{group}/{choice}" for choice in descriptions(group)], name)
    )


def _locate_choice(choice: str | None, groups: Iterable[str]) -> list[str]:
    return [f"{group}/{choice}" for group in groups if choice in descriptions(group)]


def _look_up(files: Iterable[str], key: str) -> list[str]:
    return [defaults[key] for defaults in map(_read_defaults, files) if key in defaults]


def _is_equal(default: str, value: str) -> bool:
    try:
        return float(default) == float(value)  # YAML 1.1 reads 1e9 as text
    except ValueError:
        return default == value or default == "auto"


@cache
def _read_defaults(file: str) -> Settings:
    """Return the settings of a packaged file, with those of the files that it extends."""
    group, _, choice = file.partition("/")
    defaults: dict[str, str] = {}
    for parent in list_parents(file) if choice else ():
        defaults |= _read_defaults(f"{group}/{parent}")
    own = packaged(file)
    is_global = bool(choice) and "name" not in own and group in own  # as after `# @package _global_`
    return defaults | dict(flatten(own[group] if is_global else own))


def _list_inner_optimizers(runs: Sequence[Run], name_optimizer: NameOptimizer) -> list[str]:
    """Return who steps with which inner optimizer, unless an optimizer has several, which its rows then name."""
    users: dict[str, dict[str, None]] = {}
    for run in runs:
        users.setdefault(settings(run)[INNER], {})[run.optimizer] = None
    if sum(map(len, users.values())) > len({run.optimizer for run in runs}):
        return []
    clauses = []
    for inner, optimizers in users.items():
        title = find_title(INNER, {INNER: inner})
        names = listed(map(name_optimizer, short_names(list(optimizers))), 4)
        clauses.append(f"{title.text if title else remove_folder(inner)} ({names})")
    return [f"inner optimizer {' or '.join(clauses)}"] if clauses else []


def _describe_tuned(runs: Sequence[Run], name_optimizer: NameOptimizer, records: Sequence[Record]) -> list[str]:
    """Return the experiment that some tunings were asked for, given their final runs."""
    searched = set().union(*(record.searched for record in records))
    request = dict(set.intersection(*(set(record.request.items()) for record in records)))
    return describe_experiment(runs, name_optimizer, searched, request)


def caption(runs: Sequence[Run], name_optimizer: NameOptimizer = str, records: Sequence[Record] = ()) -> str:
    """Return one line with the experiment, the clock and the seeds; `records` are those of the tunings among the runs.

    For a sweep, it also has the settings in which the optimizers differ.
    """
    if records:
        parts = _describe_tuned(runs, name_optimizer, records)
    else:
        unequal = listed(describe_unequal(runs, name_optimizer), 2)
        parts = [*describe_experiment(runs, name_optimizer), unequal]
    parts += _describe_clock(runs)
    seeds = sorted({run.seed for run in runs})
    parts.append(f"{len(seeds)} seeds" if len(seeds) > 1 else f"seed {seeds[0]}")
    return " · ".join(filter(None, parts))


def describe_group(group: Group, name_optimizer: NameOptimizer = str) -> str:
    """Return the caption of a sweep or a tuning. A tuning whose runs were removed knows only its workload."""
    if not group.tuning:
        return caption(group.runs, name_optimizer)
    if not group.runs:
        return group.tuning.caption
    parts = _describe_tuned(group.runs, name_optimizer, group.tuning.records)
    parts += _describe_clock(group.runs)
    parts.append("tuned separately for each point" if group.tuning.records[1:] else "tuned")
    return " · ".join(filter(None, parts))


def _describe_clock(runs: Sequence[Run]) -> list[str]:
    shared = _find_shared(runs)
    if shared.get("clock") == "wall":
        return ["wall clock", describe_sharing(runs) or ""]
    if shared.get("clock") != "virtual":
        return []
    law = shared.get("cluster.step.law")
    variation = {"deterministic": "0", "exponential": "1"}.get(law or "", shared.get("cluster.step.cv", "?"))
    return [f"simulated time ({law} step times, cv {variation})" if law else "simulated time"]
