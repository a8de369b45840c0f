"""Modules that draw with NumPy or keep tensors in Python containers, and batches in the containers of their samples."""

# ruff: noqa: NPY002

import json
import random
from collections import OrderedDict, namedtuple
from typing import Any, NamedTuple

import jax
import numpy as np
import pytest
import torch
from safetensors.torch import load_file
from torch import nn
from torch.utils._pytree import tree_flatten
from torch.utils.data import default_collate

import distopt
from distopt import datasets
from distopt.config import compose, validate
from distopt.errors import ConfigError
from distopt.pytorch.aliases import Aliases
from distopt.pytorch.graphs import graph_task
from distopt.pytorch.inspection import compute_checksums
from distopt.tasks.fields import Structure
from distopt.training.building import build
from distopt.training.pipeline import statistics
from tests.pytorch.conversions import convert


class Pair(NamedTuple):
    ids: Any
    level: Any

    def get_indices(self):
        return self.ids.long()


class Aliased(nn.Module):
    def __init__(self):
        super().__init__()
        self.table = nn.Parameter(torch.tensor(np.random.normal(size=(9, 3)) * random.random()).float())
        self.mix = nn.Parameter(torch.randn(3, 3) / 3)
        self.bias = bias = nn.Parameter(torch.zeros(3))
        self.register_buffer("calls", torch.zeros(()))
        self.listed = [self.table]
        self.tied = self.mix.T
        self.named = {"calls": self.calls, "detached": self.bias.detach()[1:]}
        self.shift = lambda x: torch.add(x, other=bias)

    def forward(self, ids):
        if self.training:
            self.named["calls"].add_(1)
        hidden = self.shift(torch.cat(self.listed)[ids].sum(1) @ self.mix).tanh() @ self.tied
        return hidden.sum(1) + self.named["detached"].sum() + self.named["calls"].clone() / 10


class Lookup(nn.Module):
    def __init__(self):
        super().__init__()
        self.table, self.scale = nn.Parameter(torch.randn(9)), nn.Parameter(torch.ones(()))
        self.listed = [self.table]

    def forward(self, ids):
        return self.scale * self.listed[0][ids].sum(1)


def pairs():
    samples = [Pair(torch.tensor([1.0 + i, 1.0 + i % 3]), torch.tensor(i / 8)) for i in range(8)]
    return samples, samples


def loss(model, batch):
    return (model(batch.get_indices()) - batch.level).square().mean()


def list_overrides(model, function):
    return [f"model={__name__}:{model}", f"dataset={__name__}:pairs", f"model.loss={__name__}:{function}"]


@pytest.mark.slow
def test_steps_and_export_equal_those_of_a_seeded_script(tmp_path):
    overrides = "launcher=sim optimizer=sequential local=sgd local.learning_rate=0.1 steps=3 batch_size=8 seed=5"
    run = distopt.run([*list_overrides("Aliased", "loss"), *overrides.split(), f"output={tmp_path}"])
    for seed in (torch.manual_seed, np.random.seed, random.seed):
        seed(5)
    model = Aliased()
    optimizer = torch.optim.SGD(model.parameters(), 0.1)
    for _ in range(3):
        optimizer.zero_grad()
        loss(model, default_collate(pairs()[0])).backward()
        optimizer.step()
    exported = load_file(run.export())
    for name, parameter in model.named_parameters():
        torch.testing.assert_close(exported[name], parameter.detach())


@pytest.mark.slow
def test_the_check_finds_a_lost_gradient_although_ids_are_floats(monkeypatch):
    monkeypatch.setattr(Aliases, "replace", lambda self, value: value)
    with pytest.raises(ConfigError, match="table gets a gradient in PyTorch, and none after conversion"):
        build(validate(compose([*list_overrides("Lookup", "loss"), "adapter.execution=converted"])))


def test_a_generator_without_a_seed_is_noticed():
    def make(seed):
        return nn.Embedding.from_pretrained(torch.tensor(np.random.default_rng(seed).random((2, 2))))

    def is_repeatable(build):
        return compute_checksums(build) == compute_checksums(build)

    assert not is_repeatable(lambda: make(None))
    assert is_repeatable(lambda: make(np.random.randint(2**31)))


A = torch.tensor([0.5, 1.5])
SAMPLES = [((A, 3), 1), [[A, 2 * A], A], OrderedDict(a=Pair(A, 2), b={3: A}), (A, Pair(1, 2)), Pair(A, 1)]


def repeat_sample(index):
    return [SAMPLES[index]] * 4, [SAMPLES[index]] * 4


def local_class():
    return [namedtuple("Graph", "nodes edges senders")(A, None, A)] * 20


def load_batch(*overrides):
    data = datasets.load(validate(compose(overrides))["dataset"])
    return Structure.from_json(json.dumps(data.structure)).nested([torch.tensor(field) for field in data.train])


@pytest.mark.parametrize("index", range(len(SAMPLES)))
def test_a_batch_is_that_of_a_data_loader(index):
    arrays, containers = tree_flatten(load_batch(f"dataset={__name__}:repeat_sample", f"dataset.index={index}"))
    expected_arrays, expected_containers = tree_flatten(default_collate([SAMPLES[index]] * 4))
    assert containers == expected_containers
    torch.testing.assert_close(arrays, expected_arrays, check_dtype=False)


def test_a_named_tuple_keeps_its_names_where_its_class_is_missing():
    batch = load_batch(f"dataset={__name__}:local_class")
    assert batch.edges is None
    assert torch.equal(batch.senders[0], A)


@pytest.mark.slow
def test_a_buffer_that_training_updates_and_evaluation_reads_is_found():
    class Centered(torch.nn.Module):
        def __init__(self):
            super().__init__()
            self.norm, self.head = torch.nn.BatchNorm1d(3), torch.nn.Linear(3, 2)
            self.register_buffer("center", torch.zeros(3))
            self.register_buffer("calls", torch.zeros(()))

        def forward(self, x):
            if self.training:
                self.center.lerp_(x.mean(0), 0.1)
                self.calls.add_(1)
            return self.head(self.norm(x) - self.center)

    batch = jax.ShapeDtypeStruct((2, 3), np.float32), jax.ShapeDtypeStruct((2,), np.int32)
    assert statistics.list_learnt(graph_task(convert(Centered, (3,), 2, "classes")), batch) == ["center"]
