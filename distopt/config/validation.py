"""Checking a configuration: all its problems at once, before anything starts."""

from collections.abc import Callable, Mapping
from typing import Any

from omegaconf import MISSING, DictConfig, OmegaConf
from omegaconf.errors import OmegaConfBaseException

from distopt import cluster, datasets, trackers
from distopt.choices import packaged
from distopt.compat.settings import completed
from distopt.config.overrides import GROUPS, unknown
from distopt.errors import ConfigError, listed
from distopt.files.untrusted import reason
from distopt.launchers.ray.transport import faults
from distopt.settings import (
    FLAG,
    PATH,
    TEXT,
    WORD,
    Check,
    count,
    flat,
    list_of,
    number,
    one_of,
    or_null,
    problem,
    shown,
    whole,
    without_tune,
)

MOST_WORKERS = 1_000_000
#: of the groups in stored settings and labels, whatever order Hydra composes them in
ORDER = {group: place for place, group in enumerate(dict.fromkeys(("topology", *GROUPS)))}
MANY = 3  # missing parts that are named one by one
FOLDER = PATH._replace(words="the name of a folder")
NAME = Check(
    "a folder name without /, of at most 200 bytes",
    lambda v: PATH.accepts(v) and len(v.encode()) <= 200 and v.isprintable() and "/" not in v and v not in (".", ".."),
)
SHARE, POSITIVE = number(0, 1), number(0, above=True)
DEVICES = Check("a whole number from 1 to 64", whole(1, 64).accepts)
KNOWN_TRACKERS = list_of(one_of(*trackers.NAMES), f"a list of some of {', '.join(trackers.NAMES)}", different=True)

CHECKS: Mapping[str, Check] = {
    "workers": count(1, MOST_WORKERS),
    "epochs": or_null(number(0, above=True, most=1e9)),
    "steps": or_null(whole(1)),
    "tokens": or_null(whole(1)),
    "batch_size": whole(1),
    "micro_batch_size": or_null(whole(1)),
    "label_smoothing": number(0, 1, below=True),
    "held_out": or_null(one_of(*datasets.PARTS)),
    "seed": whole(0),
    "seeds": or_null(list_of(whole(0), "a list of different whole numbers >= 0,", different=True, least=1)),
    "on_bad_commit": one_of("stop", "drop", "restart"),
    "output": FOLDER,
    "name": or_null(NAME),
    "trackers": KNOWN_TRACKERS,
    "trackers_output": or_null(FOLDER),
    "resume": or_null(PATH._replace(words="the folder of a run")),
    "trust_code": FLAG,
    "init_from": or_null(PATH._replace(words="the folder of a run, or a safetensors file")),
    "refit_preprocessing": FLAG,
    "conversion_check": one_of("error", "warn"),
    "adapter.channels": or_null(one_of("auto", "first", "last")),
    "adapter.outputs": one_of("auto", "logits", "probabilities"),
    "adapter.classes_as_vocabulary": FLAG,
    "adapter.bos": FLAG,
    "adapter.id2label": FLAG,
    "teacher": or_null(PATH._replace(words="the folder of a run")),
    "distillation.temperature": POSITIVE,
    "distillation.share": SHARE,
    "clients.share": number(0, 1, above=True),
    "clients.weighting": one_of("equal", "samples"),
    "clients.epochs": or_null(POSITIVE),
    "clients.legacy": FLAG,
    "checkpoint.every": or_null(whole(1)),
    "checkpoint.seconds": or_null(POSITIVE),
    "evaluate.points": whole(1),
    "evaluate.every": or_null(whole(1)),
    "evaluate.start": or_null(POSITIVE),
    "evaluate.growth": number(1.001),
    "evaluate.samples": whole(1),
    "evaluate.share": or_null(number(0, 1, above=True, below=True)),
    "evaluate.average": or_null(one_of("ema", "polyak")),
    "evaluate.decay": number(0, 1, below=True),
    "evaluate.clients": or_null(FLAG),
    "evaluate.replicas": FLAG,
    "stop.updates": or_null(whole(1)),
    "stop.seconds": or_null(POSITIVE),
    "stop.accuracy": or_null(number(0, above=True, most=1)),
    "stop.loss": or_null(number()),
    "stop.metric": or_null(WORD._replace(words="the name of a metric")),
    "stop.target": or_null(number()),
    "stop.hold": or_null(number(1)),
    "stop.deadline": or_null(POSITIVE),
    "model.precision": one_of("float32", "bf16"),
    "model.sharding": one_of("none", "fsdp", "tensor"),
    "model.statistics": one_of("recompute", "average", "local"),
    "optimizer.window": whole(1),
    "local.learning_rate": POSITIVE,
    "local.momentum": SHARE,
    "local.b1": number(0, 1, below=True),
    "local.b2": number(0, 1, below=True),
    "local.decay": SHARE,
    "local.warmup": whole(0),
    "local.adam_learning_rate": POSITIVE,
    "local.rms": or_null(POSITIVE),
    "local.adam": or_null(list_of(TEXT, "a list of patterns of parameters' names")),
    "local.stacked": list_of(TEXT, "a list of patterns of parameters' names"),
    "local.eps": number(0),
    "local.eps_in_sqrt": FLAG,
    "local.initial_accumulator_value": number(0),
    "local.on_pull": one_of("keep", "reset"),
    "matmul_precision": or_null(one_of("default", "high", "highest", "bfloat16", "tensorfloat32", "float32")),
    "launcher.workers_per_actor": or_null(whole(1)),
    "launcher.gpus_per_actor": or_null(number(0)),
    "launcher.cpus_per_actor": POSITIVE,
    "launcher.servers": whole(1),
    "launcher.consistency": one_of("snapshot", "per_shard"),
    "launcher.exchange": one_of("server", "allreduce"),
    "launcher.placement": one_of("PACK", "SPREAD", "STRICT_PACK", "STRICT_SPREAD"),
    "launcher.object_store_bytes": or_null(whole(75 * 2**20)),
    "launcher.log_to_driver": FLAG,
    "launcher.timeout": POSITIVE,
    "launcher.on_server_loss": one_of("fail", "restore"),
    "launcher.on_worker_loss": one_of("fail", "continue", "replace"),
    "launcher.chaos": faults.CHECK,
    "launcher.width": or_null(whole(1)),
    "launcher.devices_per_worker": DEVICES,
}


