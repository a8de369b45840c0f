"""`resume=DIR` with a larger budget gives the longer run, and leaves the shorter one as it is."""

import shlex
from pathlib import Path

import pytest

import distopt
from distopt.cli import main
from distopt.errors import ConfigError, ResultsError
from distopt.runner.kept import ActiveRun
from distopt.runs import checkpoints

pytestmark = [pytest.mark.slow, pytest.mark.vectorized]

BOOTH = "launcher=sim model=booth model.noise=1 dataset=none epochs=null local=sgd local.learning_rate=0.001 workers=2"
BOOTH += " optimizer=averaging optimizer.window=3 evaluate.every=4 checkpoint.every=2"
WSD = f"{BOOTH} schedule=wsd schedule.warmup=2"
DIGITS = "launcher=sim model=logistic workers=4 optimizer=diloco optimizer.window=4 batch_size=8 evaluate.every=4"
DIGITS += " checkpoint.every=1"


@pytest.fixture(autouse=True)
def _in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def read_files(folder):
    return {path: path.read_bytes() for path in folder.rglob("*") if path.is_file()}


def assert_same_training(one, other):
    assert (one.folder / "model.npz").read_bytes() == (other.folder / "model.npz").read_bytes()
    assert repr(one.commits.to_dict("records")) == repr(other.commits.to_dict("records"))
    assert repr(one.evals.to_dict("records")) == repr(other.evals.to_dict("records"))
    assert one.info["fingerprint"] == other.info["fingerprint"]


@pytest.mark.parametrize(
    ("problem", "shorter", "longer", "update"),
    [
        (BOOTH, "steps=20", "steps=50", 4),  # the last window is cut short
        (BOOTH, "steps=18", "steps=50", 4),  # the last checkpoint is at the very end
        (BOOTH, "steps=21", "steps=50", 6),
        (BOOTH, "stop.updates=7", "stop.updates=15", 6),
        (f"{BOOTH} schedule=warmup schedule.warmup=5", "steps=21", "steps=50", 6),
        (f"{BOOTH} schedule=cosine schedule.length=20", "steps=21", "steps=50", 6),
        (f"{BOOTH} optimizer=downpour cluster=heterogeneous", "steps=30", "steps=50", None),
        (f"{DIGITS} dataset.partition=dirichlet dataset.alpha=0.3", "epochs=1", "epochs=2", None),
        (f"{DIGITS} launcher.width=1", "epochs=1", "epochs=2", None),
        (f"{DIGITS} optimizer=dpsgd", "epochs=1", "epochs=2", None),
        (f"{DIGITS} fragments.count=2 fragments.overlap=1 compression=int8", "epochs=1", "epochs=2", None),
        (f"{DIGITS} clients.share=0.5 clients.epochs=0.25", "epochs=1", "epochs=2", None),
        (f"{WSD} schedule.decay=21", "steps=42", "steps=70", 6),  # four later checkpoints are in the decay
        (f"{WSD} schedule.decay=0.5 optimizer=synchronous", "steps=48", "steps=70", 8),
        (f"{WSD} schedule.decay=30 optimizer=downpour cluster=heterogeneous", "steps=60", "steps=90", None),
        (
            f"{DIGITS} schedule=wsd schedule.warmup=0 schedule.decay=0.5 schedule.clock=samples",
            "epochs=1",
            "epochs=2",
            None,
        ),
    ],
)
def test_a_continued_run_is_the_longer_run(problem, shorter, longer, update):
    first = distopt.run(problem, shorter, "name=first")
    before = read_files(first.folder)
    continued = distopt.run(f"resume=results/first {longer}")
    assert read_files(first.folder) == before
    (entry,) = continued.info["resumed"]
    assert 0 < entry["update"] == (update or entry["update"])
    assert continued.config["resume"] is None
    assert_same_training(continued, distopt.run(problem, longer, "output=whole"))


