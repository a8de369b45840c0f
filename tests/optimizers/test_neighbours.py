"""What holds exactly for optimizers without a server: identities, what is conserved, where they end."""

from typing import Any

import jax.numpy as jnp
import numpy as np
import optax
import pytest

from distopt import optimizers
from distopt.config import compose, validate
from distopt.errors import ConfigError
from distopt.optimizers.adpsgd import adpsgd
from distopt.optimizers.choco import choco
from distopt.optimizers.d2 import d2
from distopt.optimizers.dpsgd import dpsgd
from distopt.optimizers.exact_diffusion import exact_diffusion
from distopt.optimizers.gossip_pga import gossip_pga
from distopt.optimizers.gradient_tracking import gradient_tracking
from distopt.optimizers.noloco import noloco
from distopt.optimizers.sgp import sgp
from distopt.rules import DistributedOptimizer, Meetings
from distopt.topologies import Topology, from_edges
from distopt.training import building
from distopt.training.checks.warnings import warnings_of
from tests.optimizers.exchanges import build_rules
from tests.optimizers.peers import drawn, graph, rounds, steps, still
from tests.small import blobs, experiment

ATC, CTA = dpsgd(order="atc"), dpsgd(order="cta")
NOBODY = from_edges("nobody", 4, [], [])
IRREGULAR = from_edges("irregular", 4, [0, 0, 0, 1, 2, 3], [1, 2, 3, 2, 3, 0], directed=True)
APART = [1.0, -2.0, 0.5, 4.0]
EXACT, SIGN, TOPK = {"name": "none"}, {"name": "sign"}, {"name": "topk", "share": 0.01, "count": 1}


def close(actual: Any, expected: Any, tolerance: float = 1e-12) -> None:
    np.testing.assert_allclose(actual, np.broadcast_to(expected, np.shape(actual)), rtol=0, atol=tolerance)


def averaged(updates: Any, number: int, start: Any = 0.0, every: int = 1) -> np.ndarray:
    """Where workers are if each mean of all of them replaces them."""
    x = np.broadcast_to(np.asarray(start, float), (4,))
    where = [x]
    for t in range(number):
        x = x + updates(x)
        x = np.full(4, x.mean()) if (t + 1) % every == 0 else x
        where.append(x)
    return np.array(where)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("optimizer", "ends", "mean"),
    [
        (CTA, [1.703297, 1.644183, 1.971580, 2.273399], 1.898115),
        (ATC, [1.949718, 1.810672, 2.041047, 2.076449], 1.969472),
    ],
    ids=["cta", "atc"],
)
def test_with_a_constant_rate_dpsgd_ends_beside_the_optimum(
    optimizer: DistributedOptimizer, ends: list[float], mean: float
) -> None:
    where = rounds(optimizer, graph("ring", 4), steps(0.1), 400).where[-1]
    close(where, ends, 5e-7)
    close(where.mean(), mean, 5e-7)


@pytest.mark.slow
@pytest.mark.parametrize(
    "optimizer",
    [
        ATC,
        gossip_pga(period=1),
        sgp(overlap=0),
        noloco(learning_rate=1.0, momentum=0.0),
        choco(gamma=1.0, order="paper", encoder=EXACT),
    ],
    ids=["dpsgd", "gossip_pga", "sgp", "noloco", "choco"],
)
def test_where_everybody_hears_everybody_it_is_averaging_from_any_start(optimizer: DistributedOptimizer) -> None:
    start = 0.0 if "choco" in optimizer.worker.commit.__qualname__ else APART  # its estimates begin where all are
    found = rounds(optimizer, graph("complete", 4), steps(0.1), 10, start).where
    close(found, averaged(steps(0.1), 10, start))


@pytest.mark.slow
@pytest.mark.parametrize(
    "optimizer", [d2(), exact_diffusion(), gradient_tracking()], ids=["d2", "exact_diffusion", "gradient_tracking"]
)
def test_from_equal_starts_corrections_make_an_average_over_everybody_no_other(optimizer: DistributedOptimizer) -> None:
    found, expected = rounds(optimizer, graph("complete", 4), steps(0.1), 10).where, averaged(steps(0.1), 10)
    if optimizer.worker.adopt is exact_diffusion().worker.adopt:
        close(found.mean(axis=1)[:2], expected.mean(axis=1)[:2])  # (I + J) / 2 leaves replicas apart
        assert np.ptp(found[1]) > 0.01
    else:
        close(found, expected)


