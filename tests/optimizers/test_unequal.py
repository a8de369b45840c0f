"""Unequal data and speeds: where methods settle on quadratics, against closed forms, and what they equal."""

from typing import Any

import jax.numpy as jnp
import numpy as np
import optax
import pytest

from distopt.errors import ConfigError
from distopt.optimizers.ace import ace
from distopt.optimizers.averaging import averaging
from distopt.optimizers.ca2fl import ca2fl
from distopt.optimizers.compression import compressed
from distopt.optimizers.downpour import downpour
from distopt.optimizers.fednova import fednova
from distopt.optimizers.fedprox import fedprox
from distopt.optimizers.iag import iag
from distopt.optimizers.parts import DELTA
from distopt.optimizers.parts.scheduled import counted
from distopt.optimizers.rescaled import rescaled
from distopt.optimizers.ringleader import ringleader
from distopt.optimizers.scaffold import scaffold
from distopt.rules import Commits, DistributedOptimizer, Steps
from distopt.testing import train
from distopt.training.server.update import idle
from tests.optimizers.compression.tools import NOTHING
from tests.optimizers.exchanges import build_rules
from tests.optimizers.quadratics import MINIMUM, TIMES, B, H, order, settle, together
from tests.optimizers.tools import array, centers, equal, follow, server, window
from tests.small import experiment

SGD = optax.sgd(0.02)
CYCLE = 15  # commits in the 8 seconds of the slowest worker
UNEQUAL = (1, 2, 4, 8)  # local steps
SCAFFOLD, NOVA = scaffold(learning_rate=1), fednova(momentum=0, dynamic=False)


def shrunk(rate: float, steps: Any) -> np.ndarray:
    """G = 1 − (1 − ηh)^λ, what a window takes off the distance to a worker's own minimum."""
    return 1 - (1 - rate * H) ** np.array(steps)


def weighted(weights: np.ndarray) -> float:
    """Where the pulls of these weights to the workers' own minima cancel."""
    return float(np.sum(weights * B) / np.sum(weights))


@pytest.mark.slow
@pytest.mark.parametrize("rate", [1e-2, 1e-3])
def test_plain_asynchronous_sgd_weighs_by_frequency_and_rescaled_does_not(rate: float) -> None:
    who = order(TIMES, 2000 * CYCLE)
    plain, scaled = (settle(rule, who, rate)[-CYCLE:].mean() for rule in (downpour(), rescaled(limit=None)))
    assert plain == pytest.approx(weighted(H / np.array(TIMES)), abs=rate)
    assert plain == pytest.approx(16 / 13, abs=rate)
    assert scaled == pytest.approx(MINIMUM, abs=2 * rate)


@pytest.mark.slow
@pytest.mark.parametrize(
    "rule",
    [
        iag(local=SGD, forget_after=None),
        ringleader(local=SGD, forget_after=None),
        ace(learning_rate=1, forget_after=None),
        ca2fl(buffer=1, learning_rate=1),
        ca2fl(buffer=3, learning_rate=1),
    ],
    ids=["iag", "ringleader", "ace", "ca2fl-1", "ca2fl-3"],
)
def test_tables_lead_to_the_minimum_of_the_sum_at_any_speeds(rule: DistributedOptimizer) -> None:
    assert settle(rule, order(TIMES, 20000), 0.02)[-CYCLE:] == pytest.approx(MINIMUM, abs=1e-12)


@pytest.mark.slow
@pytest.mark.parametrize("rule", [ace(learning_rate=0.1, forget_after=None), ca2fl(buffer=4, learning_rate=0.1)])
def test_tables_of_windows_lead_where_averaging_does(rule: DistributedOptimizer) -> None:
    expected = weighted(shrunk(0.1, 5))
    assert expected == pytest.approx(1.799330, abs=1e-6)
    assert settle(averaging(), together(500), 0.1, 5)[-1] == pytest.approx(expected, abs=1e-12)
    assert settle(rule, order(TIMES, 6000), 0.1, 5)[-1] == pytest.approx(expected, abs=1e-12)


