"""The laws of `tests/laws` where they once failed, and on mechanisms that few draws reach."""

import pytest

from tests.laws.campaign import judge, list_violations
from tests.laws.draws import OVERFLOW, Draw, write_inputs
from tests.laws.laws import train

pytestmark = pytest.mark.slow

EXACT, TIMED = "engines resume replay prediction", "resume replay prediction"
FAILING = "cluster=heterogeneous cluster.failures.mean_time_s=0.1 cluster.failures.downtime_s=0.03"
LAST_FAILURE = "cluster.failures.mean_time_s=0.15 cluster.failures.downtime_s=0.05 launcher.on_worker_loss=continue"
REFUSING = f"workers=3 schedule=cosine schedule.clock=updates {OVERFLOW} on_bad_commit=drop"
CONTINUING = f"{FAILING} launcher.on_worker_loss=continue"


@pytest.fixture(autouse=True)
def inputs(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write_inputs()


@pytest.mark.parametrize(
    ("laws", "words"),
    [
        ("refusal", "adag launcher.exchange=allreduce"),
        ("refusal", "halos launcher.servers=2"),
        ("refusal", "adag local=schedule_free_sgd"),
        ("prediction", f"backup optimizer.backups=2 workers=3 seed=3 steps=7 {LAST_FAILURE} evaluate.every=3"),
        ("resume engines", f"ensemble workers=3 seed=5 clients.epochs=1 {OVERFLOW}"),
        ("resume engines", f"adpsgd workers=8 launcher.width=1 {OVERFLOW}"),
        ("effect", "eamsgd compression=sign compression.error_feedback=false"),
        ("effect", "aeasgd optimizer.atomic=false compression=sign compression.error_feedback=false"),
        ("effect", "choco optimizer.encoder.error_feedback=false"),
        (
            "engines",
            "post_local optimizer.warmup=1 cluster.failures.trace=seconds.csv launcher.on_worker_loss=continue",
        ),
        ("refusal", "agn micro_batch_size=1 model.norm=batch"),
        ("effect", "dcasgd optimizer.eps=2e-07"),
        ("effect", "sandblaster local=sgd"),
        ("effect", "agn dataset.alpha=0.2"),
        ("effect", "agn cluster.failures.downtime_s=0.03"),
        (EXACT, f"ssp optimizer.bound=0 {FAILING}"),  # fast workers wait
        (EXACT, f"ringmaster optimizer.threshold=2 {FAILING}"),  # late commits are dropped
        (EXACT, f"gem {FAILING}"),  # workers pull before they commit
        (EXACT, f"zealous {FAILING} cluster.server.seconds=0.02"),  # the server's load ends windows
        (EXACT, f"adpsgd {FAILING}"),  # who returns starts from its own value
        (EXACT, "sgp optimizer.overlap=2"),
        (EXACT, "fednova cluster=heterogeneous model.norm=batch model.statistics=average"),
        (EXACT, "scaffold clients.share=0.5 schedule=cosine schedule.clock=samples"),
        (EXACT, f"diloco {CONTINUING}"),
        ("engines resume", f"diloco schedule=cosine {OVERFLOW} on_bad_commit=restart"),
        ("engines resume replay", f"synchronous {REFUSING}"),
        ("engines resume replay", f"synchronous {REFUSING} launcher.exchange=allreduce"),
        ("engines resume", f"adag {OVERFLOW} on_bad_commit=drop launcher.width=4"),
        (TIMED, f"diloco fragments.count=2 fragments.overlap=1 quorum.size=2 quorum.grace=0.002 {CONTINUING}"),
        (TIMED, f"fedbuff local=sgd workers=8 clients.share=0.5 clients.epochs=1 {CONTINUING}"),
        (TIMED, f"downpour optimizer.fetch=2 optimizer.warm_start=2 {FAILING} cluster.server.pull=queued"),
        (TIMED, f"hierarchical optimizer.period=2 {FAILING}"),
        ("resume replay", "aeasgd optimizer.equilibrium=relative"),  # only training shows when windows end
        ("resume replay", "synchronous launcher.width=4 schedule=cosine epochs=null stop.updates=30"),
        ("resume engines", "sgp evaluate.average=polynomial launcher.width=4"),
    ],
)
def test_the_laws_apply_and_hold(laws, words):
    name, *features = words.split()
    record = judge(Draw(f"launcher=sim optimizer={name} optimizer.window=2", (*features,)), laws.split())
    assert not list_violations(record)
    assert record["laws"] == dict.fromkeys(laws.split(), True)


@pytest.mark.parametrize(
    "words",
    [
        "dataset.partition=dirichlet dataset.alpha=2",
        "local=adamw local.decayed=matrices",
        "compression=sign compression.error_feedback=false",
    ],
)
def test_a_setting_that_acts_is_not_called_idle(words):
    assert "no effect" not in str(train(Draw("launcher=sim optimizer=agn"), words).info["warnings"])
