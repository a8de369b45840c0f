"""Which features suit each exchange mode, and each other: one table for refusals, for their test and for the manual."""

from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

from distopt.errors import ConfigError
from distopt.rules import DistributedOptimizer, modes
from distopt.rules.modes import ModeName
from distopt.rules.synchrony import Synchrony
from distopt.runs.checkpoint_plan import AUTO
from distopt.schema.cluster import FASTER
from distopt.schema.simulated import COLLECTIVE
from distopt.settings import changed, flat


class Feature(NamedTuple):
    """Something that a configuration may ask for."""

    example: str  # overrides that ask for it
    off: Mapping[str, Any]  # by key, the value that does not
    asks: Callable[[Any], bool] = lambda value: True  # which other values do


class Refusal(NamedTuple):
    """Why a mode lacks a feature."""

    reason: str
    simulated: bool = False  # whether simulation has it all the same
    real: bool = False  # whether Ray has it all the same


class Conflict(NamedTuple):
    """Features that a way of streaming or of choosing clients excludes in every mode."""

    example: str  # overrides that ask for this way, with an optimizer that has a barrier
    off: Mapping[str, Any]
    holds: Callable[[Synchrony], bool]  # whether the rules exchange in this way, if a key is not off
    excludes: tuple[Feature, ...]
    reason: str
    simulated: tuple[Feature, ...] = ()  # that only Ray excludes


ON_LOSS = "launcher.on_worker_loss"
FEATURES = {
    "checkpoints": Feature(
        "checkpoint.every=5", dict.fromkeys(("checkpoint.every", "checkpoint.seconds")), lambda value: value != AUTO
    ),
    "replacement": Feature(f"{ON_LOSS}=replace", {ON_LOSS: "fail"}, {"replace"}.__contains__),
    "shrinking": Feature(f"{ON_LOSS}=continue", {ON_LOSS: "fail"}, {"continue"}.__contains__),
    "skipping": Feature("on_bad_commit=drop", {"on_bad_commit": "stop"}),
    "compression": Feature("compression=int8", {"compression.name": "none"}),
    "fragments": Feature("fragments.count=2", {"fragments.count": 1, "fragments.blend": 0}),
    "overlap": Feature("fragments.overlap=1", {"fragments.overlap": 0}),
    "quorum": Feature("quorum.size=3 quorum.grace=0.1", {"quorum.size": None, "quorum.grace": 0}),
    "robust": Feature("fold=median", {"fold.name": "mean"}),
    "attack": Feature("attack=sign_flip attack.attackers=1", {"attack.name": "none"}),
    "average": Feature("evaluate.average=polynomial", {"evaluate.average": None}),
    "statistics": Feature("model.norm=batch model.statistics=average", {"model.statistics": "recompute"}),
    "sampling": Feature("clients.share=0.75", {"clients.share": 1}),
    "weighting": Feature("clients.weighting=samples", {"clients.weighting": "equal"}, "samples".__eq__),
    "epochs": Feature("clients.epochs=1", {"clients.epochs": None}),
    "clock": Feature(
        "schedule=cosine schedule.clock=updates", {"schedule.clock": None}, {"updates", "samples"}.__contains__
    ),
    "team": Feature("launcher.devices_per_worker=2 launcher.actors_per_worker=2", {"launcher.actors_per_worker": 1}),
}
SHARDED = {"launcher.servers": 1, "cluster.server.count": 1}
ALL_REDUCED = {"launcher.exchange": "server", "cluster.network.collective": "server"}
#: the settings that choose a mode, each with the value that leaves it
CHOSEN_BY: dict[ModeName, Mapping[str, Any]] = {"shards": SHARDED, "allreduce": ALL_REDUCED}

