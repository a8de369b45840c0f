"""An eager module works with every method, launcher and command, as its conversion does."""

import json
import pickle

import jax
import numpy as np
import pytest
from safetensors.torch import load_file, save_file

import distopt
from distopt import cli
from distopt.analysis.comparison.grouping import group
from distopt.config import compose, validate
from distopt.errors import ConfigError, DistoptError
from distopt.launchers.ray import startup
from distopt.launchers.ray.actors import list_packages
from distopt.pytorch import export
from distopt.rules.layout import NO_LAYOUT
from distopt.schema.choices import descriptions
from distopt.training.building import build
from distopt.training.plan.flops import forward_flops
from distopt.training.plan.model_flops import count_model_flops
from distopt.training.worker.batches import Itinerary
from distopt.training.worker.worker_programs import Replica
from tests.marks import threads
from tests.pytorch import dynamic, tiny, twins
from tests.pytorch.eager import EAGER, HERE, build_experiment, list_overrides

pytestmark = pytest.mark.slow

SHORT = "workers=2 steps=4 batch_size=8 evaluate.points=1"
METHODS = [f"optimizer={name}" for name in descriptions("optimizer")]
METHODS += [f"optimizer=synchronous local=sgd compression={name}" for name in descriptions("compression")]


@pytest.mark.parametrize("method", METHODS)
def test_a_method_asks_only_for_gradients_and_the_layout(method):
    """One that differentiated twice, or in forward mode, could not be traced through the callbacks."""
    experiment = build_experiment("Plain", f"{method} workers=4 {EAGER}")
    assert experiment.problem.layout in (NO_LAYOUT, build_experiment("Plain", "local=muon").problem.layout)
    callbacks = str(Replica(experiment).trace_window().jaxpr).count("buffer_callback[")
    assert callbacks >= 2, "a forward and a backward pass"


@pytest.mark.parametrize(
    "method", ["optimizer=dpsgd workers=3", "optimizer=diloco local=muon compression=powersgd micro_batch_size=4"]
)
def test_a_run_equals_that_of_the_conversion(method, tmp_path):
    overrides = f"{list_overrides('Plain')} {SHORT} {method} label_smoothing=0.1 output={tmp_path}"
    converted, eager = distopt.run(overrides), distopt.run(f"{overrides} {EAGER}")
    assert (converted.info["execution"], eager.info["execution"]) == ("converted", "eager")
    jax.tree.map(lambda a, b: np.testing.assert_allclose(a, b, atol=1e-4), converted.params, eager.params)
    np.testing.assert_allclose(converted.evals["loss"], eager.evals["loss"], 1e-4)
    x = np.eye(6)
    np.testing.assert_allclose(distopt.load(eager.folder).predict_proba(x), converted.predict_proba(x), atol=1e-4)


@pytest.mark.parametrize("model", ["Torch", "HuggingFace"])
def test_layout_and_flops_are_those_of_the_conversion(model):
    overrides = f"launcher=sim local=muon model={twins.__name__}:{model} dataset={twins.__name__}:data"
    converted, eager = (build(validate(compose(f"{overrides} {execution}"))) for execution in ("", EAGER))
    assert eager.problem.layout == converted.problem.layout
    assert forward_flops(eager) == forward_flops(converted)
    assert count_model_flops(eager) == count_model_flops(converted)


def test_layers_behind_a_branch_or_a_collate_fn_have_their_roles():
    def list_roles(experiment):
        return {each.name: (each.role, each.outputs) for each in experiment.problem.layout.parameters if each.is_matrix}

    hidden, head = ("hidden", (0,)), ("head", (0,))
    expected = dict.fromkeys(["experts.0.weight", "experts.1.weight", "rare.weight"], hidden) | {"head.weight": head}
    assert list_roles(build_experiment("Routed", "local=muon")) == expected
    expected = {"lstm.weight_ih_l0": hidden, "lstm.weight_hh_l0": hidden, "head.weight": head}
    assert list_roles(build_experiment("Recognizer", "local=muon", data="utterances", loss="ctc")) == expected


