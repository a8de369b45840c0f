"""With a user's rule, a returning client starts as a sampled one does, or the run warns."""

import pytest

from distopt.training.checks.absent_clients import warn_of_client_starts
from tests.absences.tools import HALF_ABSENT, ROUNDS, assert_trace_equals_sampling, build_task, write_trace

pytestmark = [pytest.mark.slow, pytest.mark.vectorized]

RULES = """
from jax.tree import map
from distopt.optimizers.parts import mean, stateless
from distopt.rules import BARRIER, DistributedOptimizer, ServerRule, Steps, Update, WorkerRule

def make(adopt, keep=lambda window, state: state, **more):
    worker = WorkerRule(lambda window, state: (window.end, keep(window, state)), adopt, lambda params: params, **more)
    server = ServerRule(stateless, lambda commits, state, center: Update(mean(commits.message), state))
    return DistributedOptimizer(worker, server, BARRIER)

def push(center, last):
    return map(lambda new, old: new + 0.3 * (new - old), center, last)

def anchored():
    correct = lambda gradient, params, start, anchor: map(lambda g, x, a: g + x - a, gradient, params, anchor)
    return make(lambda center, window, anchor: (center, center), steps=Steps(correct=correct))

def relaxed_by_state():
    return make(lambda center, window, last: (push(center, last), last), lambda window, state: window.end)

def relaxed():
    return make(lambda center, window, state: (push(center, window.end), state))

def extrapolating():
    return make(lambda center, window, previous: (push(center, previous), center))
"""


@pytest.fixture
def rules(tmp_path):
    (path := tmp_path / "rules.py").write_text(RULES)
    return path


@pytest.mark.parametrize("name", ["anchored", "relaxed_by_state"])
def test_a_trace_trains_as_sampling_does(tmp_path, rules, name):
    assert_trace_equals_sampling(tmp_path, f"optimizer={rules}:{name}", ["single", "batched"])


@pytest.mark.parametrize(
    ("name", "if_sampled", "if_traced"),
    [
        ("anchored", "", ""),
        ("relaxed_by_state", "", ""),
        ("relaxed", "taken to be elastic", "from the plain center"),
        ("extrapolating", "", "remembers earlier replies"),
    ],
)
def test_a_run_warns_where_they_differ(tmp_path, rules, name, if_sampled, if_traced):
    expected = {"": "", "clients.share=0.5": if_sampled, write_trace(tmp_path, HALF_ABSENT, ROUNDS): if_traced}
    for overrides, text in expected.items():
        warning = "".join(warn_of_client_starts(build_task(f"optimizer={rules}:{name} {overrides}")))
        assert text in warning if text else not warning
