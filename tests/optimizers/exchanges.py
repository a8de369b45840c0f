"""The rules of a part of a configuration, without a model."""

from distopt.training.pipeline.stages import sketch_exchange
from distopt.training.spec.resolve import resolve_exchange


def build_rules(config, inner):
    return sketch_exchange(resolve_exchange(config), inner)
