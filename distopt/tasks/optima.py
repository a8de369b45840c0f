"""The optimum of what workers minimize, over all training samples and in double precision.

Single precision would not do: where f* is 1, two values of f that differ by less than 1e-7 are the same.
"""

from collections.abc import Callable
from functools import cached_property, lru_cache
from typing import Any, NamedTuple

import jax
import jax.numpy as jnp
import numpy as np
from jax.flatten_util import ravel_pytree
from numpy.typing import NDArray

from distopt.errors import ConfigError
from distopt.rules import Params
from distopt.tasks import Batch, Task
from distopt.trees import Chunks, fetched

Vector = NDArray[np.float64]
"""Parameters as one vector, shape (d,): the leaves of their tree one after the other."""
TOLERANCE = 1e-12  # ‖∇f‖ at an optimum that is computed, relative to that at 0 where it is larger than 1
FIRST, STEPS, HALVINGS = 1000, 100, 30  # steps of L-BFGS, then of Newton, and how often one of these is halved
RESIDENT = 2**26  # bytes of samples that stay on the device
INNER = 1e-4  # ‖Hp + ∇f‖ / ‖∇f‖ of a step p of Newton's method


class Optimum(NamedTuple):
    """Where an objective is smallest."""

    value: float  # f*
    distance: Callable[[Vector], float]  # from parameters to the nearest optimum; nan where that has no simple form
    point: Vector | None = None  # θ*, if it was searched for: a later search may start there


class Objective:
    """f(θ): what workers minimize, Σ loss / Σ weight + penalty over all samples, and its derivatives; float64.

    Args:
        task: whose model state never changes.
        samples: the training samples, which may lie on disk.
        start: where a search for the optimum starts, if it is a point of this model; else at 0.
    """

    def __init__(self, task: Task, samples: Batch, start: Vector | None = None) -> None:
        self.task, self.samples = task, samples
        self._programs = _compiled(task)
        fits = start is not None and start.shape == (self._programs.size,) and np.isfinite(start).all()
        self.start = start if start is not None and fits else np.zeros(self._programs.size)

    def value(self, theta: Vector) -> float:
        """Return f(θ)."""
        if self._sparse is None:
            return float(self._mean(self._programs.value, theta))
        with jax.enable_x64(True):
            totals, weights, penalty = fetched(self._programs.sparse_value(theta, *self._sparse))
        return float(totals.sum() / weights.sum(dtype=np.float64) + penalty)

    def gradient(self, theta: Vector) -> Vector:
        """Return ∇f(θ), shape (d,)."""
        return self._mean(self._programs.gradient, theta)

    def curvature(self, theta: Vector, direction: Vector) -> Vector:
        """Return ∇²f(θ) p for a direction p, shape (d,)."""
        return self._mean(self._programs.curvature, theta, direction)

    def tree(self, theta: Vector) -> Params:
        """Return parameters as the model has them."""
        with jax.enable_x64(True):
            return jax.tree.map(np.asarray, self._programs.tree(theta))

    @cached_property
    def _chunks(self) -> Any:
        """The samples in portions: on the device if they are few, since every evaluation reads them all."""
        chunks, arrays = Chunks(self.samples, self.task.at_once), jax.tree.leaves(self.samples)
        few = all(isinstance(each, np.ndarray) for each in arrays) and sum(each.nbytes for each in arrays) <= RESIDENT
        with jax.enable_x64(True):
            return jax.device_put([*chunks]) if few else chunks

    @cached_property
    def _sparse(self) -> tuple[Batch, Batch] | None:
        """The many cheap portions of sparse samples on the device: all but the last stacked, and the last."""
        if not (isinstance(self.samples[0], tuple) and isinstance(self._chunks, list) and self._chunks[1:]):
            return None
        *full, last = self._chunks
        with jax.enable_x64(True):
            return jax.device_put(jax.tree.map(lambda *leaves: np.stack(leaves), *full)), last

    def _mean(self, program: Any, *arguments: Vector) -> Any:
        """Return Σ over the samples / Σ weight + the same of the penalty."""
        of_samples, of_penalty = program
        with jax.enable_x64(True):
            given = jax.device_put(arguments)
            parts = fetched([of_samples(*given, batch) for batch in self._chunks])
            total, weight = (np.sum([part[i] for part in parts], axis=0, dtype=np.float64) for i in (0, 1))
            return total / weight + np.asarray(of_penalty(*given))


def vector(params: Params) -> Vector:
    """Return parameters as one vector."""
    return np.concatenate([np.asarray(leaf, np.float64).ravel() for leaf in jax.tree.leaves(params)])


