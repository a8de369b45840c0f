"""Two spellings of one algorithm on one network have equal costs."""

import numpy as np
import pytest

import distopt

pytestmark = pytest.mark.slow

TASK = "launcher=sim launcher.width=1 model=logistic workers=8 steps=40 local=sgd evaluate.every=1 evaluate.samples=64"
LOCAL_SGD = "optimizer=averaging optimizer.window=2"
REGIONS = "optimizer=hierarchical optimizer.window=2 optimizer.period=1"
MODEL_BYTES = 4 * 650
COSTS = ("updates", "samples", "bytes", "bytes_up")


@pytest.fixture
def train(tmp_path):
    return lambda words: distopt.run(TASK, words, output=str(tmp_path))


def count_totals(run):
    return {cost: run.trace_metric("loss", "validation", cost).x[-1] for cost in COSTS}


@pytest.mark.parametrize(
    ("first", "second"),
    [
        (LOCAL_SGD, f"{REGIONS} optimizer.regions=4"),
        (LOCAL_SGD, f"{REGIONS} optimizer.regions=8"),
        (LOCAL_SGD, "optimizer=fedavg optimizer.window=2"),
        (LOCAL_SGD, f"{LOCAL_SGD} launcher.servers=2"),
        (f"{LOCAL_SGD} launcher.exchange=allreduce", f"{LOCAL_SGD} cluster.network.collective=ring"),
        (f"{LOCAL_SGD} launcher.exchange=allreduce", f"{LOCAL_SGD} cluster.server.colocated=true"),
    ],
)
def test_two_spellings_of_one_algorithm_have_equal_costs(train, first, second):
    one, other = train(first), train(second)
    assert one.summary["validation_loss_final"] == pytest.approx(other.summary["validation_loss_final"], rel=1e-4)
    assert count_totals(one) == pytest.approx(count_totals(other), rel=1e-3)


@pytest.mark.parametrize(
    ("words", "updates", "exchanged", "uploaded"),
    [
        ("optimizer=averaging", 20, 2, 1),
        ("optimizer=averaging cluster.server.colocated=true", 20, 1.75, 1.75),
        ("optimizer=dpsgd", 20, 2, 2),
        ("optimizer=adpsgd", 160, 2, 2),
        ("optimizer=halos optimizer.regions=4", 160, 2, 1),
    ],
)
def test_costs_are_the_models_that_leave_or_enter_a_machine(train, words, updates, exchanged, uploaded):
    totals = count_totals(train(f"{words} optimizer.window=2 budget=per_worker"))
    per_window = 160 * MODEL_BYTES
    assert totals["updates"] in (updates, updates + ("halos" in words)), "its last exchange above is an update"
    assert (totals["bytes"], totals["bytes_up"]) == pytest.approx(
        (exchanged * per_window, uploaded * per_window), rel=0.02
    )


def test_an_all_reduce_pays_for_the_center_that_a_returning_worker_fetches(train, tmp_path):
    trace = tmp_path / "absences.csv"
    trace.write_text("worker,start_round,end_round\n1,2,4\n")
    run = train(f"{LOCAL_SGD} launcher.exchange=allreduce cluster.failures.trace={trace}")
    assert run.sent[-1] == run.commits["bytes_up"].sum() + MODEL_BYTES


@pytest.mark.parametrize(
    ("words", "models"), [("optimizer=fedavg clients.share=0.125", 2), ("optimizer=sequential", 0)]
)
def test_one_client_of_several_sends_and_one_worker_does_not(train, words, models):
    row = distopt.compare(train(words).folder, target=0.5).iloc[0]
    assert np.isfinite(row["updates_to_hold"])
    assert row["bytes_to_hold"] == models * MODEL_BYTES * row["updates_to_hold"]