REFUSED: dict[ModeName, dict[str, Refusal]] = {
    "server": {},
    "shards": {
        "shrinking": Refusal("a follower may lack its shard of a lost worker's last commit", simulated=True),
        "fragments": Refusal("each commit must reach all shards, and a fragment does not", simulated=True),
        "sampling": Refusal("the state of a client is kept as a whole, not by shards", simulated=True),
    },
    "allreduce": {
        "shrinking": Refusal("a collective cannot continue without one of its processes", simulated=True),
        "quorum": Refusal("all-reduce needs a barrier over all workers"),
        "sampling": Refusal("no server keeps the center and the state of absent clients"),
        "team": Refusal("a process joins one group of collectives, that of all workers or that of its own worker"),
    },
    "regions": {
        "shrinking": Refusal("a region may lose all its workers, and no other takes over their budgets"),
        "fragments": Refusal("a region merges the whole global center, not a fragment"),
        "overlap": Refusal("regional servers overlap their own exchanges; those of workers are local"),
        "quorum": Refusal("the optimizer sets the quorums of both levels"),
        "robust": Refusal("its updates are of one group of workers each"),
        "average": Refusal("only a simulation averages the global center", simulated=True),
        "statistics": Refusal("it has a server in each region, and none has the statistics of all"),
        "clock": Refusal("it has regional servers and no global step count"),
        "sampling": Refusal("its regions have no common rounds to sample for"),
    },
    "gossip": {
        "shrinking": Refusal("it is decentralized, and a worker that returns has no center to rejoin from", real=True),
        "skipping": Refusal("it is decentralized, so no server can refuse a commit"),
        "compression": Refusal("it is decentralized; optimizer=choco compresses with an encoder of its own"),
        "fragments": Refusal("it is decentralized and has no center to receive fragments of"),
        "overlap": Refusal("it is decentralized; optimizer=sgp overlaps with optimizer.overlap"),
        "quorum": Refusal("it is decentralized, and a worker waits for its neighbours alone"),
        "robust": Refusal("it is decentralized, and there is no server to aggregate"),
        "attack": Refusal("it is decentralized, and attacks are applied at the server"),
        "average": Refusal(
            "it is decentralized, and only a simulation sees all replicas at every update", simulated=True
        ),
        "statistics": Refusal("it is decentralized, and no server keeps them"),
        "clock": Refusal("it is decentralized and has no global step count"),
        "sampling": Refusal("it is decentralized, and has no server to sample clients for its rounds"),
        "epochs": Refusal("it is decentralized, and neighbours take equally long windows"),
        "team": Refusal("it is decentralized, and neighbours mix whole replicas within one process"),
    },
}
#: the other way to exchange that a mode excludes on Ray; in simulation the cluster model checks that
EXCLUDED: dict[ModeName, tuple[str, Mapping[str, Any]]] = {
    "allreduce": ("all-reduce has no server", SHARDED),
    "regions": ("each region has one server", SHARDED | ALL_REDUCED),
    "gossip": ("decentralized training has no server and no barrier", SHARDED | ALL_REDUCED),
}

_RESTART = Feature("on_bad_commit=restart", {"on_bad_commit": "stop"}, "restart".__eq__)
_BOTH = Feature("compression=both", {"compression.name": "none"}, "both".__eq__)
CONFLICTS = (
    Conflict(
        "fragments.count=2 quorum.size=3",
        {"fragments.count": 1},
        lambda synchrony: synchrony.rejoins,
        (FEATURES["replacement"], FEATURES["skipping"]),
        "late workers wait for the next fragment",
        (FEATURES["checkpoints"], FEATURES["shrinking"]),
    ),
    Conflict(
        "fragments.overlap=1",
        {"fragments.overlap": 0},
        lambda synchrony: not synchrony.rejoins,
        (FEATURES["skipping"],),
        "replies may be in flight",
        (FEATURES["shrinking"],),
    ),
    Conflict(
        "fragments.count=2",
        {"fragments.count": 1},
        lambda synchrony: synchrony.quorum != 1 or synchrony.rejoins,
        (_RESTART,),
        "a restarted worker does not know which fragment is due",
        (FEATURES["shrinking"],),
    ),
    Conflict(
        *FEATURES["sampling"][:2],
        lambda synchrony: True,
        (*(FEATURES[name] for name in ("fragments", "overlap", "quorum", "statistics")), _BOTH),
        "it needs workers that keep their clients from round to round",
        (FEATURES["shrinking"],),
    ),
    Conflict(
        *FEATURES["epochs"][:2],
        lambda synchrony: True,
        (FEATURES["overlap"],),
        "it needs windows of one length",
        (FEATURES["shrinking"],),
    ),
)


def list_refused(config: Mapping[str, Any], optimizer: DistributedOptimizer) -> dict[str, Refusal]:
    """Return the features that an optimizer lacks in its mode and with the configured launcher."""
    is_real = config["launcher"]["name"] == "ray"
    return {
        name: refusal
        for name, refusal in REFUSED[_select_mode(config, optimizer)].items()
        if not (refusal.real if is_real else refusal.simulated)
    }


