"""A notebook's model predicts and resumes under another version of Python."""

import json
import linecache
import pickle
import pickletools
import sys
from pathlib import Path

import numpy as np
import pytest

import distopt
from distopt.errors import ResultsError
from distopt.plugins.portable import dump_portably

pytestmark = pytest.mark.slow

CELL = """
import dataclasses, functools
import flax.linen as nn
password = "not for the folder"
GAIN, WIDTH = 3.0, 5

@dataclasses.dataclass
class Options:
    shift: float = 0.5

options = Options(0.25)

def make_activation(power):
    return lambda x: nn.relu(x) ** power + options.shift

activate = make_activation(2)

class Net(nn.Module):
    num_classes: int
    width: int = WIDTH

    @nn.compact
    def __call__(self, x):
        assert isinstance(self, Net)
        return GAIN * nn.Dense(self.num_classes)(activate(nn.Dense(self.width)(x.reshape(len(x), -1))))

if True:
    def small(num_classes, width):
        return Net(num_classes, width)

narrow = functools.partial(small, width=3)
pair = (lambda x: x + 1, lambda x: x * 7)
"""
X = np.random.default_rng(0).uniform(size=(3, 64)).astype("f")


@pytest.fixture
def notebook(monkeypatch, tmp_path):
    """Return a function that runs a cell in an empty `__main__`, and gives its variables."""
    monkeypatch.chdir(tmp_path)

    def run_cell(text):
        monkeypatch.setitem(sys.modules, "__main__", type(sys)("__main__"))
        monkeypatch.setitem(linecache.cache, "<cell>", (len(text), None, text.splitlines(True), "<cell>"))
        exec(compile(text, "<cell>", "exec"), vars(sys.modules["__main__"]))
        return vars(sys.modules["__main__"])

    return run_cell


def train_under_another_python(model):
    run = distopt.run(
        "launcher=sim launcher.width=1 workers=2 steps=20 evaluate.points=1 checkpoint.every=2", model=model
    )
    expected = run.predict_proba(X)
    info = json.loads((run.folder / "run.json").read_text())
    info["versions"]["python"] = "3.13.5"
    (run.folder / "run.json").write_text(json.dumps(info))
    for file in (run.folder / "code").glob("*.pickle"):
        if "CodeType" in [argument for _, argument, _ in pickletools.genops(file.read_bytes())]:
            file.write_bytes(b"")
    return run.folder, expected


@pytest.mark.parametrize("name", ["Net", "narrow"])
def test_the_source_predicts_and_resumes_alike(notebook, name):
    folder, expected = train_under_another_python(notebook(CELL)[name])
    assert not any(b"not for the folder" in file.read_bytes() for file in (folder / "code").iterdir())
    notebook("")
    np.testing.assert_array_equal(distopt.load(folder).predict_proba(X), expected)
    (folder / "summary.json").unlink()
    distopt.run(resume=folder)
    np.testing.assert_array_equal(distopt.load(folder).predict_proba(X), expected)


def test_old_bytecode_takes_the_same_definition_and_no_other(notebook):
    folder, expected = train_under_another_python(
        notebook(CELL + "def tiny(num_classes): return Net(num_classes)")["tiny"]
    )
    index = json.loads(Path(folder, "code/index.json").read_text())
    index["__main__:tiny"]["files"].remove("tiny.source.pickle")
    Path(folder, "code/index.json").write_text(json.dumps(index))
    for other in ("", CELL + "def tiny(num_classes): return Net(num_classes, 5)"):
        notebook(other)
        with pytest.raises(ResultsError, match=r"bytecode of Python 3.13.5.* define it again .*tiny.txt"):
            distopt.load(folder).predict_proba(X)
    notebook(CELL + "def tiny(num_classes): return Net(num_classes)")
    np.testing.assert_array_equal(distopt.load(folder).predict_proba(X), expected)


def test_lambdas_of_one_line_stay_apart(notebook):
    assert [function(2) for function in pickle.loads(dump_portably(notebook(CELL)["pair"]))] == [3, 14]


def test_a_source_that_no_longer_gives_the_object_is_not_used(notebook):
    variables = notebook(CELL)
    variables["WIDTH"] = 6
    with pytest.raises(pickle.UnpicklingError, match="the attributes of Net"):
        pickle.loads(dump_portably(variables["Net"]))
    linecache.cache["<cell>"] = 0, None, CELL.replace("** power", "- power").splitlines(True), "<cell>"
    with pytest.raises(pickle.PicklingError, match="has changed"):
        dump_portably(variables["activate"])
