"""The files that the user's code reads are inputs of a run; its logs and caches are not."""

from pathlib import Path

import pytest

import distopt
from distopt.errors import ResultsError
from distopt.runs.identity import select_reads
from distopt.system.files import reads
from tests.own.sources import center

pytestmark = pytest.mark.slow

METHOD = """\
from pathlib import Path
import jax
from distopt.optimizers.parts import DELTA, additive, mean
from distopt.rules import BARRIER, DistributedOptimizer

IMPORTED = float(Path(__file__).with_name("imported.txt").read_text())

def scaled(*, file="built.txt"):
    factor = IMPORTED * float(Path(file).read_text())
    with open("calls.log", "a") as log:
        log.write("built")
    if not Path("cache.txt").exists():
        Path("cache.txt").write_text("expensive")
    for name in ("calls.log", "cache.txt", ".env"):
        Path(name).read_text()
    return DistributedOptimizer(DELTA, additive(fold=lambda m: jax.tree.map(lambda d: factor * d, mean(m))), BARRIER)
"""
TASK = "launcher=sim model=quadratic model.start=[1] model.curvatures=[1] dataset=none workers=2 steps=1 local=sgd"
TASK += " local.learning_rate=0.1 evaluate.points=1 optimizer=scaled.py optimizer.window=1"


@pytest.fixture(autouse=True)
def files(project):
    Path("scaled.py").write_text(METHOD)
    for name in ("imported.txt", "built.txt", "other.txt", ".env"):
        Path(name).write_text("1")


def sweep(*settings):
    (run,) = distopt.sweep(TASK, *settings, progress=False)
    return run


@pytest.mark.parametrize("file", ["imported.txt", "built.txt"])
def test_a_changed_file_makes_another_run_with_its_new_value(file):
    first = sweep("checkpoint.every=1")
    Path(file).write_text("3")
    assert [center(run)[0] for run in (first, sweep())] == pytest.approx([0.9, 0.7])
    assert [f"read_files={file}@" in label for label in distopt.compare(["results"])["configuration"]] == [True, True]
    with pytest.raises(ResultsError, match=f"other contents of {file}"):
        distopt.run(resume=str(first.folder), steps=2)
    Path(file).write_text("1")
    assert sweep().folder == first.folder


def test_logs_caches_and_the_files_of_other_settings_do_not_count(monkeypatch):
    sweep("optimizer.file=other.txt output=elsewhere")
    first = sweep()
    assert [*select_reads(first.info["contents"])] == ["optimizer.name:built.txt", "optimizer.name:imported.txt"]
    monkeypatch.setattr(reads, "_written", set())  # as in a later process, which only reads the cache
    assert sweep().folder == first.folder
    second = sweep("seed=1")
    assert "optimizer.name:cache.txt" in second.info["contents"]
    assert distopt.compare(["results"])["seeds"].tolist() == [2]
    Path("cache.txt").unlink()
    assert sweep("seed=1").folder == second.folder
