"""The random quadratics of the RelaySGD paper: worker k minimizes ‖Aₖ x − bₖ‖² / 2."""

from collections.abc import Callable, Mapping

import flax.linen as nn
import jax
import numpy as np
import torch

WORKERS, DIMENSION = 32, 10
SINGULAR_VALUES = np.linspace(0.5, 1, DIMENSION)  # of every Aₖ
Sample = dict[str, np.ndarray]


def make_data(heterogeneity: float = 0.1) -> tuple[list[Sample], list[Sample]]:
    """Return one sample for each worker, to train on and to evaluate on.

    The random numbers are those of the authors' notebooks, since the published steps are of this one instance.

    Args:
        heterogeneity: ζ², the mean squared norm of the workers' gradients at the common optimum.
    """
    generator = torch.Generator().manual_seed(0)
    shapes = (WORKERS, DIMENSION, DIMENSION), (WORKERS, DIMENSION), (DIMENSION,)
    gaussians, own_optima, optimum = (
        torch.randn(shape, generator=generator, dtype=torch.float64).numpy() for shape in shapes
    )
    left, _, right = np.linalg.svd(gaussians)
    matrices = left @ np.diag(SINGULAR_VALUES) @ right
    optimum /= np.linalg.norm(optimum)

    hessians = matrices.transpose(0, 2, 1) @ matrices
    common = np.linalg.solve(hessians.sum(axis=0), np.einsum("kij,kj->i", hessians, own_optima))
    offsets = own_optima - common
    gradients = np.einsum("kij,kj->ki", hessians, offsets)
    offsets *= np.sqrt(heterogeneity / np.square(gradients).sum(axis=1).mean())

    samples = [
        {
            "matrix": matrix.astype(np.float32),
            "target": (matrix @ (optimum + offset)).astype(np.float32),
            "optimal_output": (matrix @ optimum).astype(np.float32),
        }
        for matrix, offset in zip(matrices, offsets, strict=True)
    ]
    return samples, samples


class Product(nn.Module):
    """A x, where the parameters x start at zero."""

    @nn.compact
    def __call__(self, matrices: jax.Array) -> jax.Array:
        """Return the product for each matrix of a batch."""
        return matrices @ self.param("x", nn.initializers.zeros, (DIMENSION,))


def compute_loss(model: Callable[[jax.Array], jax.Array], batch: Mapping[str, jax.Array]) -> dict[str, jax.Array]:
    """Return the loss, and the paper's suboptimality, which has no factor of a half."""
    outputs = model(batch["matrix"])
    return {
        "loss": ((outputs - batch["target"]) ** 2).sum(axis=1).mean() / 2,
        "gap": ((outputs - batch["optimal_output"]) ** 2).sum(axis=1).mean(),
    }
