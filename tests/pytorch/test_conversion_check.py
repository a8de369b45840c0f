"""A graph computes what PyTorch does, or else the check names the cause."""

import random
import sys

import jax.numpy as jnp
import numpy as np
import pytest
import torch
from torch import nn

import distopt
from distopt.config import compose, validate
from distopt.errors import ConfigError
from distopt.pytorch import aten, export, side_effects
from distopt.pytorch.modules import Wrapped
from distopt.training.building import build
from distopt.training.checks.warnings import warnings_of
from tests.pytorch.conversions import convert

CALLS = []


def custom(function, backward):
    class Custom(torch.autograd.Function):
        @staticmethod
        def forward(context, x):
            context.save_for_backward(x)
            return function(x)

        @staticmethod
        def backward(context, gradient):
            return backward(*context.saved_tensors, gradient)

    return Custom.apply


rounded = custom(lambda x: (32 * x).round() / 32, lambda _, gradient: gradient)
clipped = custom(torch.clone, lambda _, gradient: gradient.clamp(-10, 10))
sine = custom(torch.sin, lambda x, gradient: gradient * x.cos())


class Net(nn.Module):
    """A linear layer, followed by one of the methods."""

    def __init__(self, how):
        super().__init__()
        self.first, self.branch, self.norm = nn.Linear(5, 5, bias=False), nn.Linear(5, 5), nn.BatchNorm1d(5)
        self.how, self.gate = how, nn.Parameter(torch.zeros(5))
        self.steps, self.cache, self.average, self.rng = 0, None, torch.zeros(5), np.random.default_rng(0)
        self.register_buffer("level", torch.ones(5))

    def forward(self, x):
        return getattr(self, self.how)(self.first(x))

    def quantized_weights(self, h):
        return h + self.gate * (h @ rounded(self.branch.weight))

    def quantized_activations(self, h):
        return h + 0.01 * self.branch(rounded(h))

    def clipping(self, h):
        return clipped(h)

    def assigned_buffer(self, h):
        self.level = 0.999 * self.level + 0.001 * h.detach().mean(0)
        return h / self.level

    def initialized_by_data(self, h):
        if self.training and not self.steps:
            self.steps = 1
            self.gate.data.copy_(h.mean(0))
        return h - self.gate

    def branching(self, h):
        return h if h.sum() > 0 else -h

    def selecting(self, h):
        return h + h[h > 0].sum()

    def looping(self, h):
        return torch.stack([h[i] for i in range(h.shape[0])])

    def chunking(self, h):
        return self.norm(torch.cat([self.branch(part) for part in h.split(256)]))

    def squashing(self, h):
        return (h + h.detach()).tanh()

    def deviation(self, h):
        return h * h.std(1, keepdim=True)

    def python_drop(self, h):
        return h if self.training and random.random() < 0.01 else self.branch(h)

    def numpy_drop(self, h):
        return h if self.rng.random() < 0.01 else self.branch(h)

    def warm_up(self, h):
        self.steps += 1
        return h if self.steps < 1000 else self.branch(h)

    def global_warm_up(self, h):
        CALLS.append(None)
        return h if len(CALLS) < 1000 else self.branch(h)

    def averaging(self, h):
        self.average = self.average.lerp(h.detach().mean(0), 0.001)
        return h - self.average


class Harmless(Net):
    """Changes its batch, counts, caches, stores an activation, and has a bias whose gradient is rounding noise."""

    def forward(self, x):
        x -= 0.5
        self.steps += 1
        self.cache = torch.arange(5.0) if self.cache is None else self.cache
        self.seen = h = self.norm(self.branch(x) + 100)
        return sine(h) + self.gate * self.cache + (h.round() - h).detach()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("how", "told"),
    [
        ("quantized_weights", "gradients in train mode differ .* 100% for branch.weight"),
        ("quantized_activations", r"gradients in train mode differ .* 0\.\d+% for first.weight"),
        ("clipping", "gradients in train mode differ"),
        ("assigned_buffer", "buffers .* for level .line"),
        ("initialized_by_data", "changes the parameter gate"),
        ("python_drop", "random numbers"),
    ],
)
def test_what_would_train_differently_is_refused(how, told):
    with pytest.raises(ValueError, match=told):
        convert(lambda: Net(how), (5,), 5, "classes")


@pytest.mark.slow
@pytest.mark.parametrize("how", ["branching", "selecting", "looping", "python_drop", "warm_up", "assigned_buffer"])
def test_a_refusal_names_the_line(how):
    line = getattr(Net, how).__code__.co_firstlineno + 1
    with pytest.raises(ValueError, match=rf"\(line {line} of test_conversion_check.py\)"):
        convert(lambda: Net(how), (5,), 5, "classes")