@pytest.mark.slow
def test_cta_differs_from_averaging_by_the_last_steps() -> None:
    found = rounds(CTA, graph("complete", 4), steps(0.1), 10)
    close(found.where[-1] - found.moved[-1], found.where[-2].mean())
    assert np.ptp(found.where[-1]) > 0.01


@pytest.mark.slow
@pytest.mark.parametrize(
    "optimizer",
    [
        ATC,
        CTA,
        choco(gamma=0.0, order="paper", encoder=SIGN),
        choco(gamma=0.0, order="code", encoder=SIGN),
    ],
)
def test_where_nobody_hears_anybody_each_trains_alone(optimizer: DistributedOptimizer) -> None:
    topology = NOBODY if optimizer in (ATC, CTA) else graph("ring", 4)
    found = rounds(optimizer, topology, steps(0.1), 300).where[-1]
    close(found, [0.0, 1.0, 2.0, 3.0], 1e-9)


CONSERVING = {
    "atc": ATC,
    "cta": CTA,
    "d2": d2(),
    "exact_diffusion": exact_diffusion(),
    "gradient_tracking": gradient_tracking(),
    "sgp": sgp(overlap=0),
    "gossip_pga": gossip_pga(period=3),
    "choco, paper": choco(gamma=0.7, order="paper", encoder=SIGN),
    "choco, code": choco(gamma=0.3, order="code", encoder=TOPK),
}


@pytest.mark.slow
@pytest.mark.parametrize("name", CONSERVING)
def test_the_mean_moves_by_local_steps_alone(name: str) -> None:
    found = rounds(CONSERVING[name], graph("path", 5), drawn, 25)
    close(np.diff(found.where.mean(axis=1)), found.moved.mean(axis=1), 1e-10)
    assert np.ptp(found.where[-1]) > 0.01


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "topology"),
    [
        ("atc", "exponential"),
        ("exact_diffusion", "one_peer"),
        ("gradient_tracking", "pairs"),
        ("cta", "one_peer"),
        ("sgp", "pairs"),
        ("gossip_pga", "exponential"),
        ("gradient_tracking", "exponential"),
    ],
)
def test_so_it_does_in_graphs_that_are_directed_or_change(name: str, topology: str) -> None:
    found = rounds(CONSERVING[name], graph(topology, 6), drawn, 12)
    close(np.diff(found.where.mean(axis=1)), found.moved.mean(axis=1), 1e-10)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("optimizer", "topology"),
    [
        (d2(), "path"),
        (exact_diffusion(), "ring"),
        (exact_diffusion(), "one_peer"),
        (gradient_tracking(), "ring"),
        (gradient_tracking(), "exponential"),
    ],
)
def test_corrections_end_at_the_optimum_of_unequal_data(optimizer: DistributedOptimizer, topology: str) -> None:
    found = rounds(optimizer, graph(topology, 4), steps(0.1), 1500)
    close(found.where[-1], 2.0, 1e-9)
    close(found.moved[-1], [-0.2, -0.2, 0.0, 0.4], 1e-9)  # each alone would go on


@pytest.mark.slow
def test_d2_and_exact_diffusion_end_with_corrections_that_undo_the_steps() -> None:
    for optimizer in (d2(), exact_diffusion()):
        found = rounds(optimizer, graph("path", 4), steps(0.1), 1500)
        close(found.states[:, 0], -found.moved[-1], 1e-9)


@pytest.mark.slow
def test_d2_is_the_recursion_of_two_steps() -> None:
    topology, u = graph("path", 4), steps(0.1)
    w = topology.weights()
    x = [np.zeros(4), w @ u(np.zeros(4))]
    for _ in range(8):
        x.append(w @ (2 * x[-1] - x[-2] + u(x[-1]) - u(x[-2])))
    close(rounds(d2(), topology, u, 9).where, x)


