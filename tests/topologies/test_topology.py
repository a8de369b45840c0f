"""Who hears from whom, with which weights: against numbers derived by hand, and what holds for every graph."""

from pathlib import Path
from typing import Any

import numpy as np
import pytest

from distopt.topologies import GRAPHS, MOST, Topology, build, from_edges

SETTINGS: dict[str, dict[str, Any]] = {
    "torus": {"rows": None},
    "regular": {"degree": 3},
    "random": {"probability": None},
}
LOPSIDED = from_edges("lopsided", 4, [0, 0, 0, 1, 2, 3], [1, 2, 3, 2, 3, 0], directed=True)
TANGLED = from_edges("tangled", 8, [0, 0, 0, 1, 1, 1, 2, 2, 3, 4, 5, 6], [1, 2, 3, 3, 5, 7, 4, 5, 7, 7, 6, 7])
CIRCULANT = from_edges("circulant", 8, [*range(8), *range(8)], [(k + step) % 8 for step in (1, 4) for k in range(8)])


def made(name: str, workers: int, seed: int = 0, **settings: Any) -> Topology:
    topology = build({"name": name, **SETTINGS.get(name, {}), **settings}, workers, seed)
    assert topology is not None
    return topology


ALL = [made(name, 8) for name in GRAPHS] + [made(name, 6) for name in GRAPHS if name != "hypercube"]
ALL += [LOPSIDED, TANGLED, CIRCULANT, made("pairs", 7), made("torus", 12, rows=2), made("regular", 9, degree=6)]
each = pytest.mark.parametrize("topology", ALL, ids=lambda topology: f"{topology.name}-{topology.workers}")


@pytest.mark.parametrize(
    ("topology", "gap"),
    [
        *((made("complete", n), 1) for n in (4, 8)),
        *((made("ring", n), gap) for n, gap in ((4, 2 / 3), (8, (2 - 2**0.5) / 3), (16, 0.050747))),
        *((made("path", n), made("ring", 2 * n).gap()) for n in (4, 8)),
        *((made("star", n), 1 / n) for n in (4, 8, 12)),
        *((made("torus", n), gap) for n, gap in ((4, 2 / 3), (8, 1 / 2), (16, 0.4))),
        *((made("hypercube", n), gap) for n, gap in ((4, 2 / 3), (8, 1 / 2), (16, 0.4))),
        *((made("exponential", n), gap) for n, gap in ((4, 2 / 3), (8, 1 / 2))),
        *((made("one_peer", n), gap) for n, gap in ((4, 1), (8, 1), (6, 0.7835))),
        (CIRCULANT, 1 / 2),
        (TANGLED, 0.322535),
    ],
    ids=lambda value: f"{value.name}-{value.workers}" if isinstance(value, Topology) else "",
)
def test_gaps(topology: Topology, gap: float) -> None:
    assert topology.gap() == pytest.approx(gap, abs=1e-4 if topology.name == "one_peer" else 1e-6)


def test_the_gaps_of_the_page() -> None:
    page = (Path(__file__).parents[2] / "docs" / "reference" / "decentralized.md").read_text(encoding="utf-8")
    rows = {cells[1].strip(" `"): cells for cells in (line.split("|") for line in page.splitlines()) if len(cells) == 8}
    assert {*GRAPHS, "none"} <= rows.keys()
    for name in GRAPHS.keys() - {"pairs"}:
        for n, told in ((8, rows[name][4]), (16, rows[name][5])):
            drawn = name in ("regular", "random")
            gaps = [made(name, n, seed).gap() for seed in (range(20) if drawn else [0])]
            assert told.strip() == (f"{min(gaps):.2f} to {max(gaps):.2f}" if drawn else f"{gaps[0]:.3f}")


def test_a_star_mixes_less_than_a_ring_up_to_twelve_workers() -> None:
    less = [n for n in range(4, 20) if made("star", n).gap() < made("ring", n).gap()]
    assert less == [*range(4, 13)]


def test_eigenvalues() -> None:
    assert [made("ring", n).least_eigenvalue() for n in (4, 6, 8, 16)] == pytest.approx(4 * [-1 / 3])
    assert made("torus", 16).least_eigenvalue() == pytest.approx(-0.6)
    cube = np.linalg.eigvalsh(made("hypercube", 8).weights())
    np.testing.assert_allclose(np.unique(cube.round(9)), [1 - 2 * j / 4 for j in (3, 2, 1, 0)])
    with pytest.raises(ValueError, match="topology=exponential: its weights are not symmetric"):
        made("exponential", 8).least_eigenvalue()


def senders(topology: Topology, round: int = 0, present: Any = None) -> dict[int, tuple[int, ...]]:
    """Return for each of those present the workers that it hears from."""
    heard: dict[int, tuple[int, ...]] = dict.fromkeys(range(topology.workers) if present is None else present, ())
    for j, k in sorted(map(tuple, topology.edges(round, present).tolist())):
        heard[k] += (j,)
    return heard


