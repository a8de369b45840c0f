"""ATen's complex numbers, Fourier transforms and linear algebra. They compute in float32, as under autocast."""

from collections.abc import Callable, Sequence
from typing import Any

import jax
import jax.numpy as jnp

from distopt.pytorch.aten import singular

FORWARD = ("backward", "ortho", "forward")  # NumPy's `norm` for ATen's division by 1, √n and n
INVERSE = FORWARD[::-1]


def _wide(x: Any) -> Any:
    return jnp.asarray(x, jnp.promote_types(x.dtype, jnp.float32))


def _complex(real: Any, imag: Any) -> Any:
    return jax.lax.complex(*jnp.broadcast_arrays(_wide(real), _wide(imag)))


def _fft(x: Any, dim: Sequence[int], normalization: int, forward: bool) -> Any:
    transform, norms = (jnp.fft.fftn, FORWARD) if forward else (jnp.fft.ifftn, INVERSE)
    return transform(x, axes=dim, norm=norms[normalization])


def _real_fft(x: Any, dim: Sequence[int], normalization: int, onesided: bool) -> Any:
    return (jnp.fft.rfftn if onesided else jnp.fft.fftn)(_wide(x), axes=dim, norm=FORWARD[normalization])


def _inverse_real_fft(x: Any, dim: Sequence[int], normalization: int, last_dim_size: int) -> Any:
    return jnp.fft.irfftn(x, [*(x.shape[each] for each in dim[:-1]), last_dim_size], dim, INVERSE[normalization])


def _solve(a: Any, b: Any) -> tuple[Any]:
    vectors = b.ndim == 1 or b.shape == a.shape[:-1]
    found = jnp.linalg.solve(_wide(a), _wide(b[..., None] if vectors else b))
    return (found[..., 0] if vectors else found,)


def _solve_triangular(a: Any, b: Any, *, upper: bool, left: bool = True, unitriangular: bool = False) -> Any:
    batch = jnp.broadcast_shapes(a.shape[:-2], b.shape[:-2])
    a, b = (jnp.broadcast_to(_wide(each), (*batch, *each.shape[-2:])) for each in (a, b))
    return jax.lax.linalg.triangular_solve(a, b, left_side=left, lower=not upper, unit_diagonal=unitriangular)


OPERATORS: dict[str, Callable[..., Any]] = {
    "complex": _complex,
    "polar": lambda length, angle: _complex(length * jnp.cos(angle), length * jnp.sin(angle)),
    "view_as_complex": lambda x: _complex(x[..., 0], x[..., 1]),
    "view_as_real": lambda x: jnp.stack([x.real, x.imag], -1),
    **dict.fromkeys(("_conj", "_conj_physical"), lambda x: jnp.conj(x)),
    "angle": lambda x: singular.atan2(x.imag, x.real),
    "_fft_c2c": _fft,
    "_fft_r2c": _real_fft,
    "_fft_c2r": _inverse_real_fft,
    "linalg_inv_ex": lambda x: (jnp.linalg.inv(_wide(x)),),
    "_linalg_det": lambda x: (jnp.linalg.det(_wide(x)),),
    "_linalg_slogdet": lambda x: jnp.linalg.slogdet(_wide(x)),
    "_linalg_solve_ex": _solve,
    "linalg_cholesky_ex": lambda x, upper=False: (jnp.linalg.cholesky(_wide(x), upper=upper),),
    "linalg_solve_triangular": _solve_triangular,
}
