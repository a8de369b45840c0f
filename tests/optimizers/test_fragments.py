"""Exchanges of a fragment of the parameters at a time."""

from pathlib import Path

import jax
import numpy as np
import pytest

import distopt
from distopt.errors import ConfigError
from distopt.optimizers.compression.topk import topk
from distopt.optimizers.diloco import diloco
from distopt.optimizers.parts.fragments import Cut, fragmented
from distopt.optimizers.parts.quorum import partial
from distopt.rules import Commits, Window
from distopt.testing import train
from distopt.training.checks.warnings import warnings_of
from distopt.trees import repeated
from tests.small import experiment, path

TREE = jax.tree.map(np.float32, {"a": np.arange(6).reshape(2, 3), "b": np.array(6), "c": np.arange(7, 12)})
SLOPE = {"name": "quadratic", "start": [1.0, -1.0], "curvatures": [1.0, 2.0], "noise": 0.0}
RATE, WINDOW = 0.01, 3


def cut(count: int, pattern: str = "sequential", blend: float = 0.0, overlap: int = 0) -> dict[str, object]:
    return {"count": count, "pattern": pattern, "blend": blend, "overlap": overlap}


@pytest.mark.slow
@pytest.mark.parametrize("strided", [False, True])
@pytest.mark.parametrize("count", [1, 2, 5])
def test_fragments_of_equal_size_make_the_tree(count: int, strided: bool) -> None:
    layout = Cut(TREE, count, strided=strided)
    fragments = layout.apart(TREE)
    assert fragments.shape == (count, -(-12 // count))
    assert sorted(np.ravel(fragments)[np.ravel(fragments) > 0]) == list(range(1, 12))
    jax.tree.map(np.testing.assert_array_equal, layout.whole(fragments), TREE)


def test_one_fragment_is_the_plain_rule() -> None:
    plain = diloco(learning_rate=0.7, momentum=0.9)
    assert fragmented(plain, 5, **cut(1)) is plain


@pytest.mark.slow
@pytest.mark.parametrize(("blend", "overlap"), [(0.0, 0), (0.5, 0), (0.0, 2), (0.5, 2)])
def test_each_fragment_has_windows_and_an_outer_momentum_of_its_own(blend: float, overlap: int) -> None:
    """Coordinates of a quadratic do not know of each other: each is trained as if it were alone, in its own phase."""
    settings, rate, momentum = {"learning_rate": 0.7, "momentum": 0.5}, 0.7, 0.5
    fragments = cut(2, blend=blend, overlap=overlap)
    run = experiment(
        "diloco", window=WINDOW, settings=settings, model=SLOPE, workers=2, fragments=fragments, batch_size=1
    )
    found = path(train(run, [0, 1] * 12))
    for p, (start, curvature) in enumerate(zip(SLOPE["start"], SLOPE["curvatures"], strict=True)):  # type: ignore[call-overload]
        center = own = base = start
        velocity, expected, due = 0.0, [start], False
        for update in range(12):
            own *= (1 - RATE * curvature) ** overlap
            if due:  # the reply to the last commit
                own, base, due = blend * own + (1 - blend) * center, center, False
            own *= (1 - RATE * curvature) ** (WINDOW - overlap)
            if update % 2 == p:
                gradient = base - own
                velocity = momentum * velocity + gradient
                center -= rate * (gradient + momentum * velocity)
                due = True
            expected.append(center)
        np.testing.assert_allclose(found[:, p], expected, rtol=1e-5)


@pytest.mark.slow
def test_workers_are_drawn_back_to_the_center_not_to_where_a_window_began() -> None:
    pull = 20.0
    settings: dict[str, object] = {"proximal": pull}
    run = experiment(
        "fedprox", window=WINDOW, settings=settings, model=SLOPE, workers=1, fragments=cut(2), batch_size=1
    )
    found = path(train(run, [0] * 6))
    for p, (start, curvature) in enumerate(zip(SLOPE["start"], SLOPE["curvatures"], strict=True)):  # type: ignore[call-overload]
        center = own = start
        expected = [start]
        for update in range(6):
            for _ in range(WINDOW):
                own -= RATE * (curvature * own + pull * (own - center))
            center = own if update % 2 == p else center
            expected.append(center)
        np.testing.assert_allclose(found[:, p], expected, rtol=1e-5)


def test_commits_that_join_an_update_are_of_one_fragment() -> None:
    """Also if the first one alone would be enough."""
    plain = diloco(learning_rate=0.7, momentum=0.9)
    for grace, together in ((0.0, False), (1.0, True)):
        found = fragmented(partial(plain, 4, size=1, grace=grace), 5, **cut(2))  # type: ignore[arg-type]
        assert found.synchrony.rejoins == together


@pytest.mark.parametrize("optimizer", ["aeasgd", "dpsgd", "synchronous"])
def test_rules_that_do_not_send_updates_alone_are_refused(optimizer: str) -> None:
    settings = {"aeasgd": {"rho": 1.0, "elastic_learning_rate": 0.1}, "dpsgd": {"order": "atc"}}.get(optimizer)
    with pytest.raises(ConfigError, match=f"fragments.* optimizer={optimizer}: (its workers|it is decentralized)"):
        experiment(optimizer, settings=settings, fragments=cut(2), workers=4)


@pytest.mark.slow
def test_a_last_window_that_an_overlap_covers_changes_nothing() -> None:
    run = experiment("agn", window=4, model=SLOPE, workers=1, fragments=cut(1, overlap=2), batch_size=1, steps=6)
    found = path(train(run, [0, 0]))
    assert np.isfinite(found).all()
    np.testing.assert_array_equal(found[1], found[2])


def test_a_mean_over_steps_is_over_those_that_the_reply_has_left() -> None:
    run = experiment("agn", window=4, model=SLOPE, workers=1, fragments=cut(1, overlap=2), batch_size=1)
    found = path(train(run, [0] * 3))[:, 0]
    center, expected, factor = 1.0, [1.0], 1 - RATE
    for steps in (4, 2, 2):  # the first window gets no reply
        center += center * (factor**steps - 1) / steps
        expected.append(center)
    np.testing.assert_allclose(found, expected, rtol=1e-6)


@pytest.mark.parametrize(
    ("optimizer", "fragments", "words"),
    [
        ("post_local", cut(1, overlap=2), "windows of its workers may be shorter"),
        ("adag", cut(2), "compares with what a worker pulled"),
    ],
)
def test_what_fragments_would_falsify_is_refused(optimizer: str, fragments: dict[str, object], words: str) -> None:
    settings = {"post_local": {"warmup": 2}, "adag": {"gamma": 0.1}}[optimizer]
    with pytest.raises(ConfigError, match=words):
        experiment(optimizer, window=5, settings=settings, fragments=fragments, workers=4)


def test_a_run_too_short_to_exchange_all_fragments_is_warned_of() -> None:
    settings = {"learning_rate": 0.7, "momentum": 0.5}
    short, enough = (experiment("diloco", settings=settings, fragments=cut(2), steps=steps) for steps in (1, 2))
    assert ["fragments.count=2" in each for each in warnings_of(short)] == [True]
    assert warnings_of(enough) == []


@pytest.mark.slow
def test_steps_hide_what_an_exchange_takes(tmp_path: Path) -> None:
    """On a slow line a window of 10 steps of 10 ms and an exchange of 60 ms take 160 ms, and 100 ms with an overlap."""
    line = ["cluster.network.up.latency_s=0.03", "cluster.network.down.latency_s=0.03", "cluster.server.seconds=0"]
    task = ["launcher=sim", "optimizer=diloco", "optimizer.window=10", "workers=2", "stop.updates=11", "epochs=null"]
    task += [
        "cluster.step.seconds=0.01",
        "cluster.step.law=deterministic",
        "cluster.step.cv=0",
        "model=logistic",
        "evaluate.points=1",
        *line,
    ]
    taken = {}
    for overlap in (0, 3, 8):
        run = distopt.run([*task, f"fragments.overlap={overlap}", f"output={tmp_path}"])
        taken[overlap] = run.summary["time_s"]
        waited = run.commits.loc[run.commits["sequence"] > 1, "exchange_s"]
        np.testing.assert_allclose(waited, max(0, 0.06 - 0.01 * overlap), atol=1e-6)
        assert run.summary["hidden_share"] == pytest.approx(min(1, overlap / 6))
    assert taken[0] - taken[3] == pytest.approx(10 * 0.03)
    assert taken[0] - taken[8] == pytest.approx(10 * 0.06)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("settings", "words"),
    [
        (["fragments.overlap=10"], "a window has 10 steps"),
        (["fragments.overlap=2", "on_bad_commit=drop"], "or on_bad_commit=stop"),
        (["fragments.count=2", "compression=powersgd"], "a fragment is one flat array"),
        (["fragments.count=2", "compression=int8", "optimizer=averaging"], "only updates can be compressed"),
        (["fragments.count=2", "attack=noise", "attack.attackers=1"], "leave attack=noise out$"),
        (["fragments.count=2", "on_bad_commit=restart"], "which fragment is due"),
        (["fragments.blend=0.5", "optimizer=ensemble"], "something else than the center"),
    ],
)
def test_what_does_not_go_with_fragments_is_refused(settings: list[str], words: str) -> None:
    with pytest.raises(ConfigError, match=words):
        distopt.run(["launcher=sim", "optimizer=diloco", "optimizer.window=10", *settings])


@pytest.mark.slow
def test_each_fragment_is_compressed_with_a_residual_of_its_own() -> None:
    """Top-1 of two numbers: what a fragment's commit leaves out arrives at its next turn, and at no other's."""
    rules = fragmented(diloco(learning_rate=1, momentum=0), 1, **cut(2), encoder=(topk(share=0.5, count=None), True))
    center = np.zeros(4, np.float32)
    params, own, state, centers = center, rules.worker.init(center), rules.server.init(center, 1), []
    one = np.ones(1, np.int32)
    for moved in ([3, 1, 0, 0], [0, 0, 2, 5], [0, 0, 0, 0], [0, 0, 0, 0]):
        window = Window(params, params + np.array(moved, np.float32), np.int32(1))
        message, own = rules.worker.commit(window, own)
        update = rules.server.update(Commits(0 * one, 0 * one, repeated(message, 1), center[None], one), state, center)
        center, state = update.center, update.state
        params, own = rules.worker.adopt(jax.tree.map(lambda leaf: leaf[0], update.replies), window, own)
        centers.append(center.tolist())
    assert centers == [[3, 0, 0, 0], [3, 0, 0, 5], [3, 1, 0, 5], [3, 1, 2, 5]]


@pytest.mark.slow
def test_quantized_fragments_send_a_quarter_and_train_as_well(tmp_path: Path) -> None:
    task = ["launcher=sim", "optimizer=diloco", "optimizer.window=4", "fragments.count=2", f"output={tmp_path}"]
    exact, quantized = (distopt.run([*task, f"compression={name}"]) for name in ("none", "int8"))
    assert quantized.commits["bytes_up"].iloc[0] / exact.commits["bytes_up"].iloc[0] == pytest.approx(0.25, abs=0.01)
    assert quantized.evals["loss"].iloc[-1] == pytest.approx(exact.evals["loss"].iloc[-1], rel=0.01)