@pytest.mark.slow
@pytest.mark.parametrize("steps", [1, 5, 20, UNEQUAL], ids=str)
def test_scaffold_leads_to_the_minimum_of_the_sum_for_any_windows(steps: Any) -> None:
    assert settle(SCAFFOLD, together(3000), 0.1, steps)[-1] == pytest.approx(MINIMUM, abs=1e-12)


@pytest.mark.slow
def test_fednova_takes_unequal_windows_for_what_they_are() -> None:
    plain, normal = (settle(rule, together(2000), 0.1, UNEQUAL)[-1] for rule in (averaging(), NOVA))
    assert plain == pytest.approx(weighted(shrunk(0.1, UNEQUAL)), abs=1e-12)
    assert normal == pytest.approx(weighted(shrunk(0.1, UNEQUAL) / np.array(UNEQUAL)), abs=1e-12)
    assert (plain, normal) == (pytest.approx(2.192094, abs=1e-6), pytest.approx(1.566352, abs=1e-6))


@pytest.mark.slow
@pytest.mark.parametrize(("strength", "expected"), [(1, 1.680982), (10, 1.918907)])
def test_fedprox_with_long_windows_has_a_known_limit(strength: float, expected: float) -> None:
    found = settle(fedprox(proximal=strength), together(200), 0.05, 1000)[-1]
    assert found == pytest.approx(weighted(H / (H + strength)), abs=1e-9) == pytest.approx(expected, abs=1e-6)


@pytest.mark.slow
@pytest.mark.parametrize("rule", [fedprox(proximal=0), NOVA], ids=["fedprox", "fednova"])
def test_on_equal_terms_it_is_averaging(rule: DistributedOptimizer) -> None:
    rounds = together(40)
    np.testing.assert_allclose(settle(rule, rounds, 0.1, 5), settle(averaging(), rounds, 0.1, 5), rtol=1e-12)


@pytest.mark.slow
def test_ca2fl_that_waits_for_a_commit_of_everybody_averages() -> None:
    rounds = np.random.default_rng(0).normal(size=(3, 2))
    updates = [([k], [0], [[change]]) for each in rounds for k, change in enumerate(each)]
    results = server(ca2fl(buffer=2, learning_rate=0.5), array(0), *updates)
    np.testing.assert_allclose([r.center[0] for r in results[1::2]], 0.5 * rounds.mean(axis=1).cumsum(), rtol=1e-5)


@pytest.mark.slow
def test_rescaled_by_hand() -> None:
    updates = [([0], [0], [[6.0]]), ([0], [0], [[6.0]]), ([0], [0], [[6.0]]), ([1], [3], [[6.0]])]
    weights = [1 / 2, 2 / (2 * 2), 3 / (2 * 3), 4 / (2 * 1)]
    for limit, last in ((None, weights[3]), (1.5, 1.5)):
        results = server(rescaled(limit=limit), array(0), *updates)
        found = [float(update.metrics["weight"][0]) for update in results]
        assert found == pytest.approx([*weights[:3], last])
        equal(results[-1].center, 6 * sum(found))


def test_rescaled_workers_that_take_turns_are_downpour_once_all_have_committed_as_often() -> None:
    """The commit that ends a turn has weight 1, those before it N − 1 + j/n over N."""
    turns = [0, 1, 2] * 4
    ours, theirs = (np.diff(follow(rule, turns), axis=0) for rule in (rescaled(limit=None), downpour()))
    number = np.arange(11) + 2  # T of the second commit and on
    np.testing.assert_allclose(ours, theirs * (number / (3 * np.ceil(number / 3)))[:, None], rtol=1e-4)


