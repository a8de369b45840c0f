"""Thin messages: shared places, coarse values, estimates on both sides, replies, and error feedback that fades."""

import itertools
from pathlib import Path
from typing import Any

import jax
import jax.numpy as jnp
import numpy as np
import pytest

import distopt
from distopt.optimizers.agn import agn
from distopt.optimizers.compression import apply, build, compressed, with_replies
from distopt.optimizers.compression.ef21 import tracked
from distopt.optimizers.diloco import diloco
from distopt.optimizers.downpour import downpour
from distopt.optimizers.easgd import easgd
from distopt.optimizers.ensemble import ensemble
from distopt.optimizers.parts.fragments import fragmented
from distopt.optimizers.ringmaster import ringmaster
from distopt.optimizers.synchronous import synchronous
from distopt.rules import Commits, DistributedOptimizer, Result, Window
from distopt.testing import check, train
from tests.optimizers.compression.tools import METHODS, NOTHING, flat, random, roundtrip
from tests.small import SGD, experiment

TOP = {"name": "topk", "share": 0.5, "count": None, "error_feedback": True}
SCALED = {"name": "randomk", "share": 0.5, "count": None, "unbiased": True, "seed": 0}

TWO_PARTS: Any = {"count": 2, "pattern": "strided", "blend": 0.0, "overlap": 0}


@pytest.mark.slow
def test_workers_draw_the_same_places_in_the_same_commit_and_others_in_the_next() -> None:
    method = build({"name": "randomk", "share": 0.3, "count": None, "unbiased": False, "seed": 1})
    rule, one = compressed(downpour(), method, error_feedback=False).worker, random({"w": jnp.zeros(50)})
    start = jax.tree.map(jnp.zeros_like, one)
    places = []
    for worker in (1, 2):
        state = rule.init(start)
        for step in range(3):
            window = Window(
                start,
                jax.tree.map(lambda leaf, w=worker: w * leaf, one),
                jnp.int32(1),
                key=jax.random.key(worker * 10 + step),
            )
            code, state = rule.commit(window, state)
            places.append(flat(method.decode(code, start)) != 0)
    np.testing.assert_array_equal(places[:3], places[3:])
    assert (places[0] != places[1]).any()
    assert [each.sum() for each in places] == [15] * 6


@pytest.mark.slow
def test_random_places_are_unbiased_if_scaled() -> None:
    method = build({"name": "randomk", "share": 0.5, "count": None, "unbiased": True, "seed": 0})
    z = random({"w": jnp.zeros(4)})
    found = np.array([flat(method.decode(method.encode(z, jnp.uint32(draw), None)[0], z)) for draw in range(200)])
    assert {tuple(each != 0) for each in found} == {
        tuple(i in pair for i in range(4)) for pair in itertools.combinations(range(4), 2)
    }
    np.testing.assert_allclose(found[found != 0].reshape(-1, 2).sum(), 2 * found.sum() / 2, rtol=1e-5)
    assert np.max(np.abs(found.mean(axis=0) - flat(z)) / np.abs(flat(z))) < 0.25  # 3.5 standard errors


@pytest.mark.slow
def test_chosen_numbers_become_the_means_of_their_bins() -> None:
    """Of 12 numbers the 8 largest have σ = 5.4: bins are 8.1 wide, and the middle one, around 0, has −4 and 4."""
    z = {"w": jnp.array([5, 0.1, -5, 6, -0.2, -4, 4, 0.3, 5, -6, -5, 0.0])}
    y = flat(roundtrip(build({"name": "sparse_loco", "chunk": 12, "count": 8}), z))
    np.testing.assert_allclose(y, np.array([1, 0, -1, 1, 0, 0, 0, 0, 1, -1, -1, 0]) * 16 / 3, rtol=1e-6)


@pytest.mark.slow
def test_a_little_more_than_a_chunk_is_cut_into_equal_ones() -> None:
    method = build({"name": "sparse_loco", "chunk": 4096, "count": 64})
    z = {"w": jnp.zeros(4100).at[-4:].set(jnp.array([2.0, -2.0, 2.0, -2.0]))}
    np.testing.assert_allclose(flat(roundtrip(method, z))[-4:], [2, -2, 2, -2], rtol=1e-6)


