"""Which parts of a worker's state survive a restart. Strings stand for the parts, so that each shows its origin."""

from types import SimpleNamespace

import pytest

from distopt.rules import Seat
from distopt.training.worker.restart import keep_after_refusal, restart_worker
from distopt.training.worker.state import LocalState

KEPT = LocalState("kept moments", "kept model", "kept rule")


def make_method(*, resets_on_pull=False, carried=None):
    rule = SimpleNamespace(init=lambda params: f"rule at {params}", rejoin=lambda params, state: f"{state} at {params}")
    return SimpleNamespace(
        optimizer=SimpleNamespace(worker=rule, carried=carried),
        local=SimpleNamespace(init=lambda params: f"moments at {params}"),
        resets_on_pull=resets_on_pull,
    )


@pytest.mark.parametrize(
    ("kept", "resets_on_pull", "expected"),
    [
        (None, False, ("center", "moments at center", "initial model", "rule at center")),
        (KEPT, False, ("center", "kept moments", "kept model", "kept rule at center")),
        (KEPT, True, ("center", "moments at center", "kept model", "kept rule at center")),
    ],
)
def test_a_worker_restarts_at_the_center_with_what_was_kept(kept, resets_on_pull, expected):
    assert restart_worker(make_method(resets_on_pull=resets_on_pull), "center", "initial model", kept) == expected


def test_a_sampled_client_brings_its_own_state():
    seat = Seat(params="center", rule="client's rule", local="client's moments")
    state = restart_worker(make_method(), seat, "initial model", KEPT)
    assert state == ("center", "client's moments", "kept model", "client's rule")


def test_a_refused_commit_costs_all_state_or_only_the_carried_statistics():
    assert keep_after_refusal(make_method(), "restart", KEPT, "initial model") is None
    assert keep_after_refusal(make_method(), "skip", KEPT, "initial model") == KEPT
    kept = keep_after_refusal(make_method(carried=True), "skip", KEPT, "initial model")
    assert kept == ("kept moments", "initial model", "kept rule")