@pytest.mark.threads
def test_real_workers_continue_too():
    problem = BOOTH.replace("launcher=sim", "launcher=ray").replace("checkpoint.every=2", "checkpoint.every=1")
    first = distopt.run(problem, "steps=900")
    continued, whole = distopt.run(resume=first.folder, steps=1000), distopt.run(problem, "steps=1000 output=whole")
    assert continued.info["resumed"][0]["update"] > 0
    assert continued.commits["steps"].sum() == 2000
    assert (continued.folder / "model.npz").read_bytes() == (whole.folder / "model.npz").read_bytes()


@pytest.mark.parametrize(
    ("shorter", "longer"),
    [("steps=6", "steps=50"), ("workers=4 evaluate.every=100 checkpoint.every=100 steps=900", "steps=1500")],
)
def test_without_a_shared_checkpoint_training_starts_over_with_a_warning(shorter, longer):
    """The only checkpoint is at the very end, or only the longer run is long enough for chains."""
    continued = distopt.run(f"resume={distopt.run(BOOTH, shorter).folder} {longer}")
    assert "training starts over" in continued.info["warnings"][0]
    assert_same_training(continued, distopt.run(BOOTH, shorter, longer, "output=whole"))


@pytest.mark.parametrize("name", ["", "name=second"])
def test_an_interrupted_continuation_resumes_when_its_command_is_repeated(monkeypatch, name):
    distopt.run(BOOTH, "steps=21 name=first")
    command, write = f"resume=results/first steps=50 {name}", ActiveRun.write

    def interrupt(self, news):
        write(self, news)
        if news.checkpoint and news.checkpoint.update == 10:
            raise KeyboardInterrupt

    with monkeypatch.context() as patch:
        patch.setattr(ActiveRun, "write", interrupt)
        with pytest.raises(KeyboardInterrupt):
            distopt.run(command)
    continued = distopt.run(command)
    assert [entry["update"] for entry in continued.info["resumed"]] == [6, 10]
    assert len([*Path("results").glob("*/run.json")]) == 2
    assert_same_training(continued, distopt.run(BOOTH, "steps=50 output=whole"))


@pytest.mark.parametrize(
    ("first", "budget", "error", "told"),
    [
        ("steps=21", "steps=9", ConfigError, "has 21; give more"),
        ("steps=21", "steps=21", ResultsError, "add a larger budget"),
        ("steps=21", "stop.updates=99", ResultsError, "already used up steps=21"),
        ("steps=21 stop.updates=5", "steps=50", ResultsError, "already reached stop.updates=5"),
        ("steps=21 checkpoint.every=null", "steps=50", ResultsError, "kept no checkpoint"),
        ("steps=21 stop.loss=1e9", "steps=50", ResultsError, "a larger budget does not change that"),
        ("steps=21 schedule=cosine", "steps=50", ResultsError, "other learning rates.*schedule.length"),
        ("steps=21 schedule=wsd", "steps=50", ResultsError, "schedule.warmup in steps"),
        ("steps=21 schedule=warmup", "steps=50", ResultsError, "other learning rates"),
    ],
)
def test_what_would_not_give_the_longer_run_is_refused_and_leaves_nothing(first, budget, error, told):
    run = distopt.run(BOOTH, first)
    before = read_files(Path("results"))
    with pytest.raises(error, match=told):
        distopt.run(f"resume={run.folder} {budget}")
    assert read_files(Path("results")) == before


def test_only_a_run_that_needs_it_keeps_a_third_checkpoint():
    def list_updates(overrides):
        folder = distopt.run(BOOTH, overrides).folder / checkpoints.FOLDER
        return sorted(int(path.stem) for path in folder.glob("*.json"))

    assert list_updates("steps=21 checkpoint.every=1") == [6, 7]
    assert list_updates("steps=20 checkpoint.every=1") == [5, 6, 7]


def test_the_command_of_an_undertrained_run_continues_it(capsys):
    assert (
        main(["run", *BOOTH.split(), "steps=21", "local.learning_rate=0.0001", "evaluate.every=1", "name=my run"]) == 0
    )
    (command,) = (line for line in capsys.readouterr().out.splitlines() if line.startswith("  distopt run"))
    assert shlex.split(command)[2] == 'resume="results/my run"'
    continued = distopt.run(shlex.split(command)[2:])
    assert (continued.folder.name, continued.info["resumed"][0]["update"]) == ("my run-longer", 6)
