"""The keys that a configuration lists as the user's."""

import pytest
from omegaconf import OmegaConf

import distopt
from distopt.config import combine, compose, fingerprint, programs, recorded, validate
from distopt.migrations.settings import completed


@pytest.mark.parametrize(
    ("overrides", "keys"),
    [
        ("seed=3 name=mine evaluate.points=3 hydra/job_logging=none", []),
        ("optimizer=FedAvg batch_size=32", ["batch_size", "optimizer.name"]),
        ("launcher=sim cluster.step={cv:0.1,spread:0}", ["cluster.step.cv", "cluster.step.spread", "launcher.name"]),
        ("compression=both compression@compression.commits=sign", ["compression.commits.name", "compression.name"]),
    ],
)
def test_an_override_counts_whatever_its_value_if_it_affects_results(overrides, keys):
    assert compose(overrides).request == keys


def test_an_experiment_counts_by_what_it_changes():
    assert combine(["experiment=thin", "compression=ef21"])[0].config.request == [
        *("cluster.name", "cluster.network.collective", "cluster.step.seconds"),
        *("compression.encoder.name", "compression.name", "dataset.name", "epochs", "launcher.name"),
        *("model.name", "optimizer.learning_rate", "optimizer.momentum", "optimizer.name"),
    ]


def test_a_file_of_the_user_counts_by_what_it_changes(tmp_path):
    (tmp_path / "cluster").mkdir()
    (tmp_path / "cluster/lab.yaml").write_text("defaults: [homogeneous, _self_]\nname: lab\nstep: {cv: 0.1, spread: 1}")
    assert compose("cluster=lab", str(tmp_path)).request == ["cluster.name", "cluster.step.spread", "launcher.name"]


def test_the_request_makes_no_other_run_and_no_other_programs():
    plain, typed = validate(compose("")), validate(compose("batch_size=32"))
    assert (fingerprint(plain), programs(plain)) == (fingerprint(typed), programs(typed))


@pytest.mark.slow
def test_a_whole_configuration_counts_by_what_a_program_has_made_of_it(tmp_path):
    config = compose(f"launcher=sim model=logistic steps=2 workers=1 evaluate.points=1 output={tmp_path}")
    config.label_smoothing = 0.1
    assert "label_smoothing" in distopt.run(config).config["request"]
    assert "label_smoothing" not in config.request


def test_a_larger_budget_joins_the_request_of_the_run_that_it_continues(tmp_path):
    OmegaConf.save(compose("batch_size=8"), tmp_path / "config.yaml", resolve=True)
    assert recorded([f"resume={tmp_path}", "epochs=900"]).request == ["batch_size", "epochs"]


def store_without_request(overrides):
    stored = OmegaConf.to_container(compose(overrides), resolve=True)
    del stored["request"]
    return stored


@pytest.mark.slow
@pytest.mark.parametrize(
    "overrides",
    [
        "optimizer=choco cluster=wan dataset=mnist model=cnn",
        "optimizer=fednova compression=both schedule=cosine",
        "optimizer=diloco local=muon compression=randomk dataset=austen model=gpt seed=1",
        "model=booth dataset=none steps=null",
    ],
)
def test_no_default_of_a_packaged_choice_is_taken_for_the_request_of_an_earlier_run(overrides):
    request = completed(store_without_request(overrides))["request"]
    assert [key for key in request if not key.endswith(".name")] == []


def test_an_earlier_run_of_an_own_model_is_not_held_against_the_defaults_of_packaged_ones():
    stored = store_without_request("epochs=3")
    stored["model"] = {"name": "/my/net.py:Net", "precision": "float32", "norm": "none"}
    assert completed(stored)["request"] == ["epochs", "model.name", "model.norm"]
