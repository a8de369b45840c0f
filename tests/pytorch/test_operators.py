"""Converted layers against eager PyTorch, with a tolerance far below that of a conversion's own check."""

import jax
import numpy as np
import pytest
import torch
from jax.flatten_util import ravel_pytree
from scipy import stats
from torch import nn
from torch.nn import functional as f

from distopt.pytorch import aten, export
from distopt.pytorch.modules import Wrapped
from tests.pytorch.conversions import results


class Branches(nn.Module):
    """Applies layers and functions to the same learnt images (batch, 4, 7, 6), and returns all their results."""

    def __init__(self, branches):
        super().__init__()
        self.scale = nn.Parameter(torch.randn(4, 7, 6))
        self.branches, self.layers = branches, nn.ModuleList(b for b in branches if isinstance(b, nn.Module))

    def forward(self, x):
        return torch.cat([branch(x * self.scale).float().reshape(x.shape[0], -1) for branch in self.branches], 1)


def assigned(x):
    y = x.clone()
    y[:, 1], y[:, 2:, 1::2] = 0.5, x[:, :2, 1::2] ** 2
    y[:, :, torch.tensor([0, 3])] += 1
    y[y > 1] = 1
    return y


def places(x):
    return x.argsort(-1)[..., :3]


def merged_heads(x):
    heads = x.transpose(1, 2)
    return f.scaled_dot_product_attention(heads, heads, heads).transpose(1, 2).contiguous().view(-1, 42)


class Sequences(nn.Module):
    def __init__(self, layer):
        super().__init__()
        self.layer = layer

    def forward(self, x):
        found = self.layer(x.flatten(1, 2)[:, :5])
        return found[0] if isinstance(found, tuple) else found


class Calling(nn.Module):
    def __init__(self, layer, call):
        super().__init__()
        self.layer, self.call = layer, call

    def forward(self, x):
        return self.call(self.layer, x)


def sampled(mode, padding, corners):
    return lambda x: f.grid_sample(x, x[..., :2], mode, padding, corners)


