"""Rules whose `adopt` reads the window: with sampled clients against NumPy, and the scalars that a window has."""

import numpy as np
import pytest

from distopt.training.worker.worker_programs import draw_initial_values
from tests.absences.tools import COSINE, RATE, WINDOW, assert_trace_equals_sampling, build_task
from tests.clients.tools import trained

pytestmark = [pytest.mark.slow, pytest.mark.vectorized]

RULES = """
import jax, jax.numpy as jnp
from distopt.optimizers.parts import commit_delta, mean, stateless, zeros
from distopt.rules import BARRIER, DistributedOptimizer, Judged, ServerRule, Steps, Synchrony, Update, WorkerRule
from distopt.trees import repeated
tmap = jax.tree.map

def average(commits, state, center):
    return Update(tmap(jnp.add, center, mean(commits.message)), state)

def proxskip(*, jit=False, replies=False):
    def adopt(center, window, state):
        length = window.rate * window.steps
        control = tmap(lambda h, x, end: h + (x - end) / length, state["control"], center, window.end)
        return center, {"control": control, "moved": tmap(jnp.subtract, window.end, window.start)}
    def correct(g, theta, start, state):
        return tmap(lambda g, h, m: g - h - 0.1 * m, g, state["control"], state["moved"])
    def reply(commits, state, center):
        result = average(commits, state, center)
        return result._replace(replies=repeated(result.center, len(commits.worker)))
    init = lambda params: {"control": zeros(params), "moved": zeros(params)}
    worker = WorkerRule(commit_delta, jax.jit(adopt) if jit else adopt, init, "delta", Steps(correct=correct))
    return DistributedOptimizer(worker, ServerRule(stateless, reply if replies else average), BARRIER)

def anchored():
    def adopt(center, window, state):
        return center, (center, state[1] + window.loss)
    def commit(window, state):
        return tmap(jnp.subtract, window.end, state[0]), state
    worker = WorkerRule(commit, adopt, lambda params: (params, jnp.zeros(())), "delta")
    return DistributedOptimizer(worker, ServerRule(stateless, average), BARRIER)

def echo(*, pull=False, judged=False, overlap=0):
    def commit(window, state):
        return (tmap(jnp.zeros_like, window.end), state, window.rate, window.loss), state
    def update(commits, state, center):
        _, adopted, rate, loss = commits.message
        told = {"adopted_rate": adopted[:, 0], "adopted_loss": adopted[:, 1], "own_rate": rate, "own_loss": loss}
        return Update(center, state, metrics=told)
    until = Judged(lambda window, g, state: window.rate * window.loss < 0) if judged else None
    adopt = lambda center, window, state: (center, jnp.stack([window.rate, window.loss]))
    worker = WorkerRule(commit, adopt, lambda params: jnp.zeros(2), "several", Steps(until=until), pull)
    return DistributedOptimizer(worker, ServerRule(stateless, update), Synchrony(overlap=overlap))
"""


@pytest.fixture(scope="module")
def rules(tmp_path_factory):
    path = tmp_path_factory.mktemp("adopt") / "adopting.py"
    path.write_text(RULES)
    return path


def compute_proxskip(experiment, rounds, *, is_stale):
    (center,) = (np.array(leaf, float) for leaf in draw_initial_values(experiment)[0].values())
    controls = np.zeros((4, 4))
    moves = np.zeros((4, 4))
    last_centers = np.tile(center, (4, 1))
    for clients in rounds:
        starts = last_centers[clients] if is_stale else np.tile(center, (len(clients), 1))
        rows = [experiment.problem.shards[client][0] for client in clients]
        curvatures, optima = (array[rows] for array in experiment.problem.dataset.train)
        ends = starts
        for _ in range(WINDOW):
            ends = ends - RATE * (curvatures * (ends - optima) - controls[clients] - 0.1 * moves[clients])
        center = center + (ends - starts).mean(axis=0)
        controls[clients] += (center - ends) / (RATE * WINDOW)
        moves[clients] = ends - starts
        last_centers[clients] = center
    return center


@pytest.mark.parametrize("overrides", ["", "optimizer.jit=true launcher.width=4"])
def test_a_sampled_client_starts_from_the_present_center_with_the_state_of_its_own_window(rules, overrides):
    experiment = build_task(f"optimizer={rules}:proxskip clients.share=0.5 {overrides}")
    run = trained(experiment)
    rounds = [commits["client"].astype(int).tolist() for _, commits in run.commits.groupby("update")]
    np.testing.assert_allclose(*run.center.values(), compute_proxskip(experiment, rounds, is_stale=False), atol=1e-5)
    assert not np.allclose(*run.center.values(), compute_proxskip(experiment, rounds, is_stale=True), atol=1e-3)


def test_state_that_does_not_follow_the_window_adopts_the_present_reply(rules):
    anchored = trained(build_task(f"optimizer={rules}:anchored clients.share=0.5"))
    plain = trained(build_task("optimizer=fedavg clients.share=0.5"))
    np.testing.assert_allclose(*anchored.center.values(), *plain.center.values(), atol=1e-5)


@pytest.mark.parametrize("replies", ["true", "false"])
def test_missed_rounds_update_such_a_state_as_sampling_does(tmp_path, rules, replies):
    assert_trace_equals_sampling(tmp_path, f"optimizer={rules}:proxskip optimizer.replies={replies}")


@pytest.mark.parametrize(
    "overrides",
    ["", "launcher.width=4", "optimizer.pull=true", "optimizer.pull=true launcher.width=4", "optimizer.judged=true"],
)
def test_adopt_gets_the_rate_and_the_loss_that_commit_got(rules, overrides):
    commits = trained(build_task(f"optimizer={rules}:echo {COSINE} schedule.length=30 {overrides}")).commits
    np.testing.assert_array_equal(commits["own_rate"], commits["rate"])
    previous = commits.groupby("worker")[["own_rate", "own_loss"]].shift(fill_value=0)
    np.testing.assert_array_equal(commits[["adopted_rate", "adopted_loss"]], previous)


def test_a_reply_in_the_middle_of_a_window_gets_the_rate_of_that_window(rules):
    commits = trained(build_task(f"optimizer={rules}:echo {COSINE} schedule.length=30 optimizer.overlap=1")).commits
    later = commits[commits["sequence"] > 1]
    np.testing.assert_array_equal(later["adopted_rate"], later["rate"])
