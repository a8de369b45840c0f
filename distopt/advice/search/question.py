"""What `distopt advise` is asked: the model and the cluster, the candidate methods, and the settings of the search."""

import math
from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any, NamedTuple

from distopt.analysis.names import tell_apart
from distopt.config import request, validate
from distopt.errors import ConfigError, listed
from distopt.optimizers import read_own_title
from distopt.rules.synchrony import BARRIER
from distopt.schema.dataset import find_scheme
from distopt.schema.overrides import NO_OVERRIDES, Overrides
from distopt.search.tuning import settings as tuning
from distopt.search.tuning.contenders import Contender, build_contenders
from distopt.search.tuning.settings import Settings
from distopt.search.tuning.workload import enter_methods
from distopt.settings import number, problem
from distopt.training.pipeline.stages import unwrapped
from distopt.training.spec.resolve import resolve_exchange

#: one each of data-parallel SGD, local SGD, asynchronous, buffered and gossip methods
USUAL = ("synchronous", "diloco", "agn", "fedbuff", "sgp")
FEDERATED = ("fedavg", "fedadam", "scaffold", "fedbuff")  # where clients are sampled or weighted
DEFAULTS = Overrides({"trials": 12, "seeds": 1, "sampler": "coordinate"})  # of each window
OF_TUNE_ALONE = ("cost", "within", "reference", "sampler", "pruner", "searches", "sampler_seed", "restarts")
MINUTES, OUTPUT = "minutes", Overrides({"output": "advice"})


class Question(NamedTuple):
    """A checked command line."""

    overrides: Overrides  # of runs, as far as all methods share them
    methods: Sequence[Contender]
    unfit: Mapping[str, str]  # why other candidates cannot run
    settings: Settings
    minutes: float | None = None  # of real time, after which no more trials start
    easier: Sequence[float] = ()  # further targets, which stored curves answer

    @property
    def titles(self) -> dict[str, str]:
        """Those that the user's optimizers declare, by label."""
        titles = {method.label: read_own_title(method.config().optimizer.name) for method in self.methods}
        return {label: title for label, title in titles.items() if title}

    def spell_method(self, method: Contender, *more: Mapping[str, Any]) -> Overrides:
        """Return what a run needs beside the shared overrides to be a method with more overrides."""
        return method.overrides.subtract(self.overrides).without("hydra", "output").merge(*more)

    def given(self, *groups: str) -> bool:
        """Return whether the user has fixed a key or one below it, or has given its search space."""
        return any(method.overrides.merge(dict.fromkeys(method.given)).select(*groups) for method in self.methods)

    def add_overrides(self, more: Mapping[str, Any]) -> "Question":
        """Return the question with other values of shared settings."""
        methods = [method.add_overrides(more) for method in self.methods]
        return self._replace(overrides=self.overrides.merge(more), methods=methods)

    def without(self, unfit: Mapping[str, str]) -> "Question":
        """Return the question without methods that cannot run; raises ConfigError if none is left."""
        if not (methods := [each for each in self.methods if each.label not in unfit]):
            raise ConfigError(next(iter(unfit.values())))
        return self._replace(methods=methods, unfit={**self.unfit, **unfit})


def ask(arguments: Sequence[str], folder: str | None = None) -> Question:
    """Return the question of a command line; raises ConfigError."""
    arguments, easier = _split_targets(arguments)
    settings, minutes, overrides = read_request(arguments, folder)
    trains = settings.target is not None
    shared = overrides.filter(lambda key: key != "optimizer")
    problem_overrides = shared.subtract(request.divide_request(shared).spaces).without("optimizer")
    config: Any = request.compose_request(problem_overrides, folder)
    methods = {
        name: Overrides({"optimizer": name}) for name in list_optimizers(overrides, folder) or _candidates(config)
    }
    if unused := request.find_unused(shared, list(methods.values()), folder):
        raise ConfigError(f"{unused}: none of {listed(methods)} has this setting; name an optimizer that has it")
    build = partial(_build_method, config=config, trains=trains)
    entrants = enter_methods(shared, methods, folder, build)
    labels = tell_apart([(method.label, method.overrides["optimizer"]) for method in entrants.contenders])
    contenders = [method._replace(label=label) for method, label in zip(entrants.contenders, labels, strict=True)]
    if trains:  # methods lend each other their settings, so all start from the same inner optimizer
        contenders = [method.lead_with(config.local.name) for method in contenders]
    question = Question(NO_OVERRIDES, contenders, {}, settings, minutes, easier).without(entrants.unfit)
    first, *others = (method.overrides for method in question.methods)
    common = first.intersect(*others).without("optimizer", "hydra", "output")
    return question._replace(overrides=common.merge(problem_overrides.select("workers", "clients")))


