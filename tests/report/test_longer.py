"""An undertrained run prints a command that, pasted into a shell, trains it out."""

import re
import shlex

import pytest
from sklearn import datasets

import distopt
from distopt.cli import main
from distopt.report.longer import longer_command

pytestmark = pytest.mark.slow

BOOTH = "launcher=sim model=booth dataset=none workers=2 local=sgd local.learning_rate=0.01 optimizer.window=1"


@pytest.fixture(autouse=True)
def _in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.mark.parametrize(("table", "accuracy"), [(None, 0.95), ("iris", 0.85)])
def test_the_printed_command_trains_a_short_run_out(table, accuracy, capsys):
    words = ["run", "launcher=sim", "name=first"]
    if table:
        getattr(datasets, f"load_{table}")(as_frame=True).frame.to_csv("my (1).csv", index=False)
        words.append("dataset.file=my (1).csv")
    else:
        words.append("epochs=20")
    assert main(words) == 0
    printed = capsys.readouterr().out
    assert printed.splitlines()[-1].startswith("results: ")
    (command,) = re.findall(r"^ +distopt run (.*)", printed, re.MULTILINE)
    run = distopt.run(shlex.split(command))
    assert run.summary["validation_accuracy_final"] >= accuracy
    assert distopt.compare(run)["health"].item() in ("converged", "still improving", "no verdict")


@pytest.mark.parametrize(
    ("budget", "larger"),
    [
        ("steps=4", "steps=40"),
        ("epochs=null stop.updates=8 stop.seconds=0.5", "epochs=null stop.updates=80 stop.seconds=5"),
        ("schedule=warmup steps=4 schedule.length=4", "schedule=warmup steps=40 schedule.length=40"),
        ("steps=4 name=a", "steps=40 name=a-longer-2"),
        ("steps=400", None),
        ("steps=400 stop.loss=200", None),
    ],
)
def test_every_limit_grows_and_the_name_is_free(budget, larger, tmp_path):
    (tmp_path / "results" / "a-longer").mkdir(parents=True)
    words = f"{BOOTH} {budget}".split()
    run = distopt.run(words)
    assert longer_command(run, words) == (larger and f"distopt run {BOOTH} {larger}")
    assert longer_command(run, [f"resume={run.folder}"]) is None