def scattered(how, own):
    return lambda x: x.scatter_reduce(-1, places(x) // 2, x[..., 3:].sin(), how, include_self=own)


def solved(x):
    a = x.mT @ x + 5 * torch.eye(6)
    lower = torch.linalg.solve_triangular(torch.linalg.cholesky(a), a, upper=False)
    return a.inverse() + torch.linalg.solve(a, lower) + (a.slogdet()[1] + a.det().log())[..., None, None]


def taught(x):
    with torch.no_grad():
        target = x.sin().max(1, keepdim=True)[0]
    return x * target + x * x.data + x / x.max().item()


def drawn(x):
    normal, share = torch.distributions.Normal(x, x.sigmoid()), torch.distributions.Beta(2.0, 1.0).sample()
    mixed = share * normal.rsample() + x[torch.randperm(len(x))] + normal.sample() + normal.log_prob(x / 2).tanh()
    return mixed + torch.distributions.Categorical(logits=x).sample()[..., None] + torch.randint(2, 9, x.shape)


KINDS = {
    "lookups": lambda: [
        *(sampled("bilinear", "zeros", False), sampled("nearest", "border", True)),
        *(sampled("bicubic", "reflection", False), sampled("bilinear", "reflection", True)),
        *(scattered("amax", False), scattered("mean", True), scattered("sum", False)),
        *(
            Calling(nn.EmbeddingBag(6, 2, mode=mode, padding_idx=1), lambda bag, x: bag(places(x)[:, 0, 0]))
            for mode in ("sum", "mean", "max")
        ),
        lambda x: x.transpose(1, 2).unfold(1, 3, 2),
        lambda x: f.max_unpool2d(*f.max_pool2d(x, 2, padding=1, return_indices=True), 2, padding=1, output_size=(7, 6)),
        lambda x: x.masked_scatter(x > 0, x) + torch.bucketize(x, torch.arange(3.0)) + x.cummax(2)[0],
        lambda x: x.median(1)[0] + x.median() + torch.std_mean(x, 1)[0] + x.logcumsumexp(1)[:, 2],
        lambda x: x[:, :, *torch.triu_indices(4, 5, 1)],
        lambda x: x * (x.detach().round().histc(6, -1, 2) + x.detach().histc(6)) / 100,
    ],
    "algebra": lambda: [
        Calling(nn.Bilinear(6, 3, 2), lambda layer, x: layer(x, x[..., :3])),
        lambda x: torch.cdist(x, x, p=1) + torch.cdist(x, x),
        lambda x: torch.cdist(x[:, 0, 0], x[:, 1, 0]).clone().fill_diagonal_(2.0),
        lambda x: torch.view_as_real(
            torch.view_as_complex(x.unflatten(-1, (3, 2))) * torch.polar(*x.abs().chunk(2, -1)).conj()
        ),
        lambda x: torch.fft.irfft2(torch.fft.rfft2(x, norm="ortho") * 1j) + torch.fft.ifft(torch.fft.fft2(x)).abs(),
        lambda x: (x * x + 1).lgamma() + x.erfc() + f.gaussian_nll_loss(x, -x, x.exp(), full=True, eps=0.5),
        solved,
    ],
    "habits": lambda: [
        *(taught, drawn, lambda x: f.gumbel_softmax(x, hard=True)),
        Calling(
            nn.TransformerEncoder(nn.TransformerEncoderLayer(6, 2, 8, batch_first=True), 1),
            lambda layer, x: layer(x[:, 0], mask=nn.Transformer.generate_square_subsequent_mask(7)),
        ),
    ],
    "activations": lambda: [
        *(nn.ReLU(), nn.ReLU6(), nn.LeakyReLU(0.2), nn.PReLU(4), nn.ELU(0.7), nn.SELU(), nn.CELU(2.0), nn.GELU()),
        *(nn.GELU("tanh"), nn.SiLU(), nn.Mish(), nn.Hardswish(), nn.Hardsigmoid(), nn.Softplus(), nn.Softsign()),
        *(nn.Tanh(), nn.Sigmoid(), nn.LogSigmoid(), nn.GLU(), nn.Softmax(1), nn.LogSoftmax(-1)),
    ],
    "convolutions": lambda: [
        nn.Conv2d(4, 3, (3, 2), stride=(2, 1), padding=(1, 2), dilation=(1, 2)),
        nn.Conv2d(4, 4, 3, groups=4, padding="same", bias=False),
        nn.Conv2d(4, 2, 3, padding=1, padding_mode="reflect"),
        nn.Conv2d(4, 2, 3, padding=1, padding_mode="circular"),
        nn.ConvTranspose2d(4, 6, 3, stride=2, padding=1, output_padding=1, groups=2),
        nn.Sequential(nn.Flatten(2), nn.Conv1d(4, 2, 5, stride=3)),
        nn.Sequential(nn.Unflatten(1, (1, 4)), nn.Conv3d(1, 2, 2)),
    ],
    "pooling": lambda: [
        *(nn.MaxPool2d(2), nn.MaxPool2d(3, 2, 1), nn.MaxPool2d(2, 2, ceil_mode=True), nn.MaxPool2d(2, 1, dilation=2)),
        *(nn.AvgPool2d(2), nn.AvgPool2d(3, 2, 1, ceil_mode=True), nn.AvgPool2d(3, 2, 1, count_include_pad=False)),
        *(nn.AdaptiveAvgPool2d(1), nn.AdaptiveAvgPool2d((3, 4)), nn.AdaptiveMaxPool2d((1, 4))),
        *(nn.Sequential(nn.Flatten(2), layer) for layer in (nn.MaxPool1d(3), nn.AvgPool1d(4), nn.AdaptiveAvgPool1d(5))),
        *(nn.Upsample(scale_factor=2), nn.Upsample((9, 4), mode="bilinear"), nn.PixelShuffle(2)),
        nn.Upsample(scale_factor=1.5, mode="bilinear", align_corners=True),
    ],
    "normalization": lambda: [
        *(nn.BatchNorm2d(4), nn.BatchNorm2d(4, affine=False, momentum=0.3), nn.GroupNorm(2, 4), nn.RMSNorm(6)),
        *(nn.BatchNorm2d(4, track_running_stats=False), nn.InstanceNorm2d(4, affine=True), nn.LayerNorm((7, 6))),
        nn.Sequential(nn.Flatten(), nn.Linear(168, 3, bias=False), nn.BatchNorm1d(3)),
        nn.utils.parametrizations.weight_norm(nn.Linear(6, 2)),
        f.normalize,
    ],
    "randomness": lambda: [
        *(nn.Dropout(0.3), nn.Dropout2d(0.2), nn.AlphaDropout(0.1)),
        lambda x: x + x * torch.randn_like(x) + torch.rand(x.shape),
        lambda x: x * x.new_empty(x.shape[0], 1, 1, 1).bernoulli_(0.8),
        lambda x: x * torch.empty_like(x).uniform_(1, 2) + torch.empty_like(x).normal_(3, 1),
    ],
    "arithmetic": lambda: [
        lambda x: torch.stack([x.abs().sqrt(), x.exp().log1p(), x.sin() * x.cos(), x.erf(), (x * x + 1).rsqrt()], 1),
        lambda x: torch.stack([1 - x, 2**x, x**3.0, x % 0.7, x.div(0.3, rounding_mode="trunc"), x.floor()], 1),
        lambda x: torch.stack([x.clamp(-0.5, 0.2), x.maximum(-x), x.masked_fill(~(x > 0) | (x > 1), 3), x.tril()], 1),
        lambda x: torch.stack([x.sum(1), x.mean(1), x.std(1), x.amax(1), x.min(1)[0], x.norm(dim=1), x.prod(1)], 1),
        lambda x: x.cumsum(2) + x.logsumexp(1, keepdim=True) + x.argmax(1, keepdim=True) + x.detach() * x,
        lambda x: torch.einsum("bchw,bdhw->bcd", x, x),
        lambda x: x.topk(2, 2)[0] / x.shape[0],
    ],
    "indexing": lambda: [
        assigned,
        lambda x: torch.cat([*x.chunk(3, 2)[::-1], x[:, :, -2:], x.flip(2).roll(2, -1)], 2).repeat(1, 2, 1, 1),
        lambda x: x.gather(-1, places(x)),
        lambda x: x.scatter(-1, places(x), 2.0) + x.scatter_add(-1, places(x), x[..., :3]),
        lambda x: x[:, [2, 0], :, [1, 1]].transpose(0, 1),
        lambda x: x.index_select(1, torch.tensor([3, 3])).diagonal(0, 2, 3),
        lambda x: f.pad(x, (1, -1, 0, 2), value=1.5) * torch.arange(6) + torch.eye(6)[0],
        lambda x: f.pad(x, (1, 2, 0, 1), "replicate"),
        lambda x: f.one_hot(x.argmax(1), 4),
    ],
    "attention": lambda: [merged_heads],
    "sequences": lambda: [
        *map(Sequences, (nn.LSTM(6, 3, batch_first=True), nn.GRU(6, 3, batch_first=True, bidirectional=True))),
        Sequences(nn.TransformerEncoderLayer(6, 2, 8, batch_first=True)),
        lambda x: f.scaled_dot_product_attention(x, x, x, is_causal=True),
    ],
}


@pytest.mark.slow
@pytest.mark.parametrize("kind", KINDS)
def test_outputs_gradients_and_buffers_equal_pytorchs(kind):
    torch.manual_seed(0)
    module, x = Branches(KINDS[kind]()), torch.randn(3, 4, 7, 6)
    for mode in ("train", "eval") if kind in ("normalization", "sequences") else ("train",):
        found, expected = results(module, x, mode)
        assert ("scale" in expected.gradients) == (mode == "train")
        for part in ("outputs", "gradients", "buffers"):
            ours, theirs = (ravel_pytree(getattr(each, part))[0] for each in (found, expected))
            assert np.linalg.norm(ours - theirs) <= 2e-5 * np.linalg.norm(theirs), part


@pytest.mark.slow
def test_dropout_follows_its_key_and_keeps_the_mean():
    module = nn.Sequential(nn.Dropout(0.25), nn.Dropout(0.25))
    graph = export.exported(Wrapped(module, lambda module, x: module(x)), torch.ones(2, 4000), training=True).graph
    one, again, other = (aten.run(graph, {}, np.ones((5, 4000), np.float32), jax.random.key(n))[0] for n in (0, 0, 1))
    assert (one == again).all()
    assert (one != other).any()
    assert float((one != 0).mean()) == pytest.approx(0.75**2, abs=0.02)  # the two layers draw apart
    assert float(one.mean()) == pytest.approx(1, abs=0.03)


@pytest.mark.slow
def test_draws_have_pytorchs_distributions():
    def draws(_, x):
        ones, chances = x[:, 0], x * torch.arange(1.0, 4)
        found = torch.randint(2, 9, ones.shape), torch.normal(ones, 3 * ones), torch.randperm(x.shape[0]) < 500
        found += chances.multinomial(2)[:, 1], chances.multinomial(2, True)[:, 1], f.gumbel_softmax(chances)[:, 0]
        return torch.stack([each.float() for each in (*found, torch.distributions.Beta(ones, 3 * ones).sample())], 1)

    graph = export.exported(Wrapped(nn.Identity(), draws), torch.ones(2, 3), training=True).graph
    ours = jax.jit(lambda x: aten.run(graph, {}, x, jax.random.key(0))[0])(np.ones((4000, 3), np.float32))
    torch.manual_seed(0)
    assert stats.ks_2samp(np.asarray(ours[:2000]), draws(None, torch.ones(4000, 3)).numpy()).pvalue.min() > 0.001


def test_an_unknown_argument_is_refused_by_name():
    (told,) = aten.unsupported({"nodes": [["y", "relu.default", [{"node": "x"}], {"leak": 1}]]})
    assert "relu" in told
    assert "leak" in told


@pytest.mark.slow
def test_convolutions_have_the_layout_that_is_fast_within_loops():
    """With PyTorch's layout, recomputing the running statistics of a CNN takes twenty times as long."""
    x, weight = np.zeros((1, 2, 5, 5), "f"), np.zeros((3, 2, 3, 3), "f")
    traced = jax.make_jaxpr(lambda: aten.OPERATORS["convolution"](x, weight, None, 1, 0, 1, False, 0, 1))()
    (layout,) = [each.params["dimension_numbers"] for each in traced.eqns if "dimension_numbers" in each.params]
    assert layout == jax.lax.conv_dimension_numbers(x.shape, weight.shape, ("NHWC", "HWIO", "NHWC"))
