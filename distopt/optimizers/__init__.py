"""The distributed optimizers by name, one module each; plugins add more by the entry point `distopt.optimizers`."""

import dataclasses
import importlib
import inspect
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from typing import Any

import jax
import optax

from distopt import plugins, topologies
from distopt.errors import ConfigError
from distopt.optimizers import compression, robust
from distopt.optimizers import local as methods
from distopt.optimizers.parts import diagnostics
from distopt.optimizers.parts.federated import allow_missed_rounds, federated, participants, sampled
from distopt.optimizers.parts.fragments import Encoder, fragmented
from distopt.optimizers.parts.quorum import partial
from distopt.plugins.parts import build_part, is_own
from distopt.rules import BARRIER, DistributedOptimizer, Result, ServerRule, Synchrony, WorkerRule
from distopt.rules.layout import ARGUMENT, NO_LAYOUT, Layout
from distopt.settings import without_tune
from distopt.topologies import Topology
from distopt.topologies.foreign import require_sound

LAUNCHER_SETTINGS = {"name", "window"}  # of the group `optimizer`, but read by launchers, not by factories


GIVEN = {"local", "workers", ARGUMENT}  # arguments of a factory that do not come from its settings


def factory(name: str) -> Callable[..., DistributedOptimizer]:
    """Return the factory of an optimizer: `distopt.optimizers.NAME.NAME`, or what another package offers.

    Raises:
        ConfigError: no such optimizer, or one that cannot be imported.
    """
    elsewhere = plugins.find("optimizers", name)
    if isinstance(elsewhere, DistributedOptimizer):
        return lambda: elsewhere
    if callable(elsewhere):
        return elsewhere
    if ":" in name:
        way = "name a function that returns a DistributedOptimizer"
        raise ConfigError(f"optimizer={name}: it is {type(elsewhere).__name__}; {way}")
    try:
        return getattr(importlib.import_module(f"distopt.optimizers.{name}"), name)
    except (ModuleNotFoundError, AttributeError) as error:
        if isinstance(error, ModuleNotFoundError) and not f"distopt.optimizers.{name}".startswith(error.name or ""):
            raise  # the module exists, but one of its imports does not
        raise ConfigError(f"optimizer.name={name}: no such optimizer; see `distopt list optimizers`") from None


def build(
    settings: Mapping[str, Any], local: optax.GradientTransformation, workers: int = 1, layout: Layout = NO_LAYOUT
) -> DistributedOptimizer:
    """Build the optimizer that the configuration group `optimizer` describes.

    Args:
        settings: `name`, `window`, and the factory's own settings.
        local: the local optimizer, for factories that take a `local` argument.
        workers: n, for factories that take a `workers` argument.
        layout: of the model's parameters, for factories that take a `parameter_layout` argument.

    Raises:
        ConfigError: unknown name, or settings that are unknown to the factory, missing or refused.
    """
    make = factory(settings["name"])
    own = without_tune({"optimizer": settings})["optimizer"]
    arguments = {key: value for key, value in own.items() if key not in LAUNCHER_SETTINGS}
    given = {"local": local, "workers": workers, ARGUMENT: layout}
    given |= {"window": own["window"]} if "window" in own else {}
    arguments |= {name: given[name] for name in given.keys() & inspect.signature(make).parameters}
    named = f"optimizer={plugins.short(settings['name'])}"
    try:
        inspect.signature(make).bind(**arguments)
        with plugins.watching(own):
            optimizer = make(**arguments)
    except (TypeError, ValueError) as error:
        strange = ":" in settings["name"] and str(error).startswith("got an unexpected keyword")
        way = f"; optimizer={settings['name']} chooses it with only its own settings" * strange
        raise ConfigError(f"{named}: {error}{plugins.line_of(error)}{way}") from None
    except Exception as error:  # factories of other packages may raise anything
        raise ConfigError(f"{named}: {type(error).__name__}: {error}{plugins.line_of(error)}") from error
    if not isinstance(optimizer, DistributedOptimizer):
        told = f"the factory returns {type(optimizer)}, no DistributedOptimizer"
        raise ConfigError(f"{named}: {told}{plugins.line_of(make)}")
    for field, kind in {"worker": WorkerRule, "server": ServerRule, "synchrony": Synchrony}.items():
        if not isinstance(part := getattr(optimizer, field), kind):
            told = f"DistributedOptimizer.{field} must be a {kind.__name__}, not {type(part).__name__}"
            raise ConfigError(f"{named}: {told}{plugins.line_of(make)}")
    if optimizer.per_client is None and optimizer.server.per_client is not None:
        return optimizer._replace(per_client=optimizer.server.per_client)  # so that it outlasts the run's wrappers
    return optimizer


