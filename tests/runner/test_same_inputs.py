"""A repeated run, sweep or tuning reuses its work exactly if the result would be the same."""

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import numpy as np
import pytest

import distopt
from distopt.cli import main
from distopt.config import compose, validate
from distopt.errors import DistoptError
from distopt.readers.objects import scan
from distopt.runs import checkpoints
from distopt.system.files import bundle
from distopt.training.plan.loading import loaded

pytestmark = pytest.mark.slow

FILES = {
    "models/net.py": """
import sys
from pathlib import Path
import flax.linen as nn
sys.path.append(str(Path(__file__).parents[1] / "library"))
from inputs_common.blocks import activate

class Net(nn.Module):
    @nn.compact
    def __call__(self, x):
        return nn.Dense(2)(activate(nn.Dense(4)(x)))
""",
    "library/inputs_common/blocks.py": "import flax.linen as nn\nfrom inputs_gain import GAIN\n"
    "activate = lambda x: GAIN * nn.relu(x)\n",
    "library/inputs_gain.py": "GAIN = 1\n",
    "library/inputs_unused.py": "",
    "data.py": """
import numpy as np

def data(folder, token):
    return [(row, int(row[0] > 0)) for row in np.load(f"{folder}/x.npy")]

def drawn():
    return [(row, int(row[0] > 0)) for row in np.random.default_rng().normal(size=(60, 2)).astype("f")]

def numbered():
    names = [f"class {i % 9}" for i in range(90)]
    numbers = {name: number for number, name in enumerate(set(names))}
    return [(np.float32([i % 9]), numbers[name]) for i, name in enumerate(names)]
""",
}
SHORT = "launcher=sim launcher.width=1 workers=2 steps=20 evaluate.points=1"
TASK = f"{SHORT} model=models/net.py:Net dataset=data.py:data"
TASK += " dataset.folder=${oc.env:SCRATCH} dataset.token=${oc.env:TOKEN}"
COMMANDS = {
    "run": "run checkpoint.every=3",
    "sweep": "run -m processes=1",
    "tuning": "tune optimizer=agn trials=1 seeds=1 final_seeds=1 processes=1 output=results",
}


def forget_modules():
    """Make the next command's imports those of a new process."""
    for importer in bundle._importers():
        bundle.forget(importer.bundle)
    for name in [name for name in sys.modules if name.startswith("inputs_")]:
        del sys.modules[name]
    sys.path[:] = [folder for folder in sys.path if not folder.endswith("library")]


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "dont_write_bytecode", True)
    for name, text in FILES.items():
        Path(name).parent.mkdir(parents=True, exist_ok=True)
        Path(name).write_text(text)
    for folder, seed in {"job1": 0, "job2": 0, "other": 1}.items():
        Path(folder).mkdir()
        np.save(f"{folder}/x.npy", np.random.default_rng(seed).normal(size=(60, 2)).astype("f"))
    monkeypatch.setenv("SCRATCH", "job1")
    monkeypatch.setenv("TOKEN", "monday-1")
    yield
    forget_modules()


def call(command):
    """Return the folders of all runs after a command. A single run is then made to look stopped."""
    forget_modules()
    assert main([*COMMANDS[command].split(), *TASK.split()]) == 0
    folders = {file.parent for file in Path("results").rglob("run.json")}
    for folder in folders if command == "run" else ():
        (folder / "summary.json").unlink(missing_ok=True)
    return folders


@pytest.mark.parametrize("command", COMMANDS)
def test_work_is_reused_exactly_if_its_inputs_are_the_same(command, monkeypatch, capsys):
    before = call(command)
    monkeypatch.setenv("TOKEN", "tuesday-2")
    monkeypatch.setenv("SCRATCH", "job2")
    Path("library/inputs_unused.py").write_text("edited = True\n")
    assert call(command) == before

    Path("library/inputs_gain.py").write_text("GAIN = 2\n")
    edited = call(command)
    assert len(edited) == 2 * len(before)
    monkeypatch.setenv("SCRATCH", "other")
    assert len(call(command)) == 3 * len(before)
    if command != "tuning":
        said = " ".join(capsys.readouterr().err.split())
        assert "with other code in model=net.py:Net" in said
        assert "with other data from dataset.factory" in said