def _select_mode(config: Mapping[str, Any], optimizer: DistributedOptimizer) -> ModeName:
    return modes.select(config, peers=bool(optimizer.peers), regions=bool(optimizer.above))


def require(config: Mapping[str, Any], optimizer: DistributedOptimizer) -> None:
    """Raise ConfigError for everything that a mode lacks, each with the nearest combinations that work."""
    given, real, problems = flat(config), config["launcher"]["name"] == "ray", []
    mode = _select_mode(config, optimizer)
    asked, leave = spelled(config, mode)
    for name, refusal in list_refused(config, optimizer).items():
        if off := _find_remedy(given, FEATURES[name]):
            ways = [_words(off), *filter(None, [leave, "launcher=sim" * refusal.simulated])]
            problems.append(f"{_words(off, given)} {asked}: {refusal.reason}; set {', or '.join(ways)}")
    reason, others = EXCLUDED.get(mode, ("", {}))
    if real and (off := _changed(given, others)):
        problems.append(f"{_words(off, given)} {asked}: {reason}; set {_words(off)}")
    if len(counts := _changed(given, SHARDED)) > 1 and any(given[key] != modes.servers(config) for key in counts):
        problems.append(f"{_words(counts, given)}: both are the number of shards; leave one out")
    if problems:
        raise ConfigError(problems)


def list_obstacles(config: Mapping[str, Any], mode: ModeName) -> list[str]:
    """Return the settings that a mode refuses on Ray, each with its reason."""
    given = flat(config)
    return [
        f"{_words(off, given)}: {refusal.reason}"
        for name, refusal in REFUSED[mode].items()
        if not refusal.real and (off := _find_remedy(given, FEATURES[name]))
    ]


def conflicts(config: Mapping[str, Any], synchrony: Synchrony) -> list[str]:
    """Return a problem for each feature that the way of streaming excludes, with the nearest combinations that work."""
    given, real = flat(config), config["launcher"]["name"] == "ray"
    return [
        f"{_words(way, given)} {_words(off, given)}: {conflict.reason}; set {_words(way)}, or {_words(off)}"
        + ", or launcher=sim" * (feature in conflict.simulated)
        for conflict in CONFLICTS
        if (way := _changed(given, conflict.off)) and conflict.holds(synchrony)
        for feature in (*conflict.excludes, *(conflict.simulated if real else ()))
        if (off := _find_remedy(given, feature))
    ]


def allows_checkpoints(config: Mapping[str, Any], synchrony: Synchrony) -> bool:
    """Return whether a run that is not refused can take checkpoints."""
    return conflicts(changed(config, {"checkpoint.every": 1}), synchrony) == conflicts(config, synchrony)


def _find_remedy(given: Mapping[str, Any], feature: Feature) -> dict[str, Any]:
    """Return the values that turn a feature off; none if it is not asked for. A simulation does not fail but waits."""
    off = _changed(given, feature.off, feature.asks)
    return off | {ON_LOSS: None} if ON_LOSS in off and given["launcher.name"] == "sim" else off


def spelled(config: Mapping[str, Any], mode: ModeName) -> tuple[str, str]:
    """Return the overrides that have chosen a mode, and those that leave it; none if the optimizer decides."""
    given = flat(config)
    off = _changed(given, CHOSEN_BY.get(mode, {}))
    return _words(off, given) or f"optimizer={config['optimizer']['name']}", _words(off)


def _changed(
    given: Mapping[str, Any], off: Mapping[str, Any], asks: Callable[[Any], bool] | None = None
) -> dict[str, Any]:
    """Return those of some keys that are neither off nor null, each with the value that is off."""
    on = {key: value for key, value in off.items() if given.get(key) not in (value, None)}
    if given.get(COLLECTIVE) == FASTER:  # which asks for no mode
        on.pop(COLLECTIVE, None)
    return {key: value for key, value in on.items() if asks is None or asks(given[key])}


def _words(values: Mapping[str, Any], given: Mapping[str, Any] | None = None) -> str:
    """Return overrides of some keys, with their own values or with the given ones."""
    chosen = {key.removesuffix(".name"): (given or values)[key] for key in values}
    return " ".join(f"{key}={'null' if value is None else value}" for key, value in chosen.items())