@pytest.mark.slow
def test_iag_by_hand_and_what_it_forgets() -> None:
    updates = [([0], [0], [[2.0]]), ([1], [1], [[4.0]]), ([1], [0], [[6.0]]), ([1], [0], [[6.0]])]
    paths = {
        age: [float(u.center[0]) for u in server(iag(local=optax.sgd(1.0), forget_after=age), array(0), *updates)]
        for age in (None, 2)
    }
    equal(paths[None], -1, -1 - 3, -4 - 4, -8 - 4)
    equal(paths[2], -1, -1 - 3, -4 - 4, -8 - 3)  # worker 0's row was three updates old


@pytest.mark.slow
def test_ca2fl_by_hand() -> None:
    updates = [([0], [0], [[2.0]]), ([1], [1], [[4.0]]), ([1], [0], [[8.0]]), ([1], [0], [[6.0]]), ([0], [4], [[2.0]])]
    results = server(ca2fl(buffer=2, learning_rate=0.5), array(0), *updates)
    first = 0.5 * (2 + 4) / 2  # h̄ was zero
    second = 0.5 * ((8 - 4 + 6 - 8) / 2 + (2 + 4) / 2)
    equal([update.center[0] for update in results], 0, first, first, first + second, first + second)
    np.testing.assert_allclose(results[-1].state.table.rows.rows, [[2], [6]])


@pytest.mark.slow
def test_what_is_left_of_a_buffer_is_applied_as_nobodys() -> None:
    rule, rows = ca2fl(buffer=3, learning_rate=1), [([0], [0], [[2.0]]), ([1], [1], [[4.0]])]
    last = server(rule, array(0), *rows)[-1]
    center, state = idle(rule, last.center, last.state, array(0), 1, 1)
    equal(center, (2 + 4 + 0) / 3)
    equal(state.table.rows.rows, [2], [4])


@pytest.mark.slow
def test_scaffold_alone_is_local_training() -> None:
    alone = centers("scaffold", [0] * 8, workers=1, window=3, settings={"learning_rate": 1.0})
    expected = centers("averaging", [0] * 8, workers=1, window=3)
    rounding = np.spacing(np.float32(np.abs(expected).max()))  # which stays when a weight passes through zero
    np.testing.assert_allclose(alone, expected, rtol=1e-5, atol=rounding)


def test_the_variate_of_scaffold_is_that_of_the_paper_for_sgd() -> None:
    """cᵏ − c + (start − end)/(λη), with the steps corrected as the worker corrects them."""
    rate, steps, rule = 0.1, 4, SCAFFOLD.worker
    state, x, total = rule.init(array(0))._replace(own=array(0.7), mean=array(-0.2)), array(-1), 0
    for _ in range(steps):
        g = 3 * (x - 2)
        x, total = x - rate * rule.steps.correct(g, x, array(-1), state), total + g
    (delta, own), after = rule.commit(window(array(-1), x, steps, gradient=total), state)
    equal(own, float(0.7 + 0.2 - delta[0] / (steps * rate)))
    assert after.own is own
    _, landed = rule.adopt((array(9), array(5)), window(array(-1), x, steps), after)
    assert (float(landed.own[0]), float(landed.mean[0])) == (pytest.approx(float(own[0])), 5)


@pytest.mark.parametrize("steps", [1, 2, 7])
def test_the_weight_of_fednova_is_the_sum_that_momentum_gives(steps: int) -> None:
    """With unit gradients a window of momentum SGD of rate 1 moves by a; the other worker takes one step."""
    momentum, moved, velocity = 0.5, 0.0, 0.0
    for _ in range(steps):
        velocity = momentum * velocity + 1
        moved -= velocity
    commits = Commits(array(0, 1).astype(int), array(0, 0), array([moved], [-1]), array([0], [0]), array(steps, 1))
    update = fednova(momentum=momentum, dynamic=False).server.update(commits, (), array(0))
    equal(update.center, (moved - 1) / 2)  # every worker counts −1 per unit of its weight