def test_runs_with_a_renewed_token_are_seeds_of_one_row(monkeypatch):
    distopt.run(TASK, "seed=0")
    monkeypatch.setenv("TOKEN", "tuesday-2")
    distopt.run(TASK, "seed=1")
    assert distopt.compare("results")["seeds"].tolist() == [2]


def test_a_run_keeps_the_modules_of_other_folders_and_predicts_with_them():
    run = distopt.run(TASK)
    expected = run.predict_proba(np.ones((1, 2), "f"))
    kept = {file.relative_to(run.folder / "code").as_posix() for file in (run.folder / "code").rglob("*.py")}
    assert kept == {"net.py", "data.py", "inputs_common/blocks.py", "inputs_gain.py"}
    forget_modules()
    shutil.rmtree("library")
    np.testing.assert_array_equal(distopt.load(run.folder).predict_proba(np.ones((1, 2), "f")), expected)


def test_a_module_that_is_imported_by_a_computed_name_counts():
    source = Path("models/net.py")
    computed = 'import importlib; activate = importlib.import_module("inputs_common.blocks").activate'
    source.write_text(source.read_text().replace("from inputs_common.blocks import activate", computed))
    before = call("sweep")
    assert call("sweep") == before
    Path("library/inputs_gain.py").write_text("GAIN = 2\n")
    assert len(call("sweep")) == 2


def test_an_edit_that_this_process_has_not_imported_does_not_count():
    first = distopt.sweep(TASK)
    Path("library/inputs_gain.py").write_text("GAIN = 2\n")
    assert distopt.sweep(TASK)[0].folder == first[0].folder


@pytest.mark.parametrize("command", ["run", "run -m"])
def test_a_new_run_beside_a_stopped_one_names_the_edited_file(capsys, command):
    words = f"{command} {SHORT} model=logistic dataset.file=rows.csv checkpoint.every=3".split()
    for modulus in (7, 5):
        Path("rows.csv").write_text("a,label\n" + "".join(f"{i % modulus},{i % 2}\n" for i in range(60)))
        assert main(words) == 0
        for summary in Path("results").glob("*/summary.json"):
            assert checkpoints.exists(summary.parent)
            summary.unlink()
    assert "the unfinished one was computed with other data in dataset.file=rows.csv" in capsys.readouterr().err


def list_contents():
    return [json.loads(file.read_text())["contents"]["dataset.content"] for file in Path().rglob("run.json")]


def test_all_processes_of_a_sweep_train_on_the_drivers_samples():
    distopt.sweep(SHORT, "model=logistic dataset=data.py:drawn optimizer=agn,adag,downpour processes=2")
    assert (len(list_contents()), len(set(list_contents()))) == (3, 1)


def test_the_order_of_a_set_is_the_same_in_every_command():
    variables = {name: value for name, value in os.environ.items() if name != "PYTHONHASHSEED"}
    command = [sys.executable, "-m", "distopt", "run", *SHORT.split(), "model=logistic", "dataset=data.py:numbered"]
    for _ in range(2):
        subprocess.run(command, env=variables, check=True, capture_output=True)
    assert (len(list_contents()), len(set(list_contents()))) == (2, 1)


def test_a_search_whose_data_change_is_refused(monkeypatch):
    monkeypatch.setattr("distopt.training.plan.loading.identity", lambda *_: str(os.urandom(8)))  # none is kept
    with pytest.raises(DistoptError, match=r"other data from dataset.factory.* than earlier runs of this search"):
        distopt.tune(SHORT, "model=logistic dataset=data.py:drawn optimizer=agn trials=2 seeds=1 final_seeds=1")


class Large:
    def __init__(self, edited):
        self.edited = edited

    def __len__(self):
        return 1000

    def __getitem__(self, number):
        return {"x": np.full(64, number + (self.edited <= number < self.edited + 5), "f")}


@pytest.mark.parametrize("resident", ["auto", "true"])
def test_an_edit_of_a_few_samples_of_large_data_is_noticed(monkeypatch, resident):
    monkeypatch.setattr(scan, "LARGE", 1000)

    def hash_samples(edited):
        words = f"dataset={__name__}:Large dataset.edited={edited} dataset.kind=arrays dataset.resident={resident}"
        return loaded(validate(compose(words))).content

    assert hash_samples(2000) == hash_samples(3000) != hash_samples(10)