def from_plain(plain: Any) -> DictConfig:
    """Return a whole configuration, given as plain containers, as `validate` takes it.

    Raises:
        ConfigError: it is none.
    """
    if not isinstance(plain, Mapping):
        raise ConfigError(
            f"{plain!r} is no configuration; give overrides such as ['optimizer=agn'], or settings by name"
        )
    try:
        return OmegaConf.create(dict(plain))
    except OmegaConfBaseException as error:
        key = getattr(error, "full_key", None) or "the configuration"
        raise ConfigError(f"{key}: {reason(error)}; give numbers, texts, lists and mappings") from None


def validate(config: DictConfig) -> dict[str, Any]:
    """Check values and their combinations, and return the configuration as plain containers.

    Raises:
        ConfigError: with all problems found.
    """
    try:
        plain = _plain(config)
    except (OmegaConfBaseException, RecursionError) as error:
        key = getattr(error, "full_key", None)
        raise ConfigError(f"{key or 'the configuration'}: cannot be resolved ({reason(error)})") from None
    problems = _strange(plain)
    for key, check in CHECKS.items():
        group, _, name = key.rpartition(".")
        node = plain[group] if group else plain
        if name in node and (words := problem(key, node[name], check)):
            problems.append(words)
    problems += datasets.check_settings(plain["dataset"], tokenized=plain["model"]["name"] == "hf")
    problems += cluster.check_settings(plain["cluster"])
    problems += _unlimited(plain)
    problems += _refused(plain, sound=not problems)
    if problems:
        raise ConfigError(problems)
    return plain


def _plain(config: DictConfig) -> dict[str, Any]:
    """Resolve interpolations; refuse a configuration in which a part is missing or of the wrong kind."""
    given: Any = OmegaConf.to_container(config, resolve=True)
    plain = completed(without_tune(given))
    parts = [*GROUPS[:-1], *(key for key, value in packaged("config").items() if isinstance(value, dict))]
    if wrong := [key for key in parts if plain.get(key) and not isinstance(plain[key], dict)]:
        raise ConfigError([f"{key}={shown(plain[key])} must hold settings by name" for key in wrong])
    problems = [
        f"{group}.{key} is missing: {group}={plain[group].get('name')} needs it"
        for group in ("launcher", "dataset")
        for key, value in (plain.get(group) or {}).items()
        if value == MISSING
    ]
    problems = problems or _incomplete(plain)
    names = [group for group in GROUPS[:-1] if plain.get(group) and not isinstance(plain[group].get("name"), str)]
    if problems := problems or [f"{group}.name={shown(plain[group].get('name'))} must be a name" for group in names]:
        raise ConfigError(problems)
    if "window" not in plain["optimizer"]:
        raise ConfigError(
            f"optimizer.window is missing: add `window: 10` to the file of optimizer={plain['optimizer']['name']}"
        )
    if missing := [key for key, value in flat(plain).items() if value == MISSING]:
        raise ConfigError([f"{key} is missing; give it a value" for key in missing])
    return {key: plain[key] for key in sorted(plain, key=lambda key: ORDER.get(key, -1))}