@pytest.mark.slow
def test_tracked_vectors_sum_to_the_last_steps_and_are_stable_on_a_hypercube() -> None:
    found = rounds(gradient_tracking(), graph("hypercube", 8), drawn, 9)
    close(found.states.mean.sum(), found.moved[-1].sum(), 1e-10)
    close(found.states.last[:, 0], found.moved[-1])
    h, b = np.linspace(1, 4, 8), np.linspace(0, 3, 8)
    ends = rounds(gradient_tracking(), graph("hypercube", 8), steps(0.05, h, b), 1500).where[-1]
    close(ends, (h * b).sum() / h.sum(), 1e-9)


@pytest.mark.slow
@pytest.mark.parametrize("optimizer", [d2(), exact_diffusion(), gradient_tracking()])
def test_who_leaves_is_heard_as_if_its_last_update_were_repeated(optimizer: DistributedOptimizer) -> None:
    found = rounds(optimizer, graph("path", 4), steps(0.1), 2500, until=[2500, 2500, 2500, 200])
    last = found.moved[199, 3]
    close(np.ptp(found.where[-1][:3]), 0.0, 1e-9)
    close(found.moved[-1][:3].sum() + last, 0.0, 1e-6)
    assert abs(last) > 0.01


@pytest.mark.slow
def test_push_sum_corrects_for_what_a_worker_hears_too_much() -> None:
    found = rounds(sgp(overlap=0), IRREGULAR, still, 200, APART)
    close(found.where[-1], np.mean(APART), 1e-9)
    close(found.states.w, [1, 0.5, 1, 1.5], 1e-9)
    assert np.ptp(rounds(ATC, IRREGULAR, still, 200, APART).where[-1]) > 0.1


@pytest.mark.slow
def test_late_messages_keep_the_sums_with_what_is_on_its_way() -> None:
    found = rounds(sgp(overlap=1), IRREGULAR, still, 300, APART)
    close(found.states.w, 0.64 * np.array([1, 0.5, 1, 1.5]), 1e-9)
    close(found.where[-1], np.mean(APART), 1e-9)
    sent = found.server.sent.w[0]
    away = sent * (1 - np.diag(IRREGULAR.weights()))
    close(found.states.w.sum() + away.sum(), 4.0, 1e-9)


@pytest.mark.slow
@pytest.mark.parametrize("overlap", [1, 3])
def test_with_late_messages_x_moves_by_local_steps_alone(overlap: int) -> None:
    found = rounds(sgp(overlap=overlap), graph("ring", 5), drawn, 7)
    away = found.server.sent.x[:, :, 0] * (1 - 1 / 3)  # a worker keeps a third
    close(found.states.x.sum() + away.sum(), found.moved.sum(), 1e-10)


@pytest.mark.slow
def test_where_rows_sum_to_1_push_sum_is_dpsgd() -> None:
    found, expected = (rounds(each, graph("one_peer", 4), steps(0.1), 9) for each in (sgp(overlap=0), ATC))
    close(found.where, expected.where)
    assert (found.states.w == 1).all()


@pytest.mark.slow
@pytest.mark.parametrize("optimizer", [ATC, sgp(overlap=0)])
def test_one_peer_after_the_other_gives_the_mean_after_three_rounds_of_eight(optimizer: DistributedOptimizer) -> None:
    start = np.random.default_rng(0).normal(size=8)
    found = rounds(optimizer, graph("one_peer", 8), still, 3, start).where
    close(found[-1], start.mean())
    assert np.ptp(found[-2]) > 0.1


@pytest.mark.slow
@pytest.mark.parametrize(("order", "expected"), [("paper", ATC), ("code", CTA)])
def test_choco_that_sends_all_is_dpsgd(order: str, expected: DistributedOptimizer) -> None:
    found = rounds(choco(gamma=1.0, order=order, encoder=EXACT), graph("ring", 5), drawn, 12).where
    close(found, rounds(expected, graph("ring", 5), drawn, 12).where, 1e-10)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("order", "encoder"),
    [("paper", SIGN), ("code", TOPK), ("code", {"name": "bf16", "rounding": "nearest"})],
)
def test_workers_know_the_mix_of_the_estimates_of_their_neighbours(order: str, encoder: dict[str, Any]) -> None:
    topology = graph("path", 5)
    found = rounds(choco(gamma=0.3, order=order, encoder=encoder), topology, drawn, 20)
    close(found.states.mixed[:, 0], topology.weights() @ found.states.own[:, 0], 1e-10)


