"""A trace in rounds trains as sampling the same clients does, with every optimizer, compression and kind of budget."""

from contextlib import suppress

import pytest

from distopt.config import compose, validate
from distopt.errors import ConfigError
from distopt.launchers.inprocess import engine_plan
from distopt.schema.choices import descriptions
from distopt.training.pipeline.stages import build_exchange
from distopt.training.spec.participation import Outages, RestartCause
from distopt.training.spec.resolve import resolve
from tests.absences.tools import COSINE, ENGINES, assert_trace_equals_sampling, build_task

pytestmark = [pytest.mark.slow, pytest.mark.vectorized]

IN_ROUNDS = ["averaging", "diloco", "easgd", "fedadagrad", "fedadam", "fedavg", "fednova", "fedopt", "fedprox"]
IN_ROUNDS += ["fedyogi", "post_local", "scaffold", "slowmo", "synchronous"]
#: settings under which a compression leaves something out of four numbers
COMPRESSING = {
    "ef21": "compression.encoder.share=0.25",
    "ef21_sgdm": "compression.encoder.share=0.25",
    "qsgd": "compression.levels=127",
    "randomk": "compression.share=0.5",
    "sparse_loco": "compression.count=2",
    "topk": "compression.share=0.25",
}
#: 16 rounds of two clients
BUDGETS = {
    "epochs": "epochs=24 stop.updates=null",
    "steps": "steps=24 stop.updates=null",
    "updates": "stop.updates=16",
}
OWN_STEPS = f"{BUDGETS['steps']} budget=per_worker"
#: where a schedule is followed
CLOCKS = {
    "workers": "optimizer=fedavg",
    "share": "optimizer=fedavg schedule.clock=share",
    "server": "optimizer=synchronous",
    "local_epochs": "optimizer=fedavg clients.epochs=3",
}
#: within a window, the schedule of a shared budget advances as if all workers trained; these rule that out
SINGLE_STEPS = "optimizer.window=1 schedule.warmup=0"


@pytest.fixture(autouse=True)
def chain_short_runs(monkeypatch):
    monkeypatch.setattr(engine_plan, "MANY", 1)


def test_the_law_covers_every_optimizer_that_samples_clients_in_rounds():
    names = set()
    for name in descriptions("optimizer"):
        with suppress(ConfigError):
            rules = build_exchange(
                resolve(validate(compose([f"optimizer={name}", "clients.share=0.5"]))).recipe
            ).optimizer
            names |= {name} if rules.synchrony.barrier(4) else set()
    assert names == set(IN_ROUNDS)


@pytest.mark.parametrize("name", IN_ROUNDS)
def test_with_every_optimizer(tmp_path, name):
    warmup = "optimizer.warmup=5" if name == "post_local" else ""
    assert_trace_equals_sampling(tmp_path, f"optimizer={name} local=momentum {warmup}", ["single", "batched"])


@pytest.mark.parametrize("name", descriptions("compression"))
def test_with_every_compression(tmp_path, name):
    overrides = f"optimizer=diloco compression={name} {COMPRESSING.get(name, '')}"
    if name == "both":
        with pytest.raises(ConfigError, match="it needs workers that keep their clients"):
            build_task(f"{overrides} clients.share=0.5")
        return
    # QSGD rounds with the random numbers of the worker that serves a client, so it agrees only within its fine levels.
    assert_trace_equals_sampling(tmp_path, overrides, ["single", "batched"], 0.02 if name == "qsgd" else 2e-5)


def list_budgets():
    """Yield each kind of budget with each clock that it can have."""
    for budget, limit in BUDGETS.items():
        for clock, method in CLOCKS.items():
            if (budget, clock) == ("updates", "share"):
                continue
            length = "schedule.length=48" if budget == "updates" and clock != "server" else ""
            for sharing in ("per_worker", "shared"):
                overrides = f"{method} {limit} {length} budget={sharing}"
                if sharing == "shared" and budget != "updates" and clock != "server":
                    overrides += f" {budget}=12 {SINGLE_STEPS}" + " clients.epochs=1" * (clock == "local_epochs")
                yield pytest.param(overrides, id=f"{budget}-{clock}-{sharing}")


@pytest.mark.parametrize("overrides", list(list_budgets()))
def test_with_every_kind_of_budget(tmp_path, overrides):
    assert_trace_equals_sampling(tmp_path, f"schedule=wsd {overrides}")


@pytest.mark.parametrize(
    "overrides",
    [
        f"optimizer=diloco local=adam compression=topk compression.share=0.5 {COSINE} {OWN_STEPS}",
        "optimizer=diloco steps=23 stop.updates=null budget=shared",
        "optimizer=scaffold schedule=wsd schedule.length=42 clients.weighting=samples",
        f"optimizer=synchronous {COSINE} {OWN_STEPS}",
    ],
)
def test_in_every_engine(tmp_path, overrides):
    assert_trace_equals_sampling(tmp_path, overrides, ENGINES)


def test_the_law_fails_if_a_missed_round_loses_the_workers_state(tmp_path, monkeypatch):
    monkeypatch.setattr(Outages, "find_cause", lambda outages, is_intact: RestartCause.CRASH)
    with pytest.raises(AssertionError, match="Not equal to tolerance"):
        assert_trace_equals_sampling(tmp_path, f"optimizer=diloco compression=ef21 {COMPRESSING['ef21']}")
