"""What a run knows, it is not asked for."""

import numpy as np
import pytest

import distopt
from distopt.cli import main
from distopt.config import compose, validate
from distopt.errors import ConfigError
from distopt.schema.choices import descriptions, read_family
from distopt.training.building import build, outline
from distopt.training.evaluation import evaluation_budget
from distopt.training.plan.step_time import step_seconds

TASK = "launcher=sim launcher.width=1 model=logistic evaluate.points=1"
FEDERATED = [name for name in descriptions("optimizer") if read_family(name) == "federated"]


@pytest.fixture
def train(tmp_path):
    return lambda words, task=TASK: distopt.run(task, words, output=str(tmp_path))


def configure(words):
    return validate(compose(["launcher=sim", *words.split()]))


def read_weights(run):
    return np.concatenate([np.ravel(array) for _, array in sorted(run.params.items())])


@pytest.mark.slow
@pytest.mark.parametrize("name", [*FEDERATED, "fedbuff", "fedasync", "ca2fl"])
def test_the_federated_family_shares_its_defaults(name):
    config, fedavg = configure(f"optimizer={name}"), configure("optimizer=fedavg")
    assert config["local"] == fedavg["local"]
    assert name not in FEDERATED or config["clients"] == fedavg["clients"]


@pytest.mark.slow
@pytest.mark.parametrize(
    "words", ["optimizer=fedprox optimizer.proximal=0", "optimizer=fednova optimizer.dynamic=false"]
)
def test_a_method_without_its_addition_is_fedavg(train, words):
    shards = "workers=8 dataset.partition=dirichlet epochs=null stop.updates=5"
    expected = read_weights(train(f"{shards} optimizer=fedavg"))
    np.testing.assert_allclose(read_weights(train(f"{shards} {words}")), expected, atol=1e-5)


@pytest.mark.slow
def test_fednova_takes_the_momentum_of_its_inner_optimizer(train):
    run = train("optimizer=fednova local=momentum local.momentum=0.7 steps=10")
    assert run.config["local"]["on_pull"] == "reset"
    assert compose(["optimizer=fednova", "local=adam"]).local.on_pull == "keep"
    assert run.config["optimizer"]["momentum"] == 0.7


@pytest.mark.slow
@pytest.mark.parametrize(
    ("words", "remedy"),
    [
        ("optimizer=fednova local=momentum local.on_pull=keep", "set local.on_pull=reset"),
        ("optimizer=fednova optimizer.momentum=0.5", "has the momentum 0; leave it out"),
        ("optimizer=sandblaster model=mlp model.dropout=0.1", "set model.dropout=0"),
    ],
)
def test_a_method_that_would_not_be_itself_is_refused(train, words, remedy):
    with pytest.raises(ConfigError, match=remedy):
        train(words, "launcher=sim")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("fold", "attackers", "faulty"),
    [
        ("trimmed_mean", "3", 3),
        ("trimmed_mean", "[1]", 2),
        ("trimmed_mean", "6", 4),
        ("multi_krum", "[0,4,9]", 3),
        ("multi_krum", "4", 3),
    ],
)
def test_a_robust_rule_is_told_the_attackers_within_its_bound(train, fold, attackers, faulty):
    words = f"optimizer=synchronous workers=10 steps=3 attack=sign_flip attack.attackers={attackers} fold={fold}"
    derived = read_weights(train(words))
    np.testing.assert_array_equal(derived, read_weights(train(f"{words} fold.faulty={faulty}")))
    assert np.array_equal(derived, read_weights(train(f"{words} fold.faulty=null"))) == (faulty == 2)


@pytest.mark.slow
@pytest.mark.parametrize("width", [1, 16])
@pytest.mark.parametrize(("attack", "present", "skipped"), [(0, 2, True), (0, 3, False), (2, 4, True), (2, 5, False)])
def test_a_round_without_an_honest_majority_leaves_the_center(train, tmp_path, attack, present, skipped, width):
    trace = tmp_path / "absences.csv"
    trace.write_text("worker,start_round,end_round\n" + "".join(f"{k},2,3\n" for k in range(present, 7)))
    words = "optimizer=synchronous workers=7 epochs=null stop.updates=5 evaluate.every=1 fold=median attack=sign_flip"
    run = train(f"{words} attack.attackers={attack} cluster.failures.trace={trace} launcher.width={width}")
    losses = run.evals[run.evals["split"] == "train"]["loss"].to_numpy()
    assert (np.diff(losses) == 0).tolist() == [False, False, skipped, False, False]
    assert run.summary.get("skipped_updates", 0) == skipped