@pytest.mark.slow
def test_who_leaves_choco_leaves_a_drift_behind() -> None:
    optimizer, topology = choco(gamma=0.3, order="paper", encoder=SIGN), graph("path", 4)
    gone = rounds(optimizer, topology, drawn, 5, until=[5, 5, 5, 4]).states.own[:, 0]
    found = rounds(optimizer, topology, drawn, 12, until=[12, 12, 12, 4])
    before = rounds(optimizer, topology, drawn, 4).states.own[:, 0]
    assert gone[3] == before[3]
    drift = 0.3 / 3 * (topology.weights()[3] @ (before[3] - before))
    moved = np.diff(found.where[:, :3].mean(axis=1)) - found.moved[:, :3].mean(axis=1)
    close(moved[4:], drift, 1e-10)
    assert abs(drift) > 1e-3


@pytest.mark.slow
def test_choco_with_an_exact_code_knows_where_others_are() -> None:
    found = rounds(choco(gamma=0.3, order="code", encoder=TOPK), graph("ring", 5), drawn, 9)
    close(found.states.own[:, 0], found.where[-1])  # of one number, all is sent


@pytest.mark.slow
def test_gossip_pga_without_exact_averages_is_dpsgd_and_without_gossip_averaging() -> None:
    found = rounds(gossip_pga(period=None), graph("ring", 4), steps(0.1), 9, APART).where
    close(found, rounds(ATC, graph("ring", 4), steps(0.1), 9, APART).where)
    found = rounds(gossip_pga(period=3), NOBODY, steps(0.1), 9, APART).where
    close(found, averaged(steps(0.1), 9, APART, every=3))


@pytest.mark.slow
def test_noloco_of_everybody_is_diloco_with_heavy_ball() -> None:
    found = rounds(noloco(learning_rate=0.7, momentum=0.5), graph("complete", 4), steps(0.1), 9).where
    x, trace, expected = 0.0, optax.trace(0.5), [0.0]
    state = trace.init(jnp.zeros(()))
    for _ in range(9):
        outer, state = trace.update(jnp.asarray(0.7 * steps(0.1)(np.full(4, x)).mean()), state)
        x += float(outer)
        expected.append(x)
    close(found, np.array(expected)[:, None], 1e-6)


@pytest.mark.slow
def test_noloco_without_steps_brings_pairs_nearer_by_a_known_factor() -> None:
    topology = graph("pairs", 4)
    found = rounds(noloco(learning_rate=0.7, momentum=0.0), topology, still, 1, APART).where
    mean = topology.weights(0) @ APART
    close(found[1] - mean, (1 - 0.7) * (APART - mean))


@pytest.mark.parametrize(("order", "ends"), [("paper", (3.5, 3.0)), ("code", (3.25, 3.25))])
def test_a_meeting_keeps_the_sum_but_for_the_steps(order: str, ends: tuple[float, float]) -> None:
    assert met(order, mine=1.0, theirs=5.0, moved=0.5, share=0.5) == ends
    assert sum(ends) == 1.0 + 5.0 + 0.5


@pytest.mark.parametrize("order", ["paper", "code"])
def test_a_worker_without_neighbours_to_meet_keeps_its_whole_step(order: str) -> None:
    mine, _ = met(order, mine=1.0, theirs=1.0, moved=0.5, share=0.0)
    assert mine == 1.5


def met(order: str, share: float, **values: float) -> tuple[float, float]:
    """Return both values after a meeting."""
    peers = adpsgd(order=order).peers
    assert isinstance(peers, Meetings)
    mine, theirs, moved = (jnp.float32(values[name]) for name in ("mine", "theirs", "moved"))
    ends = peers.meet(mine, theirs, moved, jnp.float32(share))
    return float(ends[0]), float(ends[1])