@pytest.mark.slow
def test_what_is_left_out_fades() -> None:
    """e_T = Σ β^(T − t) (D_t − y_t)."""
    rule = compressed(downpour(), METHODS["topk"], error_feedback=0.5).worker
    start, state, expected = {"w": jnp.zeros(30)}, None, np.zeros(30)
    state = rule.init(start)
    for i in range(5):
        window = Window(start, random(start, seed=i), jnp.int32(1), key=jax.random.key(i))
        code, state = rule.commit(window, state)
        expected = 0.5 * expected + flat(window.end) - flat(METHODS["topk"].decode(code, start))
        np.testing.assert_allclose(flat(state.error), expected, atol=1e-6)


def descend(optimizer: DistributedOptimizer, steps: int) -> np.ndarray:
    """Let four workers with functions hₖ (x − bₖ)² / 2 step together; return how far the center is from the minimum."""
    rng = np.random.default_rng(0)
    h, b = rng.uniform(0.5, 2, (4, 10)), rng.normal(size=(4, 10))
    center, workers = jnp.zeros(10), [optimizer.worker.init(jnp.zeros(10)) for _ in range(4)]
    state, who = optimizer.server.init(center, 4), jnp.arange(4)

    @jax.jit
    def together(center: Any, state: Any, workers: Any) -> Any:
        windows = [
            Window(center, center, jnp.int32(1), h[k] * (center - b[k]), key=jax.random.key(k)) for k in range(4)
        ]
        each = [optimizer.worker.commit(window, kept) for window, kept in zip(windows, workers, strict=True)]
        message = jax.tree.map(lambda *leaves: jnp.stack(leaves), *[message for message, _ in each])
        update = optimizer.server.update(Commits(who, who * 0, message, None, who * 0 + 1), state, center)
        return update.center, update.state, [kept for _, kept in each]

    for _ in range(steps):
        center, state, workers = together(center, state, workers)
    return np.max(np.abs(center - (h * b).sum(axis=0) / h.sum(axis=0)))


@pytest.mark.slow
@pytest.mark.parametrize("momentum", [0.0, 0.5])
def test_estimates_reach_the_common_minimum_where_error_feedback_stops(momentum: float) -> None:
    from distopt.optimizers import local

    with jax.enable_x64(True):
        plain, top = synchronous(local=local.build({"name": "sgd", "learning_rate": 0.05})), build(TOP | {"count": 2})
        assert descend(tracked(plain, top, momentum), 3000) < 1e-9
        assert descend(compressed(plain, top, error_feedback=True), 3000) > 1e-3


@pytest.mark.slow
def test_both_sides_know_the_same_of_each_worker() -> None:
    """Also after a worker has started over from the center."""
    rule = with_replies(downpour(), METHODS["int8"])
    center = random({"w": jnp.zeros((4, 3))})
    state, workers = rule.server.init(center, 2), [rule.worker.init(center) for _ in range(2)]
    pulled, positions = [center, center], [center, center]
    for i, k in enumerate([0, 1, 1, 0, 0, 1]):
        if i == 3:  # it comes back
            workers[0], pulled[0], positions[0] = rule.worker.rejoin(center, workers[0]), center, center
        end = jax.tree.map(jnp.add, positions[k], random(center, seed=i))
        window = Window(positions[k], end, jnp.int32(1), key=jax.random.key(i))
        message, kept = rule.worker.commit(window, workers[k])
        one = jax.tree.map(lambda leaf: leaf[None], (message, pulled[k]))
        update = rule.server.update(Commits(jnp.array([k]), jnp.array([0]), *one, jnp.array([1])), state, center)
        center, state = update.center, update.state
        reply = jax.tree.map(lambda leaf: leaf[0], update.replies)
        positions[k], workers[k] = rule.worker.adopt(reply, window, kept)
        pulled[k] = center
        np.testing.assert_array_equal(flat(positions[k]), flat(state.known.rows["w"][k]))
        np.testing.assert_allclose(flat(positions[k]), flat(center), atol=0.05)