def from_config(
    config: Mapping[str, Any], local: optax.GradientTransformation, layout: Layout = NO_LAYOUT
) -> DistributedOptimizer:
    """Build the optimizer of a configuration, with the groups `fold`, `attack` and `compression` around its rules.

    Args:
        config: the groups `optimizer`, `compression`, `fold` and `attack`, `workers`, `diagnostics`, and `local` if
            `local.on_pull` is to be checked; `partial_participation` if a trace lets clients miss rounds; `shards`
            if each of several servers has codes of its own.
        local: as in `build`.
        layout: of the model's parameters.

    Raises:
        ConfigError: as `build`; a compression, fold or attack that does not exist, has invalid settings or does not
            suit the optimizer; diagnostics that do not suit it; `local.on_pull=reset` where the optimizer's own local
            method has a state.
    """
    optimizer = build(config["optimizer"], local, config.get("workers", 1), layout)
    if config.get("clients") and sampled(config) and optimizer.synchrony != BARRIER:  # its defaults count who trains
        concurrency = max(1, participants(config["clients"]["share"], config["workers"]))
        optimizer = build(config["optimizer"], local, concurrency, layout)
    if methods.paired(local):
        optimizer = _at_average(optimizer, config["optimizer"])
    if config.get("partial_participation") and not sampled(config):
        optimizer = allow_missed_rounds(optimizer, config["workers"])
    if config.get("clients"):
        try:
            optimizer = federated(optimizer, config["clients"], config["workers"])
        except ValueError as error:
            raise ConfigError(f"optimizer={config['optimizer']['name']} clients.{error}") from None
    total = _total(config, optimizer)
    with _named("quorum", config):
        optimizer = partial(optimizer, total, **config["quorum"]) if config.get("quorum") else optimizer
    optimizer = _around(config, "fold", optimizer)
    with _named("diagnostics", config):
        optimizer = diagnostics.observed(optimizer, config.get("diagnostics"))
    optimizer = _around(config, "attack", optimizer)
    with _named(f"compression={plugins.short(config['compression']['name'])}", config, " "):
        encoder = _of_fragments(config)
    if config.get("fragments"):
        with _named("fragments", config):
            window = config["optimizer"]["window"]
            optimizer = fragmented(optimizer, window, **config["fragments"], encoder=encoder, layout=layout)
    if _remembers(optimizer.local) and (config.get("local") or {}).get("on_pull") == "reset":
        raise ConfigError(
            f"local.on_pull=reset optimizer={config['optimizer']['name']}: the state of its inner optimizer is part "
            "of a worker's position; set local.on_pull=keep"
        )
    with _named(f"compression={plugins.short(config['compression']['name'])}", config, " "):
        if encoder:
            return compression.warned(optimizer, *encoder)
        return compression.apply(optimizer, config["compression"], layout, config.get("shards", 1))


def _of_fragments(config: Mapping[str, Any]) -> Encoder | None:
    """Return what compresses fragments; None without fragments or compression. Raises ValueError."""
    fragments, name = config.get("fragments"), config["compression"]["name"]
    if name == "none" or not fragments or (fragments["count"] == 1 and not fragments["blend"]):
        return None
    if name in (*compression.WRAPPERS, "powersgd"):
        why = "a fragment is one flat array, and its reply is not compressed"
        raise ValueError(f"{why}; choose int8, bf16 or topk, or set fragments.count=1 and fragments.blend=0")
    return compression.plain(config["compression"])


def clients_of(config: Mapping[str, Any], optimizer: DistributedOptimizer) -> int:
    """Return the number of shards: one for each worker that trains, or with client sampling for each client."""
    return config["workers"] if config.get("clients") and sampled(config) else _total(config, optimizer)


