"""`model=./model.py:Net`: modules as their frameworks' tutorials write them, without YAML or PYTHONPATH."""

import shutil
import sys

import jax
import pytest
from sklearn.datasets import load_digits

import distopt
from distopt.cli import main
from distopt.config import combine, compose, validate
from distopt.errors import ConfigError
from distopt.runner.preparation import check
from distopt.runs.provenance import code_of
from distopt.system.files import bundle
from distopt.training.building import build
from distopt.trees import paths
from scripts.tools.processes import Launched
from scripts.tools.processes import distopt as command

LINEN = """
import flax.linen as nn
from layers import activation

class Net(nn.Module):
    num_classes: int = 1000
    width: int = 16

    @nn.compact
    def __call__(self, x, training=False):
        x = nn.BatchNorm(use_running_average=not training)(nn.Dense(self.width)(x))
        return nn.Dense(self.num_classes)(activation(x))
"""
OTHERS = """
import equinox as eqx
import flax.linen as nn
import jax
from flax import nnx

class LinenConv(nn.Module):
    @nn.compact
    def __call__(self, x):
        x = nn.Conv(4, (3, 3))(x)
        return nn.Dense(10)(x.reshape(len(x), -1))

class Nnx(nnx.Module):
    def __init__(self, din, hidden, dout, *, rngs):
        self.first, self.last = nnx.Linear(din, hidden, rngs=rngs), nnx.Linear(hidden, dout, rngs=rngs)
        self.drop = nnx.Dropout(0.1)

    def __call__(self, x, rngs):
        return self.last(self.drop(nnx.relu(self.first(x)), rngs=rngs))

class EquinoxConv(eqx.Module):
    conv: eqx.nn.Conv2d
    out: eqx.nn.Linear

    def __init__(self, key):
        first, last = jax.random.split(key)
        self.conv, self.out = eqx.nn.Conv2d(1, 2, 3, key=first), eqx.nn.Linear(72, 10, key=last)

    def __call__(self, x):
        return self.out(self.conv(x).ravel())

def mlp(in_size, out_size, key):
    return eqx.nn.MLP(in_size, out_size, 16, 1, key=key)

def dense(*, shape, classes):
    return nn.Dense(classes)

instance, narrow, number = nn.Dense(10), nn.Dense(3), 3
"""
SMALL = ["launcher=sim", "workers=2", "epochs=4", "evaluate.points=1", "local.learning_rate=0.02"]


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    (folder := tmp_path / "my project").mkdir()
    (folder / "model.py").write_text(LINEN)
    (folder / "layers.py").write_text("from jax.nn import relu as activation\n")
    (folder / "others.py").write_text(OTHERS)
    monkeypatch.chdir(folder)
    monkeypatch.setattr(sys, "meta_path", [*sys.meta_path])
    known = set(sys.modules)
    yield folder
    for name in set(sys.modules) - known:
        if str(getattr(sys.modules[name], "__file__", None)).startswith(str(tmp_path)):
            del sys.modules[name]


def shapes(*words):
    experiment = build(validate(compose([*SMALL, *words])))
    check([experiment])
    params = experiment.problem.model.initial[0]
    return dict(zip(paths(params), (leaf.shape for leaf in jax.tree.leaves(params)), strict=True))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("words", "name", "shape"),
    [
        ("model=./model.py:Net", "Dense_1/kernel", (16, 10)),
        ("model=model.py model.width=5", "Dense_0/kernel", (64, 5)),
        ("+model.width=5 model=model.py model.precision=bf16", "Dense_0/kernel", (64, 5)),
        ("model=others.py:LinenConv", "Conv_0/kernel", (3, 3, 1, 4)),  # not a batch taken for one image
        ("model=others.py:Nnx +model.hidden=7", "first/kernel", (64, 7)),
        ("model=others.py:EquinoxConv", "conv/weight", (2, 1, 3, 3)),
        ("model=others.py:mlp", "layers/1/weight", (10, 16)),
        ("model=others.py:dense", "kernel", (64, 10)),
        ("model=others.py:instance", "kernel", (64, 10)),
    ],
)
def test_a_module_gets_the_sizes_and_the_layout_that_it_needs(words, name, shape):
    assert shapes(*words.split())[name] == shape


@pytest.mark.slow
def test_a_run_trains_and_predicts_with_the_code_that_it_had(project, tmp_path, monkeypatch):
    run = distopt.run([*SMALL, "model=./model.py:Net", f"output={tmp_path}"])
    assert run.summary["validation_accuracy_final"] > 0.85
    assert "-model_Net-digits-" in run.folder.name
    expected = run.predict(load_digits().images[:50])
    monkeypatch.chdir(tmp_path)
    shutil.rmtree(project)
    assert (distopt.load(run.folder).predict(load_digits().images[:50]) == expected).all()
    assert main(["replay", str(run.folder)]) == 0
    (run.folder / "code" / "index.json").unlink()  # as release 0.3 stored it
    assert main(["replay", str(run.folder), "--trust-code"]) == 0