def test_wall_clock_times_of_the_two_executions_are_not_compared(tmp_path):
    overrides = f"{list_overrides('Plain')} {SHORT} output={tmp_path}"
    folders = [distopt.run(f"{overrides} adapter.execution={each}").folder for each in ("auto", "converted", "eager")]
    (simulated,) = group([*map(distopt.load, folders)])
    assert len(simulated.configurations) == 2
    for folder in folders:
        info = json.loads((folder / "run.json").read_text())
        (folder / "run.json").write_text(json.dumps(info | {"clock": "wall"}))
    groups = group([*map(distopt.load, folders)])
    assert [each.setting for each in groups] == [{"adapter.execution": "converted"}, {"adapter.execution": "eager"}]


@pytest.mark.parametrize("launcher", ["sim", threads("ray")])
def test_an_error_comes_with_its_traceback_and_the_run_resumes(launcher, tmp_path):
    (flag := tmp_path / "flag").touch()
    overrides = f"model={HERE}:Failing model.flag={flag} dataset={HERE}:points launcher={launcher} output={tmp_path} "
    overrides += "optimizer=averaging optimizer.window=2 workers=2 steps=16 batch_size=8 checkpoint.every=1"
    failed = distopt.run(overrides)
    assert failed.status == "failed"
    *_, place, line, error = failed.info["reason"].splitlines()
    assert place.startswith(f'  File "{dynamic.__file__}", line')
    assert (line, error) == ('    raise KeyError("no such expert")', "KeyError: 'no such expert'")
    assert "callbacks.py" not in failed.info["reason"]
    flag.unlink()
    resumed = distopt.run(f"resume={failed.folder}")
    assert resumed.status == "done"
    np.testing.assert_equal(resumed.params, distopt.run(f"{overrides} name=whole").params)


def test_ctrl_c_within_the_module_interrupts_the_run(tmp_path, monkeypatch):
    def interrupt(path):
        if (tmp_path / "run").exists():  # not yet in the rehearsal
            raise KeyboardInterrupt

    monkeypatch.setattr(dynamic, "exists", interrupt)
    with pytest.raises(KeyboardInterrupt):
        distopt.run(
            f"{list_overrides('Failing')} model.flag=flag {EAGER} workers=1 steps=16 output={tmp_path} name=run"
        )
    assert distopt.load(tmp_path / "run").status == "interrupted"


@pytest.mark.threads
def test_nodes_are_asked_for_pytorch_before_training(tmp_path, monkeypatch):
    def require_packages(ray, nodes, wait, more=()):
        if "torch" in more:
            raise DistoptError("a node has torch none")

    monkeypatch.setattr(startup, "require_same_versions", require_packages)
    run = distopt.run(f"model={HERE}:Plain dataset={HERE}:points {EAGER} {SHORT} output={tmp_path}")
    assert (run.status, run.info["reason"], len(run.commits)) == ("failed", "a node has torch none", 0)
    assert list_packages(build_experiment("Plain")) == ()


def test_a_worker_builds_the_module_with_the_drivers_frozen_weights(tmp_path):
    weights = dynamic.Routed().state_dict()
    save_file(weights, file := tmp_path / "start.safetensors")
    first = build_experiment("Routed", f"init_from={file}")
    file.unlink()
    received = pickle.loads(pickle.dumps(first.problem.model.backend.portable))
    worker = build(first.config, first.problem.dataset, first.problem.weights, received)
    flights = [
        Replica(each).compute_window(Replica(each).start(), Itinerary(each, 0).next()) for each in (first, worker)
    ]
    np.testing.assert_equal(*jax.device_get([flight.message for flight in flights]))
    state = flights[1].model
    hidden = first.problem.dataset.train[0] @ weights["stem.weight"].numpy().T
    refreshed = worker.problem.model.refresh(flights[1].window.end, state, first.problem.dataset.train)
    np.testing.assert_allclose(refreshed["norm.running_mean"], hidden.mean(0), atol=1e-6)
    with pytest.raises(ConfigError, match="a worker builds another module"):
        build(
            first.config,
            first.problem.dataset,
            first.problem.weights,
            received.replace_fields(arrays=received.module.arrays._replace(params={})),
        )