def _split_targets(arguments: Sequence[str]) -> tuple[list[str], list[float]]:
    """Return the arguments with only the first of several targets, and the others; raises ConfigError."""
    given = Overrides.parse(arguments).get("target", "")
    first, *others = given.split(",")
    if not others:
        return list(arguments), []
    try:
        _, *easier = values = [float(value) for value in (first, *others)]
    except ValueError:
        values = [math.nan]
    if not all(map(math.isfinite, values)):
        raise ConfigError(f"target={given}: give values of the metric, the hardest first, such as target=0.95,0.9")
    return [*arguments, f"target={first}"], [*dict.fromkeys(easier)]


def list_optimizers(overrides: Overrides, folder: str | None) -> list[str]:
    """Return the optimizers that the user has named; raises ConfigError."""
    if "optimizer" not in overrides:
        return []
    choices = request.expand_choices(Overrides({"optimizer": overrides["optimizer"]}), folder)
    return [choice["optimizer"] for choice in choices]


def read_request(arguments: Sequence[str], folder: str | None) -> tuple[Settings, float | None, Overrides]:
    """Return the settings of the search, its time budget, and the overrides of its runs; raises ConfigError."""
    given = request.parse_request(arguments)
    if "resume" in given:
        raise ConfigError(
            f"resume={given['resume']}: advice is for runs that have not begun; give its settings instead"
        )
    if foreign := [key for key in OF_TUNE_ALONE if key in given]:
        raise ConfigError(
            [f"{key}={given[key]}: only `distopt tune` has this setting; leave it out" for key in foreign]
        )
    settings, rest = tuning.read_settings(DEFAULTS.merge(given).without(MINUTES), folder)
    minutes = request.read_value(MINUTES, given[MINUTES]) if MINUTES in given else None
    if minutes is not None and (told := problem(MINUTES, minutes, number(0, above=True))):
        raise ConfigError(told)
    if settings.share:
        raise ConfigError(f"target={settings.target}: give a value of the metric, such as target={settings.share:g}")
    if settings.target is None:
        if idle := [key for key in (*tuning.CHECKS, MINUTES) if key in given and key != "target"]:
            raise ConfigError(f"{idle[0]}={given[idle[0]]}: nothing is trained without a target; add target=VALUE")
        rest = rest.without("name", "held_out")  # no run is made
    elif given.get("launcher", "sim") != "sim":
        raise ConfigError(f"launcher={given['launcher']}: advice is measured in simulation; leave it out")
    else:
        rest = OUTPUT.merge(rest, {"launcher": "sim"})
    return settings, minutes, request.normalize_request(rest, folder)


def _candidates(config: Any) -> Sequence[str]:
    if config.clients.share != 1 or config.clients.weighting == "samples":
        return FEDERATED
    return (*USUAL, "scaffold") if find_scheme(config.dataset).is_by_label else USUAL


def _build_method(overrides: Overrides, folder: str | None, *, config: Any, trains: bool) -> list[Contender]:
    """Return the contenders of an optimizer; raises ConfigError.

    Without a barrier, sampled clients cannot keep a state. The throughput of such a method is that of as many workers
    as train at a time, and it is trained with a new inner optimizer for each client.
    """
    overrides = overrides.filter(lambda key: key == "optimizer").merge(overrides)  # labels begin with it
    if config.clients.share == 1:
        return build_contenders(overrides, folder)
    needs_clients = trains or config.dataset.get("partition") == "key"
    try:
        contenders = build_contenders(overrides, folder)
        if unwrapped(resolve_exchange(validate(contenders[0].config()))).synchrony == BARRIER:
            return contenders
        if needs_clients:
            return build_contenders(overrides.merge({"local.on_pull": overrides.get("local.on_pull", "reset")}), folder)
    except ConfigError:
        if needs_clients:
            raise
    plain = validate(request.compose_request(overrides.without("optimizer").merge({"optimizer": "fedavg"}), folder))
    at_once = max(1, int(round(plain["workers"] * plain["clients"]["share"], 9)))
    unsampled: dict[str, Any] = {"workers": at_once, "clients.share": 1, "clients.weighting": "equal"}
    unsampled["cluster.server.colocated"] = False  # as for the sampled clients that these stand for
    return build_contenders(overrides.merge(unsampled), folder)