@pytest.mark.slow
def test_a_foreign_folder_runs_its_code_only_if_it_is_trusted(tmp_path):
    run = distopt.run([*SMALL, "model=model.py", f"output={tmp_path}"])
    foreign = shutil.copytree(run.folder, tmp_path / "foreign")
    assert distopt.load(foreign).predict(load_digits().images[:1]) == [0], "a copy keeps its signature"
    with (foreign / "code" / "layers.py").open("a") as file:
        file.write("# changed by somebody else\n")
    assert distopt.load(foreign).export().is_file(), "weights need no code"
    with pytest.raises(ConfigError, match="trust_code=True"):
        distopt.load(foreign).predict(load_digits().images[:1])
    assert distopt.load(foreign, trust_code=True).predict(load_digits().images[:1]) == [0]


@pytest.mark.slow
def test_an_edit_of_an_imported_file_is_other_code_and_another_model(project):
    config = validate(compose(["model=model.py"]))
    before = code_of(config), build(config).problem.model
    assert before == (code_of(config), build(config).problem.model)
    (project / "layers.py").write_text("activation = lambda x: x[:, :3]\n")
    assert code_of(config) != before[0]
    assert shapes("model=model.py")["Dense_1/kernel"] == (3, 10)


@pytest.mark.slow
def test_a_file_in_a_package_imports_relatively_and_absolutely(project):
    (package := project / "lab" / "nets").mkdir(parents=True)
    for folder in (package, package.parent):
        (folder / "__init__.py").touch()
    (package.parent / "sizes.py").write_text("WIDTH = 3\n")
    (package / "unused.py").write_text("raise SystemExit\n")
    (package / "layers.py").write_text("from lab.sizes import WIDTH\nactivation = lambda x: x[:, :WIDTH]\n")
    (package / "net.py").write_text(LINEN.replace("from layers", "from .layers"))
    assert shapes("model=lab/nets/net.py:Net")["Dense_1/kernel"] == (3, 10)
    assert "lab/nets/unused.py" not in bundle.of(package / "net.py").files


def test_files_and_packaged_models_are_swept_together():
    names = [each.config.model.name for each in combine(["model=mlp,./model.py:Net,others.py:mlp"])]
    assert [name.rpartition("/")[2] for name in names] == ["mlp", "model.py:Net", "others.py:mlp"]


@pytest.mark.parametrize(
    ("words", "told"),
    [
        ("model=absent.py:Net", r"cannot be read \(no such file\)"),
        ("model=model.py:Nett", "the file has no Nett; it defines Net"),
        ("model=others.py", "it defines LinenConv, Nnx, EquinoxConv; write model=others.py:NAME"),
        ("model=model.py model.widht=3", "takes no model.widht; its arguments are num_classes, width"),
        ("model=others.py:Nnx", "it needs hidden; add model.hidden=VALUE"),
        ("model=others.py:narrow", r"does not map samples to 10 outputs each .*given x.reshape.*: outputs \(3, 3\)"),
        ("model=others.py:number", "it is int; name a"),
    ],
)
def test_a_mistake_gets_its_cause_and_remedy(words, told):
    with pytest.raises(ConfigError, match=told):
        shapes(*words.split())


@pytest.mark.parametrize(
    ("source", "told"),
    [
        ("class Net(:\n", "line 1 of bad.py"),
        ("import absent_package\n", "No module named 'absent_package'; install what it imports"),
        ("raise SystemExit(2)\n", "keep scripts under"),
    ],
)
def test_a_file_that_cannot_be_imported_says_why(project, source, told):
    (project / "bad.py").write_text(source)
    with pytest.raises(ConfigError, match=told):
        shapes("model=bad.py:Net")


@pytest.mark.slow
@pytest.mark.ray
def test_workers_that_cannot_see_the_files_get_their_sources(project, tmp_path):
    # The driver has built its model when the run's folder appears, and starts Ray after that.
    words = ["launcher=ray", *SMALL[1:], "launcher.workers_per_actor=2", f"output={tmp_path}", "name=run"]
    with Launched("run", "model=./model.py:Net", *words, cwd=project) as launched:
        launched.wait_for((tmp_path / "run" / "code" / "model.py").exists)
        for name in ("model.py", "layers.py"):
            (project / name).rename(tmp_path / name)
        assert launched.end() == 0, launched.output
    for name in ("model.py", "layers.py"):
        (tmp_path / name).rename(project / name)
    assert command("replay", str(tmp_path / "run"), cwd=tmp_path).stdout.startswith("identical")


@pytest.mark.slow
def test_hydra_shows_the_configuration(project):
    shown = command("run", "model=model.py", "model.width=5", "--cfg", "job", "-p", "model", cwd=project)
    assert "model.py:Net" in shown.stdout, shown.stderr
    assert "width: 5" in shown.stdout
    assert "hidden" not in shown.stdout