def ringleader_by_lists(who: list[int], x: np.ndarray, rate: float) -> tuple[list[float], list[int], list[list[int]]]:
    """Another version of Ringleader ASGD: the center after each commit, and at each move the delay of the oldest
    gradient in the table and how many each worker has there."""
    n = len(H)
    start, born, moves = [float(x)] * n, [0] * n, 0
    table: list[list[tuple[float, int]]] = [[] for _ in range(n)]
    later: list[list[tuple[float, int]]] = [[] for _ in range(n)]
    due: set[int] | None = None  # None: collecting
    path, delays, held = [], [], []
    for k in who:
        entry = (H[k] * (start[k] - B[k]), born[k])
        (table if due is None or k in due else later)[k].append(entry)
        if due is None and all(table):
            due = set(range(n))
        if due is not None and k in due:
            x = x - rate * np.mean([np.mean([g for g, _ in row]) for row in table])
            delays.append(moves - min(at for row in table for _, at in row))
            held.append([len(row) for row in table])
            moves, due = moves + 1, due - {k}
            if not due:
                table, later, due = later, [[] for _ in range(n)], None
        start[k], born[k] = float(x), moves
        path.append(float(x))
    return path, delays, held


@pytest.mark.slow
@pytest.mark.parametrize("times", [TIMES, (1, 1, 1, 1), (5, 3, 2, 7)], ids=str)
def test_ringleader_moves_as_its_other_version_and_no_gradient_is_older_than_2n_minus_2_moves(times: Any) -> None:
    who = order(times, 300)
    path, delays, held = ringleader_by_lists([k for [k] in who], np.array(-1.0), 0.02)
    np.testing.assert_allclose(settle(ringleader(local=SGD, forget_after=None), who, 0.02)[1:], path, rtol=1e-12)
    assert max(delays) <= 2 * len(H) - 2
    if times == TIMES:
        assert max(delays) == 6
    if len(set(times)) == 1:
        assert sorted(held[-(len(held) % 4) - 1]) == [1, 2, 2, 2]  # all but the last finisher have two


@pytest.mark.slow
def test_ringleader_does_not_wait_for_ever_for_a_worker_it_forgets() -> None:
    who = order(TIMES, 400)
    gone = [[k] for [k] in who[:100]] + [[k] for [k] in who[100:] if k != 3]
    waiting, going = (settle(ringleader(local=SGD, forget_after=age), gone, 0.02) for age in (None, 40))
    assert len(set(waiting[-150:])) == 1
    assert len(set(going[-150:])) > 50


@pytest.mark.slow
@pytest.mark.parametrize("name", ["iag", "ringleader"])
def test_one_worker_alone_is_sequential(name: str) -> None:
    alone = centers(name, [0] * 8, workers=1, settings={"forget_after": None})
    np.testing.assert_allclose(alone, centers("sequential", [0] * 8, workers=1), rtol=1e-6)


@pytest.mark.slow
@pytest.mark.parametrize("wrap", [counted, lambda rule: compressed(rule, NOTHING, error_feedback=True)])
def test_a_correction_finds_the_state_of_its_rule_below_what_wraps_it(wrap: Any) -> None:
    steps = Steps(correct=lambda g, params, start, state: {"x": state * g["x"]})
    worker = DELTA._replace(init=lambda params: jnp.float32(0.5), steps=steps)
    built = experiment("downpour", window=2, workers=2)
    plain = built.with_method(optimizer=built.method.optimizer._replace(worker=worker))
    wrapped = plain.with_method(optimizer=wrap(plain.method.optimizer))
    one, other = (train(each, [0, 1, 1, 0]).center["x"] for each in (plain, wrapped))
    assert np.array_equal(one, other)
    assert not np.array_equal(one, train(built, [0, 1, 1, 0]).center["x"])


def test_several_things_in_a_message_are_not_compressed() -> None:
    compression = {"name": "int8", "error_feedback": True}
    config = {"optimizer": {"name": "scaffold", "window": 1, "learning_rate": 1.0}, "compression": compression}
    with pytest.raises(ConfigError, match="multi-part messages"):
        build_rules(config, optax.sgd(0.1))