@pytest.mark.parametrize(
    ("wrapped", "word"),
    [
        (lambda: tracked(easgd(rho=1, elastic_learning_rate=0.1), NOTHING, 0.0), "no updates or gradients"),
        (lambda: tracked(ringmaster(threshold=1, workers=2), NOTHING, 0.0), "drops late commits"),
        (lambda: tracked(agn(), NOTHING, 1.0), "momentum=1"),
        (lambda: with_replies(easgd(rho=1, elastic_learning_rate=0.1), NOTHING), "differences already"),
        (
            lambda: with_replies(fragmented(diloco(learning_rate=1, momentum=0), 5, **TWO_PARTS), NOTHING),
            "parts of them",
        ),
        (lambda: with_replies(ringmaster(threshold=1, workers=2), NOTHING), "also pull the center"),
        (lambda: apply(agn(), {"name": "ef21", "encoder": {"name": "zip"}}), "encoder: name=zip: no such method"),
        (lambda: apply(agn(), {"name": "both", "commits": "sign", "replies": TOP}), "commits=sign must have the name"),
        (lambda: apply(agn(), {"name": "ef21", "encoder": SCALED}), "encoder.unbiased=true: errors would grow"),
        (lambda: apply(agn(), {"name": "both", "commits": TOP, "replies": SCALED}), "replies.unbiased=true"),
        (lambda: apply(easgd(rho=1, elastic_learning_rate=0.1), SCALED), "^unbiased=true: errors would grow"),
        (lambda: with_replies(ensemble(), NOTHING), "get no replies"),
        (lambda: apply(agn(), TOP | {"error_feedback": 1.5}), "error_feedback=1.5 must be true or false, or a share"),
    ],
)
def test_senseless_exchanges_are_refused(wrapped: Any, word: str) -> None:
    with pytest.raises(ValueError, match=word):
        wrapped()


def thin(*, method: str, **settings: Any) -> DistributedOptimizer:
    return apply(agn(), {"name": method, "error_feedback": 0.9, **settings})


@pytest.mark.slow
@pytest.mark.parametrize(
    "settings",
    [
        {"method": "ef21_sgdm", "encoder": TOP, "momentum": 0.5},
        {"method": "both", "commits": TOP, "replies": {"name": "int8"}},
        {"method": "ef21", "encoder": TOP},
        {"method": "randomk", "share": 0.5, "count": None, "unbiased": False, "seed": 0},
        # Two classes have opposite gradients: of a pair, rounding would decide which one is sent.
        {"method": "sparse_loco", "chunk": 4, "count": 4},
    ],
    ids=lambda settings: settings["method"],
)
def test_contract(settings: dict[str, Any]) -> None:
    check(thin, **settings)


@pytest.mark.slow
def test_bytes_of_both_directions_are_those_of_the_codes(tmp_path: Path) -> None:
    overrides = ["launcher=sim", "optimizer=agn", "cluster=wan", f"output={tmp_path}", "model=logistic", "local=sgd"]
    overrides += ["workers=3", "epochs=1", "evaluate.points=1", "compression=both", "compression.commits.share=0.1"]
    single, batched = (distopt.run([*overrides, f"launcher.width={width}"]) for width in (1, 3))
    assert set(single.commits["bytes_up"]) == {65 * (4 + 2) + 1}
    assert set(single.commits["bytes_down"]) == {650 + 4 * 2}
    np.testing.assert_allclose(single.commits["loss"], batched.commits["loss"], rtol=1e-3)


@pytest.mark.slow
def test_sparse_loco_without_loss_is_averaging() -> None:
    plain = experiment("averaging", window=3, workers=3, local=SGD)
    rule = compressed(diloco(learning_rate=1.0, momentum=0.0), build(TOP | {"share": 1.0}), error_feedback=0.95)
    sparse = experiment("diloco", window=3, workers=3, settings={"learning_rate": 1.0, "momentum": 0.0})
    one, other = train(plain, [0, 1, 2] * 6), train(sparse.with_method(optimizer=rule), [0, 1, 2] * 6)
    np.testing.assert_allclose(one.center["x"], other.center["x"], rtol=1e-5)


@pytest.mark.parametrize("wrap", [lambda rule: tracked(rule, NOTHING, 0.0), lambda rule: with_replies(rule, NOTHING)])
def test_what_an_optimizer_evaluates_is_found_in_the_state_of_its_own_rule(wrap: Any) -> None:
    rule, center = downpour(), {"w": jnp.arange(3.0)}
    server = rule.server._replace(init=lambda center, workers: {"best": center})
    found = wrap(rule._replace(server=server, result=Result(lambda state: state["best"])))
    np.testing.assert_array_equal(found.result.of(found.server.init(center, 2))["w"], center["w"])