def test_weights_that_are_known() -> None:
    np.testing.assert_array_equal(made("exponential", 8).weights()[0] * 4, [1, 1, 1, 0, 1, 0, 0, 0])
    star = made("star", 4).weights()
    np.testing.assert_allclose(star, [[1, 1, 1, 1], [1, 3, 0, 0], [1, 0, 3, 0], [1, 0, 0, 3]] / np.float64(4))
    ends = made("path", 4).weights().diagonal()
    np.testing.assert_allclose(ends, [2 / 3, 1 / 3, 1 / 3, 2 / 3])
    assert senders(made("torus", 4)) == {0: (1, 2), 1: (0, 3), 2: (0, 3), 3: (1, 2)}


@pytest.mark.parametrize("n", [2, 3, 4, 6, 8, 12, 16])
def test_a_period_of_one_peer_is_the_mean_where_n_is_a_power_of_two(n: int) -> None:
    topology = made("one_peer", n)
    assert topology.period == int(np.ceil(np.log2(n)))
    product = np.linalg.multi_dot([np.eye(n), *(topology.weights(t) for t in range(topology.period)), np.eye(n)])
    error = np.abs(product - 1 / n).max()
    assert error <= 1e-15 if n in (2, 4, 8, 16) else error > 1e-3
    if n == 6:
        assert error == pytest.approx(1 / 12)
    if n == 8:  # no single round mixes all
        assert [topology.gap(1, t) for t in range(3)] == pytest.approx([0.0761, 0, 0], abs=1e-4)
    np.testing.assert_array_equal(topology.weights(topology.period + 1), topology.weights(1))


def test_sums_of_push_sum_go_to_what_the_graph_says() -> None:
    assert (LOPSIDED.weights().sum(axis=1) != 1).any()
    np.testing.assert_allclose(np.linalg.matrix_power(LOPSIDED.weights(), 200) @ np.ones(4), [1, 0.5, 1, 1.5])


@each
def test_weights_hold_what_they_promise(topology: Topology) -> None:
    for t in range(topology.period or 5):
        weights = topology.weights(t)
        assert np.abs(weights.sum(axis=0) - 1).max() <= 1e-15
        if topology is not LOPSIDED:
            assert np.abs(weights.sum(axis=1) - 1).max() <= 1e-15
        assert (weights >= 0).all()
        assert (weights.diagonal() > 0).all()
        if not topology.directed:
            np.testing.assert_array_equal(weights, weights.T)
            x = np.random.default_rng(t).normal(size=(topology.workers, 3))
            before, after = (v - v.mean(axis=0) for v in (x, weights @ x))
            assert np.linalg.norm(after) <= (1 - topology.gap(1, t)) * np.linalg.norm(before) + 1e-12


@each
def test_links_are_the_weights(topology: Topology) -> None:
    for present in (None, [0, 2, 3]):
        for t in range(topology.period or 3):
            links, weights = topology.links(t, present), topology.weights(t, present)
            q = len(weights)
            assert (links.sources.shape, links.sources.dtype) == ((q, topology.width), np.int32)
            assert (links.weights.shape, links.weights.dtype) == ((q, topology.width), np.float32)
            np.testing.assert_array_equal(links.sources[:, 0], np.arange(q))
            dense = np.zeros((q, q))
            np.add.at(dense, (np.arange(q)[:, None], links.sources), links.weights.astype(np.float64))
            np.testing.assert_allclose(dense, weights, atol=1e-7)
            assert topology.links(t, present) is links


def test_thirds_in_single_precision_lose_nothing_over_many_rounds() -> None:
    links = made("ring", 8).links()
    total = np.zeros(8)
    np.add.at(total, links.sources.ravel(), links.weights.astype(np.float64).ravel())
    assert np.abs(total - 1).max() < 1e-9  # 3 · float32(1/3) is 1 + 3e-8


@each
def test_nobody_sends_to_itself_and_who_hears_is_heard_unless_the_graph_is_directed(topology: Topology) -> None:
    for t in range(topology.period or 3):
        edges = set(map(tuple, topology.edges(t).tolist()))
        assert all(j != k for j, k in edges)
        assert topology.directed or {(k, j) for j, k in edges} == edges


def test_whom_workers_hear_by_name() -> None:
    heard = {name: senders(made(name, 8))[5] for name in GRAPHS if name not in ("regular", "random", "pairs")}
    assert heard == {
        "ring": (4, 6),
        "path": (4, 6),
        "star": (0,),
        "torus": (1, 4, 6),
        "hypercube": (1, 4, 7),
        "exponential": (1, 6, 7),
        "one_peer": (6,),
        "complete": (0, 1, 2, 3, 4, 6, 7),
    }
    assert [senders(made("one_peer", 8), t)[5] for t in range(4)] == [(6,), (7,), (1,), (6,)]
    assert senders(made("torus", 12, rows=3))[5] == (1, 4, 6, 9)


