"""Weights out, as safetensors, and in again with `init_from`."""

import json

import ml_dtypes
import numpy as np
import pytest
from safetensors import safe_open
from safetensors.numpy import load_file, save_file

import distopt
from distopt.cli import main
from distopt.config import compose, fingerprint, validate
from distopt.errors import ConfigError, ResultsError
from tests.launchers.ray.threads import command

SMALL = "launcher=sim workers=2 epochs=4 evaluate.points=1 local.learning_rate=0.02 model.hidden=[16] model.norm=batch"


def trained(folder, *words):
    given = [*SMALL.split(), *words, f"output={folder}"]
    return distopt.run(list({word.partition("=")[0]: word for word in given}.values()))


def losses(run):
    return run.evals.loc[run.evals["split"] == "validation", "loss"].tolist()


@pytest.fixture(scope="module")
def first(tmp_path_factory):
    return trained(tmp_path_factory.mktemp("first"))


def test_the_export_has_the_saved_arrays_and_the_preprocessing(first, tmp_path, capsys):
    assert main(["export", str(first.folder), "--output", str(tmp_path)]) == 0
    assert capsys.readouterr().out == f"wrote {tmp_path / 'model.safetensors'}\n"
    with np.load(first.folder / "model.npz") as saved, safe_open(tmp_path / "model.safetensors", "numpy") as file:
        assert set(file.keys()) == set(saved.files) > set(first.params)
        assert all(np.array_equal(file.get_tensor(name), saved[name]) for name in saved.files)
        assert json.loads(file.metadata()["distopt.preprocessing"]) == {"brightest": 16}


@pytest.mark.parametrize("source", ["folder", "file"])
def test_a_run_begins_where_another_ended(first, tmp_path, source):
    weights = first.folder if source == "folder" else first.export(tmp_path / "out" / "mine.safetensors")
    second = trained(tmp_path, f"init_from={weights}", "seed=1")
    assert losses(second)[0] == pytest.approx(losses(first)[-1], rel=1e-6)
    assert losses(second)[-1] < losses(first)[-1]


def test_carried_statistics_begin_with_the_saved_ones(first, tmp_path):
    second = trained(tmp_path, f"init_from={first.folder}", "model.statistics=average")
    assert losses(second)[0] == pytest.approx(losses(first)[-1], rel=1e-6)


@pytest.mark.ray
@pytest.mark.shared_actors
def test_real_workers_begin_with_the_weights_and_replay(first, tmp_path):
    second = trained(tmp_path, f"init_from={first.folder}", "launcher=ray", "launcher.workers_per_actor=2")
    assert losses(second)[0] == pytest.approx(losses(first)[-1], rel=1e-5)
    assert command("replay", str(second.folder), cwd=tmp_path).stdout.startswith("identical")


def test_weights_count_by_their_content(first, tmp_path):
    files = [first.export(tmp_path / f"{name}.safetensors") for name in "ab"]
    arrays = load_file(files[0])
    for file in files:
        save_file(arrays, file)
    save_file({name: array + 1 for name, array in arrays.items()}, other := tmp_path / "c.safetensors")
    marks = [fingerprint(validate(compose([f"init_from={file}"]))) for file in (*files, other, "null")]
    assert marks[0] == marks[1]
    assert len(set(marks)) == 3


def test_bfloat16_parameters_without_state_are_enough(first, tmp_path):
    save_file({name: a.astype(ml_dtypes.bfloat16) for name, a in first.params.items()}, tmp_path / "model.safetensors")
    assert losses(trained(tmp_path / "out", f"init_from={tmp_path}"))[0] == pytest.approx(losses(first)[-1], rel=0.02)


@pytest.mark.parametrize(
    ("words", "told"),
    [
        ("model.hidden=[8]", r"has the shape \(16,\), in the model \(8,\); set the model and data"),
        ("model.hidden=[16,16]", "lacks the model's .*Dense_2/bias"),
        ("model.norm=none", "which the model has not"),
    ],
)
def test_weights_of_another_model_are_refused_before_anything_is_written(first, tmp_path, words, told):
    with pytest.raises(ConfigError, match=f"init_from=.*{told}"):
        trained(tmp_path, f"init_from={first.folder}", words)
    assert not list(tmp_path.iterdir())


@pytest.mark.parametrize(
    ("name", "content", "told"),
    [
        ("a.safetensors", b"no header", "cannot be read"),
        ("a.pt", b"PK", "is a pickle"),
        ("absent.safetensors", None, r"cannot be read \(no such file\)"),
        ("", None, "has neither model.npz nor model.safetensors"),
    ],
)
def test_what_holds_no_weights_is_refused(tmp_path, name, content, told):
    if content:
        (tmp_path / name).write_bytes(content)
    with pytest.raises(ConfigError, match=told):
        trained(tmp_path / "out", f"init_from={tmp_path / name}")


def test_weights_that_are_not_finite_are_refused(first, tmp_path):
    save_file({name: array * np.nan for name, array in first.params.items()}, tmp_path / "a.safetensors")
    with pytest.raises(ConfigError, match="other values than finite numbers"):
        trained(tmp_path, f"init_from={tmp_path / 'a.safetensors'}")


@pytest.mark.slow
def test_a_member_of_an_ensemble_is_a_model(tmp_path):
    ensemble = trained(tmp_path, "optimizer=ensemble")
    with pytest.raises(ConfigError, match="an ensemble is no single model"):
        trained(tmp_path, f"init_from={ensemble.folder}")
    files = [ensemble.export(tmp_path / f"{k}.safetensors", member=k) for k in range(2)]
    best = min(losses(trained(tmp_path, f"init_from={file}"))[0] for file in files)
    assert best == pytest.approx(ensemble.evals["best_member_loss"].iloc[-1], rel=1e-5)


@pytest.mark.slow
def test_the_average_is_exported_with_statistics_of_its_own(tmp_path):
    run = trained(tmp_path, "evaluate.average=ema", "evaluate.decay=0.99")
    file = run.export(average=True)
    assert losses(trained(tmp_path, f"init_from={file}"))[0] == pytest.approx(run.evals["average_loss"].iloc[-1], 1e-5)
    with np.load(run.folder / "model.npz") as saved:
        assert not any(np.array_equal(load_file(file)[f"state/{name}"], saved[f"state/{name}"]) for name in run.state)


@pytest.mark.parametrize(
    ("options", "told"),
    [
        ({"average": True}, "has no average"),
        ({"member": 0}, "is no ensemble"),
        ({"path": "model.npz"}, "needs the suffix"),
    ],
)
def test_an_export_of_what_is_not_there_is_refused(first, options, told):
    with pytest.raises(ResultsError, match=told):
        first.export(**options)
