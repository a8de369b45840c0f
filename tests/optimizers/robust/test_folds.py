"""Robust folds: known values, what they are without attackers, and how far a minority can move them."""

from typing import Any

import jax
import jax.numpy as jnp
import numpy as np
import pytest

from distopt.optimizers.robust import folds

pytestmark = pytest.mark.slow

KNOWN = [0.0, 1.0, 3.0, 4.5, 100.0]
ALL: dict[str, dict[str, Any]] = {
    "median": {},
    "trimmed_mean": {"faulty": 2},
    "krum": {"faulty": 2},
    "multi_krum": {"faulty": 2, "chosen": None},
    "geometric_median": {"rounds": 4, "smoothing": 1e-5},
    "centered_clipping": {"radius": None, "rounds": 1},
}
each = pytest.mark.parametrize("name", ALL)


def result(messages: Any, name: str, **settings: Any) -> Any:
    fold = folds.build({"name": name, **settings})
    messages = jax.tree.map(jnp.asarray, messages)
    return jax.jit(fold.of)(messages, fold.init(jax.tree.map(lambda leaf: leaf[0], messages)))[0]


def drawn(q: int = 7) -> dict[str, np.ndarray]:
    """Messages around a common one."""
    rng = np.random.default_rng(0)
    return {
        name: (2 + rng.normal(size=(q, *shape))).astype(np.float32) for name, shape in {"w": (3, 4), "b": ()}.items()
    }


def flat(tree: Any) -> np.ndarray:
    return np.concatenate([np.ravel(leaf) for leaf in jax.tree.leaves(tree)])


def mean(messages: dict[str, np.ndarray]) -> np.ndarray:
    return flat({name: leaf.mean(axis=0) for name, leaf in messages.items()})


@pytest.mark.parametrize(
    ("name", "settings", "expected"),
    [
        ("median", {}, 3),
        ("trimmed_mean", {"faulty": 1}, 2.833333),
        ("krum", {"faulty": 1}, 1),
        ("multi_krum", {"faulty": 1, "chosen": 2}, 2),
        ("geometric_median", {"rounds": 4, "smoothing": 1e-5}, 3),
        ("centered_clipping", {"radius": 1, "rounds": 1}, 0.8),
    ],
)
def test_known_values(name: str, settings: dict[str, Any], expected: float) -> None:
    assert float(result(np.array(KNOWN, np.float32), name, **settings)) == pytest.approx(expected, rel=1e-6)


def test_the_scores_of_krum_are_sums_of_squared_distances() -> None:
    np.testing.assert_allclose(folds.scores(jnp.array(KNOWN), near=2), [10, 5, 6.25, 14.5, 18529.25])


@pytest.mark.parametrize("q", [2, 3, 4, 10, 65])
def test_medians_are_those_of_numpy(q: int) -> None:
    leaf = np.random.default_rng(q).normal(size=(q, 50)).astype(np.float32)
    np.testing.assert_allclose(jax.jit(folds.middle)(leaf), np.median(leaf, axis=0), rtol=1e-6)


@pytest.mark.parametrize(
    ("name", "settings"),
    [
        ("trimmed_mean", {"faulty": 0}),
        ("multi_krum", {"faulty": 0, "chosen": 7}),
        ("centered_clipping", {"radius": 1e30, "rounds": 1}),
    ],
)
def test_with_nothing_to_leave_out_they_are_the_mean(name: str, settings: dict[str, Any]) -> None:
    np.testing.assert_allclose(flat(result(drawn(), name, **settings)), mean(drawn()), rtol=1e-5)


@each
def test_equal_messages_are_the_result_and_their_order_makes_no_difference(name: str) -> None:
    messages = drawn()
    equal = {key: np.repeat(leaf[:1], 7, axis=0) for key, leaf in messages.items()}
    np.testing.assert_allclose(
        flat(result(equal, name, **ALL[name])), flat({k: v[0] for k, v in equal.items()}), rtol=1e-5
    )
    other = {key: leaf[[3, 1, 6, 0, 2, 5, 4]] for key, leaf in messages.items()}
    np.testing.assert_allclose(*(flat(result(m, name, **ALL[name])) for m in (messages, other)), rtol=1e-5)


@each
@pytest.mark.parametrize("size", [10.0, 1e6, 1e15])
def test_a_minority_moves_the_result_no_farther_than_the_honest_are_apart(name: str, size: float) -> None:
    """Two of seven messages are arbitrary; of the honest ones none is farther than `apart` from another or from 0."""
    messages = drawn()
    honest = np.stack([flat({k: v[i] for k, v in messages.items()}) for i in range(2, 7)])
    apart = max(np.linalg.norm(a - b) for a in honest for b in [*honest, np.zeros(13)])
    for signs in ([1, 1], [1, -1]):
        bad = {
            k: np.concatenate([size * np.sign(v[:2]) * np.reshape(signs, (2, *[1] * (v.ndim - 1))), v[2:]])
            for k, v in messages.items()
        }
        moved = flat(result({k: v.astype(np.float32) for k, v in bad.items()}, name, **ALL[name]))
        assert np.linalg.norm(moved - honest.mean(axis=0)) <= 1.01 * apart


def test_centered_clipping_goes_on_from_where_it_was() -> None:
    fold = folds.build({"name": "centered_clipping", "radius": 1.0, "rounds": 1})
    v = fold.init(jnp.zeros(()))
    found = []
    for _ in range(3):
        one, v = fold.of(jnp.array(KNOWN), v)
        found.append(float(one))
    assert found == pytest.approx([0.8, 1.28, 1.624])


def test_the_mean_length_in_the_mean_direction() -> None:
    """Messages with nothing in common keep their length, of which the mean leaves 1 / √q; one alone, or equal, stay."""
    apart = 3 * np.linalg.qr(np.random.default_rng(0).normal(size=(50, 4)))[0].T.astype(np.float32)
    assert np.linalg.norm(apart.mean(axis=0)) == pytest.approx(3 / 2)
    found = np.asarray(result(apart, "radial_directional"))
    assert np.linalg.norm(found) == pytest.approx(3)
    np.testing.assert_allclose(found, 2 * apart.mean(axis=0), atol=1e-6)
    for same in (apart[:1], np.repeat(apart[:1], 4, axis=0)):
        np.testing.assert_allclose(result(same, "radial_directional"), apart[0], rtol=1e-5)
    opposed = np.stack([apart[0], -2 * apart[0]])
    np.testing.assert_allclose(result(opposed, "radial_directional"), -apart[0] / 2, rtol=1e-5)
    np.testing.assert_array_equal(result(0 * apart, "radial_directional"), 0 * apart[0])