def test_the_diameter_is_the_number_of_rounds_in_which_news_reach_all() -> None:
    found = {name: made(name, 8).diameter() for name in ("complete", "star", "ring", "path", "hypercube", "one_peer")}
    assert found == {"complete": 1, "star": 2, "ring": 4, "path": 7, "hypercube": 3, "one_peer": 3}
    assert made("pairs", 8).diameter() is not None
    assert made("path", 8).diameter([0, 1, 3]) is None


def test_those_who_left_are_left_out() -> None:
    star, path, peers = made("star", 5), made("path", 5), made("one_peer", 8)
    assert star.connected([0, 2, 4])
    assert not star.connected([1, 2, 4])  # without the one in the middle
    np.testing.assert_array_equal(star.weights(present=[1, 2, 4]), np.eye(3))
    assert senders(path, present=[0, 1, 3]) == {0: (1,), 1: (0,), 3: ()}
    np.testing.assert_allclose(path.weights(present=[0, 1, 3]), [[0.5, 0.5, 0], [0.5, 0.5, 0], [0, 0, 1]])
    np.testing.assert_array_equal(path.edges(present=[2, 3]), [[3, 2], [2, 3]])
    # worker 1 hears from 2, worker 0 from nobody: what 1 does not send it keeps
    np.testing.assert_allclose(peers.weights(0, [0, 2, 3]), [[1, 0, 0], [0, 1, 0.5], [0, 0, 0.5]])
    assert peers.connected([0, 2, 3]) is False
    alone = made("pairs", 8)
    partner = senders(alone, 4)[0][0]
    others = [k for k in range(8) if k != partner]
    assert senders(alone, 4, others)[0] == ()
    assert alone.connected(others)


def test_whom_a_worker_hears_in_some_round() -> None:
    assert np.flatnonzero(made("one_peer", 8).ever[5]).tolist() == [1, 6, 7]
    assert np.flatnonzero(made("pairs", 4).ever[1]).tolist() == [0, 2, 3]
    np.testing.assert_array_equal(LOPSIDED.ever, LOPSIDED.hears(0))


def test_one_way_is_no_connection() -> None:
    assert not from_edges("line", 3, [0, 1], [1, 2], directed=True).connected()
    assert from_edges("circle", 3, [0, 1, 2], [1, 2, 0], directed=True).connected()
    assert LOPSIDED.connected()


def test_numbering_workers_anew_numbers_the_weights_anew() -> None:
    order = np.random.default_rng(0).permutation(8)
    a, b = TANGLED.edges().T
    anew = from_edges("anew", 8, order[a], order[b])
    np.testing.assert_allclose(anew.weights()[np.ix_(order, order)], TANGLED.weights())


@pytest.mark.parametrize("name", ["regular", "random"])
def test_graphs_are_drawn_from_the_seed(name: str) -> None:
    graphs = [made(name, 16, seed).weights() for seed in (1, 1, 2)]
    np.testing.assert_array_equal(graphs[0], graphs[1])
    assert (graphs[0] != graphs[2]).any()


@pytest.mark.parametrize("n", [8, 9])
def test_pairs_are_drawn_from_seed_and_round(n: int) -> None:
    first, again, other = (made("pairs", n, seed) for seed in (1, 1, 2))
    for t in range(20):
        heard = senders(first, t)
        assert heard == senders(again, t)
        assert sorted(map(len, heard.values())) == [0] * (n % 2) + [1] * (n - n % 2)
    assert len({str([senders(topology, t) for t in range(5)]) for topology in (first, other)}) == 2
    met = {edge for t in range(200) for edge in map(tuple, first.edges(t).tolist())}
    assert len(met) == n * (n - 1)


@pytest.mark.parametrize(("n", "degree"), [(2, 1), (4, 3), (5, 2), (8, 3), (8, 6), (50, 4), (50, 25), (51, 48)])
def test_degrees_are_those_asked_for(n: int, degree: int) -> None:
    topology = made("regular", n, degree=degree)
    assert {len(others) for others in senders(topology).values()} == {degree}
    assert topology.connected()
    assert topology.width == degree + 1


def test_a_drawn_graph_is_connected_even_if_most_are_not() -> None:
    assert all(made("random", 12, seed, probability=0.18).connected() for seed in range(10))


def test_a_thousand_workers() -> None:
    for name in ("one_peer", "exponential", "pairs", "regular"):
        topology = made(name, 1000)
        links = topology.links(7)
        assert links.sources.shape == (1000, {"one_peer": 2, "exponential": 11, "pairs": 2, "regular": 4}[name])
        assert topology.links(7) is links


@pytest.mark.slow
def test_no_more_workers_than_weights_have_room_for() -> None:
    assert made("ring", MOST).width == 3