def convex(objective: Objective, modulo: Callable[[Params], Params] | None = None) -> Optimum:
    """Return the optimum of a convex objective: L-BFGS finds its neighbourhood, Newton's method the rest.

    The Hessian is only ever multiplied with directions, by conjugate gradients (J. Nocedal and S. Wright, "Numerical
    Optimization", 2006, section 7.1). Steps are halved until they make the gradient smaller.

    Args:
        objective: convex, with an optimum; it may be one of many along directions in which f is constant.
        modulo: takes these directions out of a difference θ − θ*.

    Raises:
        ConfigError: ‖∇f‖ does not get below `TOLERANCE`.
    """
    from scipy.optimize import minimize
    from scipy.sparse.linalg import LinearOperator, cg

    theta, size = objective.start, len(objective.start)
    enough = TOLERANCE * max(1.0, float(np.linalg.norm(objective.gradient(np.zeros(size)))))
    gradient = objective.gradient(theta)
    if np.linalg.norm(gradient) > enough:
        limits = {"maxiter": FIRST, "ftol": 0, "gtol": 1e-7, "maxcor": 20}
        theta = minimize(objective.value, theta, jac=objective.gradient, method="L-BFGS-B", options=limits).x
        gradient = objective.gradient(theta)
    for _ in range(STEPS):
        if (norm := np.linalg.norm(gradient)) <= enough:
            break
        hessian = LinearOperator((size, size), lambda p, at=theta: objective.curvature(at, p.ravel()), dtype=np.float64)
        step, _ = cg(hessian, -gradient, rtol=INNER)
        for _ in range(HALVINGS):
            if np.linalg.norm(further := objective.gradient(theta + step)) < norm:
                break
            step = step / 2
        else:
            break
        theta, gradient = theta + step, further
    if (norm := np.linalg.norm(gradient)) > enough:
        raise ConfigError(
            f"model.optimum=true: the gradient stays at {norm:.1e} where {enough:.1e} is wanted; scale the features, "
            "take a larger model.l2, or set model.optimum=false"
        )

    def distance(other: Vector) -> float:
        difference = other - theta
        return float(np.linalg.norm(vector(modulo(objective.tree(difference))) if modulo else difference))

    return Optimum(objective.value(theta), distance, theta)


class _Programs(NamedTuple):
    """Pairs of compiled functions: of the samples of a batch, with their weight, and of the penalty."""

    size: int  # d
    tree: Callable[[Any], Params]
    value: tuple[Any, Any]
    gradient: tuple[Any, Any]
    curvature: tuple[Any, Any]
    sparse_value: Callable[..., Any]  # both parts of `value` for all batches in one call


@lru_cache(maxsize=16)
def _compiled(task: Task) -> _Programs:
    """Return the programs of a task."""
    with jax.enable_x64(True):
        params, state = task.init(jax.random.key(0))
        flat, tree = ravel_pytree(jax.tree.map(lambda leaf: np.zeros(leaf.shape), params))

    def of_samples(theta: jax.Array, batch: Batch) -> tuple[jax.Array, jax.Array]:
        batch = jax.tree.map(lambda a: a.astype(jnp.float64) if jnp.issubdtype(a.dtype, jnp.floating) else a, batch)
        total, weight = task.measure(task.forward(tree(theta), state, batch, None)[0], batch)[task.objective]
        return total, jax.lax.stop_gradient(weight)

    def of_penalty(theta: jax.Array) -> jax.Array:
        return task.penalty(tree(theta)) if task.penalty else jnp.zeros(())

    def of_all(theta: jax.Array, full: Batch, last: Batch) -> tuple[jax.Array, ...]:
        each = jax.lax.map(lambda batch: of_samples(theta, batch), full)
        return *map(jnp.append, each, of_samples(theta, last), strict=True), of_penalty(theta)

    slope, pull = jax.grad(of_samples, has_aux=True), jax.grad(of_penalty)

    def bend(theta: jax.Array, p: jax.Array, batch: Batch) -> tuple[jax.Array, jax.Array]:
        _, product, weight = jax.jvp(lambda at: slope(at, batch), (theta,), (p,), has_aux=True)
        return product, weight

    def tighten(theta: jax.Array, p: jax.Array) -> jax.Array:
        return jax.jvp(pull, (theta,), (p,))[1]

    def both(samples: Callable[..., Any], penalty: Callable[..., Any]) -> tuple[Any, Any]:
        return jax.jit(samples), jax.jit(penalty)

    pairs = both(of_samples, of_penalty), both(slope, pull), both(bend, tighten)
    return _Programs(flat.size, jax.jit(tree), *pairs, jax.jit(of_all, compiler_options=_fusing_gathers()))


def _fusing_gathers() -> dict[str, Any] | None:
    """Return the compiler option that keeps sums from YNNPACK, where no gather is fused into them."""
    return {"xla_cpu_experimental_ynn_fusion_type": ""} if jax.default_backend() == "cpu" else None
