"""Experiments with modules that run eagerly."""

from functools import cache

from distopt.config import compose, validate
from distopt.training.building import build
from tests.pytorch import dynamic

HERE = dynamic.__name__
EAGER = "adapter.execution=eager"


def list_overrides(model, data="points", loss=None):
    return f"launcher=sim model={HERE}:{model} dataset={HERE}:{data} " + (f"model.loss={HERE}:{loss}" if loss else "")


@cache
def build_experiment(model, overrides="", **problem):
    return build(validate(compose(f"{list_overrides(model, **problem)} {overrides}")))


def split_weights(experiment):
    params, state = experiment.problem.model.initial
    return {name: experiment.problem.weights[name] for name in params}, {
        name: experiment.problem.weights[f"state/{name}"] for name in state
    }
