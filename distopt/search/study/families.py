"""The families by which a study's map groups optimizers, derived from their rules."""

from collections.abc import Mapping
from typing import Any

from distopt.training.pipeline.stages import sketch_exchange
from distopt.training.spec.resolve import resolve_exchange


def family(config: Mapping[str, Any]) -> str:
    """Return the family of the optimizer of a validated configuration."""
    rules, workers = sketch_exchange(resolve_exchange(config)), config["workers"]
    if rules.peers:
        return "gossip"
    if rules.above:
        return "hierarchical"
    if rules.synchrony.barrier(workers):
        return "synchronous SGD" if rules.worker.steps.takes == "gradients" else "local SGD"
    return "asynchronous" if max(rules.synchrony.quorums(workers)) == 1 else "semi-synchronous"