@pytest.mark.slow
def test_a_graph_holds_for_batches_of_one_chunk():
    converted = convert(lambda: Net("chunking"), (5,), 5, "classes", strict=False)
    assert converted.differences(256) == []
    assert "a batch of 257 samples" in converted.differences(257)[0]


@pytest.mark.slow
@pytest.mark.parametrize(("operator", "factor", "kind"), [("tanh", 1.005, "outputs"), ("detach", 0.03, "gradients")])
def test_a_small_error_of_an_operator_is_found(operator, factor, kind, monkeypatch):
    right = aten.OPERATORS[operator]
    wrong = {"tanh": lambda x: factor * right(x), "detach": lambda x: right(x) + factor * (x - right(x))}
    monkeypatch.setitem(aten.OPERATORS, operator, wrong[operator])
    with pytest.raises(ValueError, match=f"its {kind} in .* mode differ"):
        convert(lambda: Net("squashing"), (5,), 5, "classes")


@pytest.mark.slow
def test_an_operator_that_fails_only_at_zero_is_found(monkeypatch):
    monkeypatch.setitem(aten.OPERATORS, "sqrt", jnp.sqrt)
    with pytest.raises(ValueError, match=r"at a sample of zeros, and are not finite for first\.weight"):
        convert(lambda: Net("deviation"), (5,), 5, "classes")


@pytest.mark.slow
def test_harmless_habits_pass_and_the_check_leaves_the_weights_alone():
    converted = convert(lambda: Harmless(None), (5,), 5, "classes")
    assert converted.module.differences == []
    torch.manual_seed(0)
    for name, tensor in Harmless(None).state_dict().items():
        np.testing.assert_array_equal({**converted.frozen, **converted.initial(0)}[name], tensor)


@pytest.mark.parametrize(
    ("how", "told"),
    [("numpy_drop", "random"), ("warm_up", "self.steps"), ("global_warm_up", "CALLS"), ("averaging", "self.average")],
)
def test_state_outside_buffers_is_named(how, told):
    torch.manual_seed(0)
    assert told in side_effects.find_obstacle(Wrapped(Net(how), Net.__call__), torch.rand(4, 5).numpy(), training=True)


@pytest.mark.parametrize(
    ("function", "size"),
    [
        (lambda x: -x if x.shape[0] >= 8 else 2 * x, 8),
        (lambda x: -x if x.shape[0] == 1000 else 2 * x, 1000),
        (lambda x: -x if x.shape[0] % 2 else 2 * x, 3),
        (lambda x: x.roll(1, 0) / x.shape[0], None),
    ],
)
def test_a_batch_size_that_takes_another_path_is_found(function, size):
    wrapped = Wrapped(nn.Identity(), lambda _, x: function(x))
    found = export.exported(wrapped, torch.ones(2, 5), training=True).branches
    assert [each.size for each in found] == [size] * bool(size)


GHOST = """
import torch

class Ghost(torch.nn.Sequential):
    def __init__(self):
        super().__init__(torch.nn.Linear(64, 10), torch.nn.BatchNorm1d(10))

    def forward(self, x):
        return torch.cat([self[1](part) for part in self[0](x).split(16)])
"""


@pytest.mark.slow
def test_a_difference_means_eager_execution_or_else_must_be_accepted(tmp_path, monkeypatch):
    (tmp_path / "ghost.py").write_text(GHOST)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "meta_path", [*sys.meta_path])
    words = ["model=ghost.py", "launcher=sim", "workers=1"]
    task = build(validate(compose(words))).problem.model
    assert task.backend.observed
    assert "a batch of 17 samples unlike smaller ones (line 9 of ghost.py). So it runs eagerly" in task.warnings[0]
    assert not build(validate(compose([*words, "micro_batch_size=16"]))).problem.model.backend.observed
    words.append("adapter.execution=converted")
    with pytest.raises(ConfigError, match=r"a batch of 17 samples .*line 9 of ghost.py.* conversion_check=warn"):
        distopt.run(words)
    assert build(validate(compose([*words, "micro_batch_size=16"]))).problem.model.at_once == 16
    for size in (1, 32):
        told = str(warnings_of(build(validate(compose([*words, "conversion_check=warn", f"batch_size={size}"])))))
        assert ("a batch of 17 samples" in told) == (size == 32)
        assert ("a batch of one sample" in told) == (size == 1)
