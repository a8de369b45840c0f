"""Which parts of a worker's state survive a restart. Strings stand for the parts, so that each shows its origin."""

from types import SimpleNamespace

import pytest

from distopt.rules import Seat
from distopt.training.spec.participation import RestartCause
from distopt.training.worker.restart import (
    Remains,
    RestartPolicy,
    ServerView,
    restart,
)
from distopt.training.worker.state import LocalState

KEPT = LocalState("kept moments", "kept model", "kept rule")
FRESH = "center", "moments at center", "initial model", "rule at center"
REJOINED = "center", "kept moments", "kept model", "kept rule at center"


def restart_with(cause, *, pulled="center", kept=KEPT, resets_on_pull=False, carried=None, **policy):
    rule = SimpleNamespace(init=lambda params: f"rule at {params}", rejoin=lambda params, state: f"{state} at {params}")
    method = SimpleNamespace(
        optimizer=SimpleNamespace(worker=rule, carried=carried),
        local=SimpleNamespace(init=lambda params: f"moments at {params}"),
        resets_on_pull=resets_on_pull,
    )
    policy = RestartPolicy(**dict.fromkeys(RestartPolicy._fields, False) | policy)
    return restart(RestartCause(cause), method, policy, ServerView(pulled, 3), Remains("initial model", kept, "own"))


@pytest.mark.parametrize(
    ("cause", "given", "expected"),
    [
        ("start", {}, FRESH),
        ("replacement", {"kept": None}, FRESH),
        ("replacement", {}, REJOINED),
        ("replacement", {"resets_on_pull": True}, ("center", "moments at center", *REJOINED[2:])),
        ("refusal", {}, REJOINED),
        ("refusal", {"resets_after_refusal": True}, FRESH),
        ("refusal", {"carried": True}, ("center", "kept moments", "initial model", "kept rule at center")),
        ("crash", {}, ("center", "moments at center", "kept model", "rule at center")),
        ("crash", {"is_ensemble": True}, ("own", "moments at own", "kept model", "rule at own")),
        ("missed rounds", {}, REJOINED),
        ("missed rounds", {"keeps_replica": True}, ("own", *KEPT)),
    ],
)
def test_the_cause_decides_what_a_worker_keeps(cause, given, expected):
    assert restart_with(cause, **given) == expected


def test_a_sampled_client_brings_its_own_state():
    seat = Seat(params="center", rule="client's rule", local="client's moments")
    assert restart_with("replacement", pulled=seat) == ("center", "client's moments", "kept model", "client's rule")
