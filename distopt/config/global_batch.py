"""The global batch: the samples of one step of all workers together, from which a worker's batch follows."""

from collections.abc import Mapping
from typing import Any

from distopt.errors import ConfigError
from distopt.schema.run import GLOBAL_BATCH
from distopt.settings import changed


def divide_global_batch(plain: Mapping[str, Any]) -> dict[str, Any]:
    """Return valid settings with each worker's `batch_size`; raises ConfigError.

    A synchronous method gets the window 1, since a longer one would multiply its batch.
    """
    from distopt.config.signatures import describe_steps  # it imports JAX, which composing does not need

    total = plain[GLOBAL_BATCH]
    workers = _count_stepping_workers(plain)
    batch, rest = divmod(total, workers)
    if rest:
        remedy = f"give a multiple of {workers}, such as {(batch + 1) * workers}"
        raise ConfigError(f"{GLOBAL_BATCH}={total}: {workers} workers cannot take equal parts of it; {remedy}")
    if plain["batch_size"] not in (None, batch):
        given = f"{GLOBAL_BATCH}={total} batch_size={plain['batch_size']}"
        raise ConfigError(f"{given}: each of {workers} workers would get {batch} samples; leave one of them out")
    changes = {"batch_size": batch}
    if plain["micro_batch_size"]:
        changes["micro_batch_size"] = min(batch, plain["micro_batch_size"])
    steps_at_server, is_asynchronous = describe_steps(plain["optimizer"], plain["workers"])
    if steps_at_server and not is_asynchronous:
        changes["optimizer.window"] = 1
    return changed(plain, changes)


def _count_stepping_workers(plain: Mapping[str, Any]) -> int:
    """Return how many workers train at a time."""
    import optax

    from distopt import optimizers
    from distopt.optimizers.parts.federated import participants

    given = f"{GLOBAL_BATCH}={plain[GLOBAL_BATCH]}"
    if plain["dataset"]["name"] == "none":
        raise ConfigError(f"{given}: dataset=none has no samples; leave it out")
    if plain["dataset"].get("partition") == "key":
        raise ConfigError(f"{given} dataset.partition=key: the data decide the number of workers; give batch_size")
    rules = optimizers.build(plain["optimizer"], optax.identity(), plain["workers"])
    return rules.workers or max(1, participants(plain["clients"]["share"], plain["workers"]))
