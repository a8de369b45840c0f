"""Re-timing against times that follow from a formula."""

import pytest

from distopt.advice.search.candidates import Candidate
from distopt.advice.search.timing import Timing
from distopt.config import compose, validate
from distopt.config.request import parse_request
from distopt.schema.overrides import NO_OVERRIDES
from distopt.search.tuning.contenders import build_contenders
from distopt.training.building import outline
from distopt.training.plan.step_time import step_seconds

STEADY = "launcher=sim model=logistic workers=4 steps=100000 cluster.step.law=deterministic cluster.step.seconds=0.5"


def outline_experiment(overrides):
    return outline(validate(compose(overrides.split())))


@pytest.mark.parametrize(("optimizer", "updates_per_window"), [("averaging", 1), ("agn", 4)])
def test_updates_beyond_the_simulated_ones_keep_their_pace(optimizer, updates_per_window):
    timing = Timing.of(outline_experiment(f"{STEADY} optimizer={optimizer} optimizer.window=3"))
    assert timing.seconds(1000, seed=0, commits=40) == pytest.approx(1000 / updates_per_window * 3 * 0.5)


@pytest.mark.slow
@pytest.mark.parametrize(("server_s", "latency_s", "fastest"), [(0, 1, "server"), (5, 1, "doubling")])
def test_a_candidate_takes_its_fastest_way_to_exchange(server_s, latency_s, fastest):
    """Without a limit on bytes a server takes two messages, and recursive doubling among 16 workers takes four."""
    links = f"cluster.network.up.latency_s={latency_s} cluster.network.down.latency_s={latency_s}"
    overrides = f"{STEADY} workers=16 optimizer=averaging optimizer.window=2 {links} cluster.server.seconds={server_s}"
    (method,) = build_contenders(parse_request(overrides.split()), None)
    retimed = Candidate.of(method, NO_OVERRIDES, 10, outline).retimed([0])
    assert retimed.timing.collective == fastest
    messages = 2 if fastest == "server" else 4
    assert retimed.seconds == pytest.approx(10 * (2 * 0.5 + messages * latency_s), rel=0.05)


@pytest.mark.slow
def test_the_devices_of_a_worker_divide_its_step():
    overrides = "launcher=sim model=mlp cluster.step.accelerator=a100"
    alone = step_seconds(outline_experiment(overrides))
    assert step_seconds(outline_experiment(f"{overrides} launcher.devices_per_worker=4")) == pytest.approx(alone / 4)


@pytest.mark.slow
@pytest.mark.parametrize(("more", "spelled"), [("", None), ("cluster.server.colocated=false", "server")])
def test_an_advised_server_is_named_where_a_run_might_take_a_ring(more, spelled):
    words = f"{STEADY} workers=16 optimizer=averaging cluster=wan cluster.step.seconds=0.001 {more}"
    (method,) = build_contenders(parse_request(words.split()), None)
    retimed = Candidate.of(method, NO_OVERRIDES, 10, outline).retimed([0])
    assert (retimed.timing.collective, retimed.setting.get("cluster.network.collective")) == ("server", spelled)
