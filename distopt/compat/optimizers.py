"""The functions of `distopt.optimizers` that take a part of a configuration, in terms of a recipe."""

from collections.abc import Mapping
from typing import Any

import optax

from distopt.rules import DistributedOptimizer
from distopt.rules.layout import Layout
from distopt.training.pipeline.stages import sketch_exchange
from distopt.training.spec.recipe import Clients
from distopt.training.spec.resolve import resolve_exchange


def build_from_config(
    config: Mapping[str, Any], local: optax.GradientTransformation, layout: Layout
) -> DistributedOptimizer:
    """Do the work of `optimizers.from_config`."""
    recipe = resolve_exchange(config, skip_rounds=bool(config.get("partial_participation")))
    return sketch_exchange(recipe, local, layout)


def count_shards(config: Mapping[str, Any], optimizer: DistributedOptimizer) -> int:
    """Do the work of `optimizers.clients_of`, whose configuration need not name an optimizer."""
    share = config["clients"]["share"] if config.get("clients") else 1
    clients = Clients(config.get("workers", 1), share, are_weighted=False, local_epochs=None, skip_rounds=False)
    return clients.count_shards(optimizer)
