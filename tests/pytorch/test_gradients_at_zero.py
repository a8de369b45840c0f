"""Where a function has no derivative or overflows, its conversion has PyTorch's gradient."""

import numpy as np
import pytest
import torch
from torch import nn
from torch.nn import functional as f

from tests.pytorch.conversions import results

pytestmark = pytest.mark.slow

ROWS = [[0.0, 0.0, 0.0, 0.0], [0.0, 2.0, 0.0, -1.0], [1.0, 1.0, 1.0, 1.0], [0.5, -0.25, 1.5, 0.75]]
FUNCTIONS = {
    "abs": torch.abs,
    "elu": f.elu,
    "selu": f.selu,
    "logsigmoid": f.logsigmoid,
    "sinc": torch.sinc,
    "normalize": lambda h: f.normalize(h, eps=0.1),
    "cosine_similarity": lambda h: f.cosine_similarity(h, h.flip(0), eps=0.1),
    "renorm": lambda h: h.renorm(2, 0, 1.5),
    "std": lambda h: h.std(1),
    "std_mean": lambda h: torch.cat(torch.std_mean(h, 1)),
    "atan2": lambda h: h.atan2(h.T),
    "pow": lambda h: h.abs() ** h.T.abs().ceil(),
    "masked attention": lambda h: f.scaled_dot_product_attention(h, h, h, h != 0),
    "xlogy": lambda h: h.xlogy(h.T + 2) + torch.special.xlog1py(h, h.T + 2),
    **{f"large {g.__name__}": lambda h, g=g: g(200 * h) / 200 for g in (f.softplus, f.mish, f.celu, f.silu)},
    "root of a ReLU": lambda h: h.relu().sqrt(),
    "binary_cross_entropy": lambda h: f.binary_cross_entropy(h.abs() / 2, torch.full((4, 4), 0.3)),
    **{f"norm {n}": lambda h, p=p: h.norm(p, 1) for n, p in enumerate((0.5, 1, 2, 3, torch.inf))},
}


class Functions(nn.Module):
    """Applies each function to a parameter of its own."""

    def __init__(self):
        super().__init__()
        self.at = nn.ParameterDict({name: torch.tensor(ROWS) for name in FUNCTIONS})

    def forward(self, x):
        return x * torch.cat([function(self.at[name]).flatten() for name, function in FUNCTIONS.items()])


def test_gradients_at_zeros_and_constant_rows_equal_pytorchs():
    found, expected = results(Functions(), torch.ones(2, 1))
    np.testing.assert_allclose(found.outputs, expected.outputs, 1e-5, 1e-6, equal_nan=False)
    assert len(expected.gradients) == len(FUNCTIONS)
    for name, wanted in expected.gradients.items():
        np.testing.assert_allclose(found.gradients[name], wanted, 1e-4, 1e-5, equal_nan=False, err_msg=name)