@pytest.mark.parametrize(("words", "window"), [("", 3), ("batch_size=8", 12), ("optimizer.portions=4", 12)])
def test_the_portions_of_sandblaster_cover_the_training_set(words, window):
    config = configure(f"optimizer=sandblaster {words}")
    assert build(config).budget.window == outline(config).budget.window == window


@pytest.mark.slow
def test_a_step_takes_the_time_of_its_samples_or_of_its_operations_on_a_gpu_unless_its_time_is_given():
    wide = "model.hidden=[1024,1024] batch_size="
    assert step_seconds(outline(configure(f"{wide}1024"))) == 0.32
    assert step_seconds(outline(configure(f"{wide}8"))) == 0.0025
    assert step_seconds(outline(configure("model=booth dataset=none steps=1 batch_size=8"))) == 0.01
    flops = 2 * 8 * (2 * 64 * 1024 + 3 * 1024 * 1024 + 3 * 1024 * 10) * 1e12 / (66 * 1024 + 1024 * 1024 + 10 * 1025)
    large = outline(configure(f"{wide}8 cluster.proxy_for=1e12"))
    assert step_seconds(large) == pytest.approx(flops / (0.4 * 989e12), rel=0.01)
    assert step_seconds(outline(configure(f"{wide}1024 cluster.step.seconds=0.01"))) == 0.01


@pytest.fixture
def bounded(monkeypatch):
    monkeypatch.setattr(evaluation_budget, "LARGE", 0)
    return "launcher=sim model=logistic workers=2 steps=6 optimizer.window=2 evaluate.every=1"


def measure_accuracy(run):
    images, labels = (np.asarray(part) for part in build(run.config).problem.dataset.validation)
    weights, bias = sorted(run.params.values(), key=np.ndim, reverse=True)
    return np.mean((images.reshape(len(images), -1) @ weights + bias).argmax(axis=1) == labels)


@pytest.mark.slow
@pytest.mark.parametrize("words", ["launcher.width=1", "launcher.width=4", "optimizer=dpsgd", "stop.updates=2"])
def test_the_last_evaluation_takes_the_whole_validation_set(train, bounded, words):
    run = train(f"{words} local.learning_rate=0.05", bounded)
    curve = run.evals[run.evals["split"] == "validation"]
    assert curve["update"].tolist() == [*range(len(curve))]
    some = build(run.config).evaluation_bounds.validation
    assert some < 100
    assert (some * curve["accuracy"][:-1]).tolist() == pytest.approx((some * curve["accuracy"][:-1]).round().tolist())
    assert run.summary["validation_accuracy_final"] == pytest.approx(measure_accuracy(run))


@pytest.mark.slow
def test_a_target_ends_a_run_only_if_the_whole_validation_set_meets_it(train, bounded):
    words = "steps=20 local.learning_rate=0.02 budget=per_worker"
    curve = train(words, bounded).trace_metric("accuracy", "validation").y
    truth = train(f"{words} evaluate.share=null", bounded).trace_metric("accuracy", "validation").y
    target = max(value for step, value in enumerate(curve) if value > truth[: step + 1].max() and value < truth.max())
    run = train(f"{words} stop.accuracy={target}", bounded)
    assert run.status == "stopped"
    assert measure_accuracy(run) >= target


@pytest.mark.slow
@pytest.mark.threads
@pytest.mark.parametrize("words", ["optimizer=averaging", "optimizer=downpour stop.loss=0.001"])
def test_real_workers_evaluate_their_last_center_on_the_whole_validation_set(train, bounded, words):
    run = train(f"{words} local.learning_rate=0.05", bounded.replace("launcher=sim", "launcher=ray"))
    updates = run.evals[run.evals["split"] == "validation"]["update"]
    assert updates.tolist() == [*range(run.summary["updates"] + 1)]
    assert run.summary["validation_accuracy_final"] == pytest.approx(measure_accuracy(run))


@pytest.mark.slow
def test_a_run_names_its_attackers_before_it_starts_and_does_not_warn_of_them(tmp_path, capsys):
    words = f"run {TASK} optimizer=synchronous steps=2 attack=noise attack.attackers=[1,3] output={tmp_path}"
    assert main(words.split()) == 0
    assert "attack=noise: 2 of 4 workers attack (1, 3)" in capsys.readouterr().err.splitlines()