def test_a_worker_with_other_samples_refuses(monkeypatch):
    collate = build_experiment("Tagger", data="tagged").problem.dataset.collate
    assert pickle.loads(pickle.dumps(collate))([3, 4])["tokens"].equal(collate([3, 4])["tokens"])
    sequences = dynamic.make_sequences()
    monkeypatch.setattr(dynamic, "make_sequences", lambda: sequences)
    with pytest.raises(ConfigError, match="other samples than the driver"):
        pickle.loads(pickle.dumps(collate))([3, 4])


def test_an_eager_teacher_has_its_buffers(tmp_path):
    teacher = distopt.run(f"{list_overrides('Counting')} {SHORT} output={tmp_path}")
    student = distopt.run(f"{list_overrides('Plain')} {SHORT} {EAGER} teacher={teacher.folder} output={tmp_path}")
    assert student.status == "done", "with a scale of 0 its outputs would not be finite"


def test_a_tuning_finds_a_learning_rate(tmp_path):
    problem = f"{list_overrides('Routed')} workers=2 steps=10 batch_size=8 evaluate.points=1 output={tmp_path}"
    assert cli.main(["tune", *problem.split(), "optimizer=synchronous", "trials=3", "seeds=1"]) == 0
    runs = [distopt.load(file.parent) for file in tmp_path.rglob("run.json")]
    assert {run.info["execution"] for run in runs} == {"eager"}
    assert len({run.config["local"]["learning_rate"] for run in runs}) > 1


@pytest.mark.ray
def test_a_run_on_ray_replays(tmp_path, capsys):
    file = dynamic.__file__
    overrides = f"model={file}:Recognizer model.loss={file}:ctc dataset={file}:utterances workers=2 steps=12 "
    run = distopt.run(f"{overrides} batch_size=4 optimizer.window=2 evaluate.points=2 output={tmp_path}")
    assert run.status == "done", run.info["reason"]
    assert cli.main(["replay", str(run.folder)]) == 0
    assert "identical" in capsys.readouterr().out


def test_a_pretrained_model_with_lora_trains_as_its_conversion(tmp_path):
    (tmp_path / "mine.txt").write_text(tiny.TEXT)
    overrides = f"model=hf model.id={tiny.saved('llama', tmp_path)} dataset.file={tmp_path}/mine.txt dataset.context=16"
    overrides += f" model.lora.rank=2 launcher=sim {SHORT} local=sgd local.learning_rate=1 seed=1 output={tmp_path}"
    converted, eager = distopt.run(overrides), distopt.run(f"{overrides} {EAGER}")
    assert eager.info["execution"] == "eager"
    exports = [load_file(run.export() / "model.safetensors") for run in (converted, eager)]
    jax.tree.map(lambda a, b: np.testing.assert_allclose(a, b, atol=1e-5), *exports)


def test_a_pretrained_model_that_does_not_convert_runs_eagerly(tmp_path, monkeypatch):
    def refuse(*_, **__):
        raise ValueError("its ATen operator new is not supported")

    monkeypatch.setattr(export, "exported", refuse)
    (tmp_path / "mine.txt").write_text(tiny.TEXT)
    overrides = f"model=hf model.id={tiny.saved('gpt2', tmp_path)} dataset.file={tmp_path}/mine.txt dataset.context=5"
    (warning,) = build(validate(compose(overrides))).problem.model.warnings
    assert warning.startswith("model=hf: its ATen operator new is not supported. So it runs eagerly")
    with pytest.raises(ConfigError, match=r"is not supported; adapter\.execution=auto"):
        build(validate(compose(f"{overrides} adapter.execution=converted")))