@pytest.mark.parametrize(
    ("name", "topology", "workers", "told"),
    [
        ("d2", {"name": "hypercube"}, 8, "eigenvalue of the mixing matrix is -0.500 .*optimizer=exact_diffusion"),
        ("d2", {"name": "one_peer"}, 8, "the same graph in each round"),
        ("d2", {"name": "exponential"}, 8, "an undirected graph"),
        ("choco", {"name": "pairs"}, 8, "the same graph in each round; set topology=ring"),
        ("choco", {"name": "exponential"}, 8, "an undirected graph; set topology=ring"),
        ("adpsgd", {"name": "exponential"}, 8, "an undirected graph; set topology=ring"),
    ],
)
def test_a_graph_that_does_not_suit_the_method_is_refused(
    name: str, topology: dict[str, Any], workers: int, told: str
) -> None:
    config = configured(name, topology, workers)
    with pytest.raises(ConfigError, match=f"topology={topology['name']} optimizer={name}: .*{told}"):
        optimizers.topology_of(config, build_rules(config, optax.identity()))


@pytest.mark.parametrize(
    ("name", "topology", "workers"),
    [
        ("d2", "ring", 4),
        ("d2", "ring", 5),
        ("d2", "path", 8),
        ("exact_diffusion", "hypercube", 8),
        ("dpsgd", "exponential", 6),
        ("sgp", "one_peer", 6),
        ("noloco", "pairs", 5),
        ("adpsgd", "pairs", 4),
    ],
)
def test_other_graphs_are_taken(name: str, topology: str, workers: int) -> None:
    config = configured(name, {"name": topology}, workers)
    found = optimizers.topology_of(config, build_rules(config, optax.identity()))
    assert isinstance(found, Topology)


def test_a_directed_graph_from_which_some_workers_leave_is_refused_where_rows_must_sum_to_1() -> None:
    uneven: dict[str, Any] = {"model": {"name": "logistic"}, "data": blobs(26), "workers": 4, "batch_size": 1}
    uneven |= {"epochs": 1, "topology": {"name": "exponential"}, "settings": {"order": "atc"}}
    with pytest.raises(ConfigError, match=r"sum to 1 once only 2 of 4 workers have windows left; .* optimizer=sgp"):
        experiment("dpsgd", **uneven)
    assert experiment("sgp", **uneven | {"settings": {"overlap": 0}}).method.peering
    assert experiment("dpsgd", **uneven | {"topology": {"name": "ring"}}).method.peering
    assert experiment("dpsgd", **uneven | {"data": blobs(24)}).method.peering


def test_without_a_server_nobody_refuses_commits() -> None:
    with pytest.raises(ConfigError, match=r"on_bad_commit=drop optimizer=dpsgd: .*set on_bad_commit=stop"):
        validate(compose(["optimizer=dpsgd", "on_bad_commit=drop"]))


@pytest.mark.parametrize(
    ("others", "told"),
    [
        ({"compression": {"name": "sign", "error_feedback": True}}, "set compression=none, or optimizer=choco"),
        ({"diagnostics": ["progress"]}, "has no center; set diagnostics=null"),
    ],
)
def test_what_needs_a_server_is_refused(others: dict[str, Any], told: str) -> None:
    config = configured("dpsgd", {"name": "ring"}, 4) | others
    with pytest.raises(ConfigError, match=f"optimizer=dpsgd: .*{told}"):
        build_rules(config, optax.identity())


@pytest.mark.parametrize("clock", ["samples", "updates"])
def test_a_clock_of_all_workers_needs_a_server(clock: str) -> None:
    cosine = {"name": "cosine", "clock": clock, "warmup": 0, "final": 0.1, "length": 10}
    with pytest.raises(ConfigError, match=f"schedule.clock={clock} optimizer=dpsgd: .*no global step count"):
        experiment("dpsgd", workers=4, settings={"order": "atc"}, topology={"name": "ring"}, schedule=cosine)


def configured(name: str, topology: dict[str, Any], workers: int) -> dict[str, Any]:
    from tests.optimizers.defaults import from_yaml

    rest = {"compression": {"name": "none"}, "seed": 0, "on_bad_commit": "stop"}
    return {"optimizer": from_yaml(name), "topology": topology, "workers": workers, **rest}


@pytest.mark.slow
@pytest.mark.parametrize(("workers", "warned"), [(4, True), (32, True), (5, False), (2, False)])
def test_d2_warns_on_even_rings(workers: int, warned: bool) -> None:
    overrides = ["optimizer=d2", "topology=ring", f"workers={workers}", "launcher=sim", "model=logistic"]
    warnings = warnings_of(building.build(validate(compose(overrides))))
    assert any("eigenvalue of the mixing matrix is -1/3" in warning for warning in warnings) == warned