def _total(config: Mapping[str, Any], optimizer: DistributedOptimizer) -> int:
    workers = config.get("workers", 1)
    return min(workers, optimizer.workers or workers)


@contextmanager
def _named(part: str, config: Mapping[str, Any], of: str = " of ") -> Iterator[None]:
    """Say of which part of a configuration, and of which optimizer, a ValueError is; raises ConfigError."""
    try:
        yield
    except ValueError as error:
        raise ConfigError(f"{part}{of}optimizer={plugins.short(config['optimizer']['name'])}: {error}") from None


def _at_average(optimizer: DistributedOptimizer, settings: Mapping[str, Any]) -> DistributedOptimizer:
    """Return the optimizer, whose server runs a schedule-free method, with the average as what is evaluated.

    Raises:
        ConfigError: it moves parameters that the method does not know of.
    """
    chosen = f"optimizer={settings['name']} with a schedule-free inner optimizer"
    if optimizer.worker.steps.takes != "gradients" or optimizer.result is not None:
        raise ConfigError(
            f"{chosen}: its workers adopt the center, which decouples their iterate from its average; set "
            "optimizer=synchronous, or another one whose server takes the steps"
        )
    if settings["name"] == "omnivore" and settings["momentum"]:
        raise ConfigError(f"{chosen}: momentum moves what it returns; set optimizer.momentum=0")
    return optimizer._replace(result=Result(lambda state: methods.averages(state)[0]))


AROUND = {"fold": robust.folded, "attack": robust.attacked}


def _around(config: Mapping[str, Any], group: str, optimizer: DistributedOptimizer) -> DistributedOptimizer:
    """Return the optimizer with what the group `fold` or `attack` puts around its rules.

    Raises:
        ConfigError: it does not suit the optimizer, or its messages are compressed.
    """
    settings = config.get(group) or {}
    with _named(f"{group}={plugins.short(str(settings.get('name')))}", config, " "):
        among = clients_of(config, optimizer) if group == "attack" else _total(config, optimizer)
        changed = AROUND[group](optimizer, config.get(group), among)
        if changed is not optimizer and compression.encodes(config["compression"]):
            raise ValueError("robust aggregation needs uncompressed messages; set compression=none")
    return changed


def topology_of(config: Mapping[str, Any], optimizer: DistributedOptimizer) -> Topology | None:
    """Build the topology of a configuration; None for an optimizer with a server.

    Args:
        config: the group `topology`, `workers`, `seed`, and the name of the optimizer.
        optimizer: what `from_config` has made of it.

    Raises:
        ConfigError: as `topologies.build`; a topology for an optimizer with a server, none for one without, or one that
            does not suit it.
    """
    topology, peers = _build_topology(config["topology"], config["workers"], config["seed"]), optimizer.peers
    name = config["optimizer"]["name"]
    chosen = f"topology={plugins.short(config['topology']['name'])} optimizer={name}"
    if peers is None:
        if topology is None:
            return None
        raise ConfigError(f"{chosen}: it uses a parameter server and is not decentralized; leave topology out")
    if topology is None:
        raise ConfigError(f"{chosen}: it is decentralized; set topology=ring or another one")
    if words := peers.needs(topology, range(topology.workers)):
        raise ConfigError(f"{chosen}: {words}")
    return topology


def _build_topology(settings: Mapping[str, Any], workers: int, seed: int) -> Topology | None:
    """Build a packaged topology or the user's; raises ConfigError."""
    if not is_own(settings):
        return topologies.build(settings, workers, seed)

    def build_own(workers: int, seed: int) -> Topology:
        topology: Topology = build_part("topology", settings, Topology, workers=workers, seed=seed)
        try:
            require_sound(topology, workers)
        except Exception as error:  # its `hears` may fail in any way
            raise ValueError(f"{error}{plugins.line_of(error)}") from error
        return dataclasses.replace(topology, foreign=True)

    return topologies.build({"name": plugins.short(settings["name"])}, workers, seed, build_own)


def _remembers(local: optax.GradientTransformation | None) -> bool:
    """Return whether the local method of an optimizer, if it has its own, keeps a state."""
    return local is not None and bool(jax.tree.leaves(jax.eval_shape(local.init, jax.ShapeDtypeStruct((), "float32"))))
