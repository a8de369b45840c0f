"""PyTorch's `scaled_dot_product_attention` converts to one operator, which a GPU fuses."""

import jax
import numpy as np
import pytest
import torch
from jax.flatten_util import ravel_pytree
from torch import nn
from torch.nn.functional import scaled_dot_product_attention as attend

from distopt.config import compose, validate
from distopt.pytorch import aten, export
from distopt.pytorch.aten.attention import MASK, OPERATOR
from distopt.pytorch.hf import loading
from distopt.pytorch.modules import Wrapped
from distopt.training.building import build
from tests.gpu.pretend import lower_window, pretend_gpu
from tests.pytorch import tiny
from tests.pytorch.conversions import results

pytestmark = pytest.mark.slow


def make_triangle(diagonal=0):
    return torch.ones(6, 6, dtype=torch.bool).tril(diagonal)


class Attention(nn.Module):
    """Calls a function of learnt inputs (batch, 4, 6, 8) and a learnt bias."""

    def __init__(self, call):
        super().__init__()
        self.call, self.scale, self.bias = call, nn.Parameter(torch.randn(4, 6, 8)), nn.Parameter(torch.randn(4, 6, 6))

    def forward(self, x):
        return self.call(x * self.scale, self.bias).flatten(1)


#: a call, and whether its mask is found to be the causal one
CALLS = {
    "grouped": (lambda x, _: attend(x, x[:, :2], x[:, 2:], enable_gqa=True, scale=0.2), False),
    "shared keys": (lambda x, _: attend(x, x[:, :1], x[:, 1:2, :, :3]), False),
    "fewer queries": (lambda x, _: attend(x[:, :, :4], x, x, is_causal=True), True),
    "three axes": (lambda x, bias: attend(x[:, 0], x[:, 1], x[:, 2], bias[0]), False),
    "five axes": (lambda x, bias: attend(*[x.unflatten(1, (2, 2))] * 3, bias[:2]), False),
    "learnt bias": (lambda x, bias: attend(x, x, x, bias), False),
    "mask of the samples": (lambda x, _: attend(x, x, x, x[:, :1, :, :6] > 1), False),
    "triangle": (lambda x, _: attend(x, x, x, make_triangle(), scale=0.2), True),
    "additive triangle": (lambda x, _: attend(x, x, x, torch.where(make_triangle(), 0, -torch.inf)), True),
    "soft triangle": (lambda x, _: attend(x, x, x, torch.where(make_triangle(), 0, -2.0)), False),
    "wider triangle": (lambda x, _: attend(x, x, x, make_triangle(1)), False),
    "triangle and samples": (lambda x, _: attend(x, x, x, make_triangle() & (x[:, :1, :, :6] < 2.5)), False),
}


def export_graph(module, x):
    return export.exported(Wrapped(module, lambda module, x: module(x)), x, training=True).graph


@pytest.mark.parametrize("name", CALLS)
def test_outputs_and_gradients_equal_pytorchs(name):
    torch.manual_seed(0)
    call, is_causal = CALLS[name]
    module, x = Attention(call), torch.randn(3, 4, 6, 8)
    found, expected = results(module, x)
    for part in ("outputs", "gradients"):
        ours, theirs = (ravel_pytree(getattr(each, part))[0] for each in (found, expected))
        assert np.linalg.norm(ours - theirs) <= 2e-5 * np.linalg.norm(theirs), part
    graph = export_graph(module, torch.zeros(2, 4, 6, 8))
    (arguments,) = [given for _, operator, given, _ in graph["nodes"] if operator == OPERATOR]
    assert (arguments[MASK:] == [None, 0.0, True]) == is_causal
    assert not aten.draws(graph)


def test_dropout_drops_weights_at_its_rate():
    module = Attention(lambda x, _: attend(0 * x, x, torch.eye(6), make_triangle(), dropout_p=0.25))
    graph = export_graph(module, torch.ones(2, 4, 6, 8))
    arrays, x = {"scale": np.ones((4, 6, 8), "f")}, np.ones((200, 4, 6, 8), "f")
    dropped, whole = (np.asarray(aten.run(graph, arrays, x, key)[0]) for key in (jax.random.key(0), None))
    ratios = dropped[whole > 0] / whole[whole > 0]
    assert aten.draws(graph)
    np.testing.assert_allclose(ratios[ratios > 0], 1 / 0.75, rtol=1e-5)
    assert np.mean(ratios == 0) == pytest.approx(0.25, abs=0.02)


def test_the_scores_bound_the_samples_of_an_evaluation():
    module = Attention(lambda x, _: attend(*[x.reshape(-1, 1, 96, 2)] * 3))
    assert export.exported(Wrapped(module, lambda m, x: m(x)), torch.ones(2, 4, 6, 8), training=True).largest == 96**2


@pytest.mark.parametrize("source", ["class", "folder"])
def test_a_model_of_transformers_is_fused_without_a_mask(monkeypatch, tmp_path, source):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "text.txt").write_text(tiny.TEXT)
    model = f"model=hf model.id={tiny.saved('llama', tmp_path)}"
    if source == "class":
        sizes = " ".join(f"model.{name}={size}" for name, size in tiny.SIZES.items())
        model = f"model=transformers:LlamaForCausalLM {sizes}"
    words = f"launcher=sim {model} model.precision=bf16 dataset=text dataset.file=text.txt dataset.context=22 workers=1"
    experiment = build(validate(compose(words)))
    pretend_gpu(monkeypatch, 8.0)
    text = lower_window(experiment)
    assert "__cudnn$fmhaSoftmaxBackward" in text
    assert "x22x22x" not in text


def test_a_model_that_caps_its_scores_keeps_its_own_attention():
    import transformers

    config = transformers.Gemma3TextConfig(attn_logit_softcapping=50.0)
    assert loading._choose_attention(transformers.Gemma3ForCausalLM, config) == "eager"
    config.attn_logit_softcapping = None
    assert loading._choose_attention(transformers.Gemma3ForCausalLM, config) == "sdpa"
