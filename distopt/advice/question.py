"""What `distopt advise` is asked: the model and the cluster, the candidate methods, and the settings of the search."""

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from distopt.config import check_overrides, compose, validate
from distopt.config.overrides import canonical, exists, parse
from distopt.config.quoting import single
from distopt.config.spaces import searched
from distopt.errors import ConfigError, listed
from distopt.settings import number, problem
from distopt.tuning import settings as tuning
from distopt.tuning.contenders import Contender, as_point, contenders, last
from distopt.tuning.settings import Settings
from distopt.tuning.tuned import Words

#: one each of data-parallel SGD, local SGD, asynchronous, buffered and gossip methods
USUAL = ("synchronous", "diloco", "agn", "fedbuff", "sgp")
FEDERATED = ("fedavg", "fedadam", "scaffold", "fedbuff")  # where clients are sampled or weighted
NON_IID = ("dirichlet", "key")  # partitions for which SCAFFOLD is a candidate too
#: searched beside the learning rate. The paper's outer momentum needs many rounds; with none, DiLoCo is local SGD.
SPACES = {"diloco": ("optimizer.learning_rate=1", "optimizer.momentum=0.5,0,0.8")}
DEFAULTS = ("trials=8", "seeds=1", "sampler=coordinate")  # of each window
OF_TUNE_ALONE = ("within", "reference", "sampler", "pruner", "searches", "sampler_seed", "restarts")
MINUTES, OUTPUT = "minutes", "output=advice"


class Question(NamedTuple):
    """A checked command line."""

    words: Words  # the overrides of runs that all methods share
    methods: Sequence[Contender]
    unfit: Mapping[str, str]  # why other candidates cannot run
    settings: Settings
    minutes: float | None = None  # of real time, after which no more trials start

    def own(self, method: Contender, *more: str) -> Words:
        """Return what a run needs beside `words` to be a method with more overrides."""
        own = [word for word in method.words if word not in self.words and not word.startswith(("hydra.", "output="))]
        return tuple(last([*own, *more]))

    def given(self, *keys: str) -> bool:
        """Return whether the user has set a key, or one below it."""
        words = {word.lstrip("+") for method in self.methods for word in (*method.words, *method.given)}
        return any(word.startswith(keys) for word in words)

    def changed(self, *words: str) -> "Question":
        """Return the question with other values of shared settings."""
        methods = [each._replace(words=tuple(last([*each.words, *words]))) for each in self.methods]
        return self._replace(words=tuple(last([*self.words, *words])), methods=methods)

    def without(self, unfit: Mapping[str, str]) -> "Question":
        """Return the question without methods that cannot run; raises ConfigError if none is left."""
        if not (methods := [each for each in self.methods if each.label not in unfit]):
            raise ConfigError(next(iter(unfit.values())))
        return self._replace(methods=methods, unfit={**self.unfit, **unfit})


def ask(overrides: Sequence[str], folder: str | None = None) -> Question:
    """Return the question of a command line; raises ConfigError."""
    settings, minutes, words = _settings(last(single(overrides)))
    named = [word for word in words if word.startswith("optimizer=")]
    words = [word for word in words if word not in named]
    if settings.target is None:
        words = [word for word in words if not word.startswith(("name=", "held_out="))]  # no run is made
    else:
        words = last([OUTPUT, *words, "launcher=sim"])
    shared = [word for word, each in zip(words, parse(words), strict=True) if not (searched(each) or _of_method(word))]
    config: Any = compose(shared, folder)
    if named:
        check_overrides(canonical(named, folder), folder)
    names = as_point(canonical(named, folder))["optimizer"].split(",") if named else _candidates(config)
    methods, unfit = [], {}
    for name, own in _dealt(names, words, folder).items():
        if settings.target is not None:
            own = last([*SPACES.get(name, ()), *own])
        try:
            methods += _method(own, folder, config, trains=settings.target is not None)
        except ConfigError as error:
            unfit[name] = error.problems[0]
    common = [word for word in methods[0].words if all(word in each.words for each in methods)] if methods else []
    common = [word for word in common if not (_of_method(word) or word.startswith(("hydra.", "output=")))]
    common = last([*common, *(word for word in shared if word.startswith(("workers=", "clients.")))])
    return Question(tuple(common), methods, {}, settings, minutes).without(unfit)


def _of_method(word: str) -> bool:
    return word.lstrip("+").startswith("optimizer")


def _settings(words: Sequence[str]) -> tuple[Settings, float | None, list[str]]:
    """Return the settings of the search, its time budget, and the overrides of runs."""
    given = as_point(words)
    if "resume" in given:
        raise ConfigError(
            f"resume={given['resume']}: advice is for runs that have not begun; give its settings instead"
        )
    if foreign := [key for key in OF_TUNE_ALONE if key in given]:
        raise ConfigError(
            [f"{key}={given[key]}: only `distopt tune` has this setting; leave it out" for key in foreign]
        )
    settings, rest = tuning.read(last([*DEFAULTS, *(word for word in words if not word.startswith(f"{MINUTES}="))]))
    minutes = parse([f"{MINUTES}={given[MINUTES]}"])[0].value() if MINUTES in given else None
    if minutes is not None and (told := problem(MINUTES, minutes, number(0, above=True))):
        raise ConfigError(told)
    if settings.share:
        raise ConfigError(f"target={settings.target}: give a value of the metric, such as target={settings.share:g}")
    if settings.target is None:
        if idle := [key for key in (*tuning.CHECKS, MINUTES) if key in given and key != "target"]:
            raise ConfigError(f"{idle[0]}={given[idle[0]]}: nothing is trained without a target; add target=VALUE")
    elif given.get("launcher", "sim") != "sim":
        raise ConfigError(f"launcher={given['launcher']}: advice is measured in simulation; leave it out")
    return settings, minutes, rest


def _candidates(config: Any) -> Sequence[str]:
    if config.clients.share != 1 or config.clients.weighting != "equal":
        return FEDERATED
    return (*USUAL, "scaffold") if config.dataset.get("partition") in NON_IID else USUAL


def _dealt(names: Sequence[str], words: Sequence[str], folder: str | None) -> dict[str, list[str]]:
    """Return each optimizer's overrides; a setting that only some of them have is for those."""
    found = {}
    for name in names:
        chosen = [f"optimizer={name}"]
        own = [key for key in as_point(words) if key.startswith("optimizer")]
        lacking = [key for key in own if not exists(compose(chosen, folder), key)]
        found[name] = [*chosen, *(word for word in words if word.partition("=")[0] not in lacking)]
    if unused := [word for word in words if not any(word in own for own in found.values())]:
        raise ConfigError(f"{unused[0]}: none of {listed(names)} has this setting; name an optimizer that has it")
    return found


def _method(words: Sequence[str], folder: str | None, config: Any, *, trains: bool) -> list[Contender]:
    """Return the contenders of an optimizer; raises ConfigError.

    A method without rounds cannot sample clients. Its throughput is that of as many workers as train at a time.
    """
    try:
        return contenders(words, folder)
    except ConfigError:
        if trains or config.clients.share == 1 or config.dataset.get("partition") == "key":
            raise
        plain = validate(compose([word for word in words if not _of_method(word)] + ["optimizer=fedavg"], folder))
    at_once = max(1, int(round(plain["workers"] * plain["clients"]["share"], 9)))
    return contenders([*words, f"workers={at_once}", "clients.share=1", "clients.weighting=equal"], folder)