def _incomplete(config: Mapping[str, Any]) -> list[str]:
    """Return one problem for each missing part of a configuration."""
    absent = [group for group in GROUPS if group != "experiment" and not config.get(group)]
    for key, value in packaged("config").items():
        if key not in config:
            absent.append(key)
        elif isinstance(value, dict):
            absent += [f"{key}.{name}" for name in value if name not in (config[key] or {})]
    if len(absent) > MANY:
        return [f"{listed(absent, MANY)} are missing; `distopt.config.compose(['optimizer=agn'])` makes a whole one"]
    return [f"{key} is missing; the packaged configuration has it" for key in absent]


def _strange(plain: Mapping[str, Any]) -> list[str]:
    """Return a problem for each key that nothing reads; factories check the keys of their own groups."""
    top = packaged("config")
    known: dict[str, Mapping[str, Any]] = {key: value for key, value in top.items() if isinstance(value, dict)}
    known["launcher"] = packaged(f"launcher/{plain['launcher']['name']}")
    problems = [unknown(key, key, [*top, *GROUPS], "key") for key in plain if key not in {*top, *GROUPS}]
    for group, keys in known.items():
        problems += [unknown(f"{group}.{key}", key, [*keys], "key") for key in plain[group] if key not in keys]
    return problems


def _unlimited(plain: Mapping[str, Any]) -> list[str]:
    """Return a problem if nothing would ever end the run."""
    criteria = dict(plain["stop"])
    if without_data := plain["dataset"]["name"] == "none":
        del criteria["accuracy"]  # without data there is no accuracy
    criteria = {key: value for key, value in criteria.items() if key not in ("metric", "hold", "deadline")}
    budgets = [plain["steps"], plain["tokens"], None if without_data else plain["epochs"]]
    endless = all(value is None for value in budgets) and all(value is None for value in criteria.values())
    if endless and plain["launcher"]["name"] != "replay":
        why = "dataset=none has no epochs" + " and no accuracy" * (plain["stop"]["accuracy"] is not None)
        ways = ", ".join(f"stop.{key}" for key in criteria)
        return [f"{why if without_data else 'epochs=null'}: set steps or one of {ways}"]
    return []


def _refused(plain: Mapping[str, Any], *, sound: bool) -> list[str]:
    """Return the problems that the factories of local method, schedule, optimizer and topology find.

    If all values are `sound`, what the exchange mode lacks is refused first, with its reason from the support table.
    """
    import optax

    from distopt import local, modes, optimizers, schedules
    from distopt.models import hf
    from distopt.training import support

    def rules() -> None:
        if sound:
            bare = optimizers.build(plain["optimizer"], optax.identity(), plain["workers"])
            support.require(plain, modes.select(plain, peers=bool(bare.peers), regions=bool(bare.above)))
        if plain["dataset"].get("partition") != "key":  # else the data tell how many workers there are
            checked = plain if sound else {**plain, "clients": None}
            optimizers.topology_of(plain, optimizers.from_config(checked, optax.identity()))

    problems = hf.check_settings(plain["model"])
    if plain["steps"] is not None and plain["tokens"] is not None:
        problems.append(f"steps={plain['steps']} tokens={plain['tokens']}: two budgets; set one of them")
    factories: list[Callable[[], Any]] = [
        lambda: local.build(plain["local"]),
        lambda: schedules.build(plain["schedule"]),
    ]
    if CHECKS["workers"].accepts(plain["workers"]):  # else that is told, and an optimizer may compute with it
        factories.append(rules)
    for build in factories:
        try:
            build()
        except ConfigError as error:
            problems += error.problems
    return problems
