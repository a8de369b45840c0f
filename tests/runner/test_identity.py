"""A run is its settings and the contents of its inputs: wherever the project lies, and whatever happened before."""

import io
import json
import random
import shutil
import sys
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import NamedTuple

import numpy as np
import optuna
import pytest
from rich.console import Console

import distopt
from distopt import plugins
from distopt.analysis.comparison.experiment import describe_experiment
from distopt.analysis.comparison.grouping import group
from distopt.analysis.comparison.sources import gather
from distopt.analysis.setups import Setup
from distopt.analysis.tuning.record import workload_of
from distopt.cli import main
from distopt.config import combine, compose, contents, located, validate
from distopt.errors import ResultsError
from distopt.runner.kept import ActiveRun
from distopt.runner.sweep import Sweep
from distopt.runs.moved import relocate
from distopt.runs.results import load, load_all
from distopt.schema.overrides import Overrides
from distopt.search.study.agenda import Agenda, Entry
from distopt.search.study.carry_out import carry_out
from distopt.search.tune import build_workloads
from distopt.search.tuning.contenders import build_contenders
from distopt.search.tuning.trials import Trials
from distopt.system.files.untrusted import read_mapping
from tests.compat.snapshots import date_back

pytestmark = pytest.mark.slow

TASK = """\
from pathlib import Path
import flax.linen as nn
import numpy as np

HERE = Path(__file__).parent

class Net(nn.Module):
    @nn.compact
    def __call__(self, x):
        return self.param("w", lambda key: np.load(HERE / "start.npy")) + 0 * x[:, 0]

def data():
    return [{"x": np.float32([i]), "y": y} for i, y in enumerate(np.load(HERE / "targets.npy"))]

def loss(model, batch):
    return SCALE * ((model(batch["x"]) - batch["y"]) ** 2).mean() / 2
"""
MINE = """\
import jax
from distopt.optimizers.parts import DELTA, mean, stateless
from distopt.rules import BARRIER, DistributedOptimizer, ServerRule, Update

def mine():
    def update(commits, state, center):
        return Update(jax.tree.map(lambda c, d: c + GAIN * d, center, mean(commits.message)), state)

    return DistributedOptimizer(DELTA, ServerRule(stateless, update), BARRIER)
"""
STEPS, RATE = 6, 0.1
SMALL = f"launcher=sim launcher.width=1 workers=1 steps={STEPS} batch_size=2 local=sgd local.learning_rate={RATE} "
SMALL += "optimizer.window=1 evaluate.every=3"
OWN = f"{SMALL} model=./task.py:Net model.loss=./task.py:loss dataset=./task.py:data"
TABLE = f"{SMALL} optimizer=./mine.py model=logistic dataset.file=data/rows.csv checkpoint.every=2"


class Version(NamedTuple):
    """What the files of a project hold."""

    gain: float = 1.0  # in the optimizer's code
    scale: float = 1.0  # in the code of the loss
    target: float = 3.0  # in the data
    start: float = 0.0  # in the weights

    def write(self):
        Path("mine.py").write_text(MINE.replace("GAIN", str(self.gain)))
        Path("task.py").write_text(TASK.replace("SCALE", str(self.scale)))
        np.save("targets.npy", np.full(20, self.target, np.float32))
        np.save("start.npy", np.float32([self.start]))

    @property
    def problem(self):
        return self[1:]

    @property
    def result(self):
        """Gradient descent on a parabola."""
        return self.target + (self.start - self.target) * (1 - self.gain * RATE * self.scale) ** STEPS


EDITED = Version(0.5, 2.0, 5.0, 1.0)


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    (tmp_path / "project 0" / "data").mkdir(parents=True)
    monkeypatch.chdir(tmp_path / "project 0")
    monkeypatch.setattr(sys, "meta_path", [*sys.meta_path])
    Version().write()
    Path("data/rows.csv").write_text("a,label\n" + "".join(f"{i % 7},{'xy'[i % 7 > 3]}\n" for i in range(40)))
    yield
    for name in ("distopt_file_task", "distopt_file_mine"):
        sys.modules.pop(name, None)


@pytest.fixture
def move(monkeypatch):
    def move_project():
        name, number = Path.cwd().name.split()
        monkeypatch.chdir(Path.cwd().rename(Path.cwd().with_name(f"{name} {int(number) + 1}")))

    return move_project


def test_a_data_set_from_python_is_named_after_its_function(capsys):
    assert main(["run", *OWN.split(), "output=runs"]) == 0
    assert " on task:data with task:Net · " in capsys.readouterr().err
    assert len([*Path("runs").glob("*-task_Net-task_data-n1-*")]) == 1
    workload = workload_of([validate(compose(OWN))])
    assert describe_experiment([Setup(workload)])[0] == "task.py:data"


@contextmanager
def watch_training(interrupt=False):
    """Yield the commits that are trained within a block; perhaps interrupt the first run at its first checkpoint."""
    commits, write = [], ActiveRun.write

    def write_and_count(self, news):
        write(self, news)
        commits.extend(news.commits)
        if interrupt and news.checkpoint:
            raise KeyboardInterrupt

    with pytest.MonkeyPatch.context() as patch, suppress(KeyboardInterrupt):
        patch.setattr(ActiveRun, "write", write_and_count)
        yield commits


def sweep(overrides):
    printed = io.StringIO()
    runs = combine(overrides.split(), multirun=True)
    ends = Sweep(Console(file=printed, width=500)).run([(str(i), run.config) for i, run in enumerate(runs)])
    return ends, printed.getvalue()


def tune(optimizer, trials=1):
    """Tune as the command does, without drawing its report."""
    overrides = Overrides.parse(f"{OWN} optimizer={optimizer} metric=loss trials={trials} seeds=1 final_seeds=1")
    with plugins.frozen():
        (workload,) = build_workloads(overrides)
        entries = {"tuning": Entry("", workload.settings, 1)}
        agenda = Agenda(workload.folder, entries, lambda name, _: workload._replace(name=name))
        return carry_out(agenda, Console(quiet=True))[0].record


def read_weight(folder):
    return float(np.load(folder / "model.npz")["w"][0])


def interrupt(overrides):
    with watch_training(interrupt=True):
        distopt.run(overrides)
    (folder,) = Path("results").glob("[!.]*")
    return folder


@pytest.mark.parametrize("seed", [3, 4])
def test_no_history_changes_a_result_or_makes_a_command_repeat_its_work(move, seed):
    generator, history = random.Random(seed), [Version()]
    trained, tuned = {}, set()  # updates that a run of each version has; the versions with a tuning
    versions = {}  # by the name of a run's folder
    for _ in range(16):
        change = generator.choice([*Version._fields, "undo", "undo", "undo", "move", "nothing"])
        if change in Version._fields:
            values = {getattr(Version(), change), getattr(EDITED, change)} - {getattr(history[-1], change)}
            history.append(history[-1]._replace(**{change: values.pop()}))
        elif change == "undo" and history[1:]:
            history.pop()
        elif change == "move":
            move()
        (version := history[-1]).write()
        command = generator.choice(["sweep", "sweep", "interrupt", "tune"])
        if command == "tune":
            with watch_training() as commits:
                (folder,) = tune("./mine.py").finals("mine")
            assert len(commits) == (0 if version in tuned else 2 * STEPS), (change, command)
            tuned.add(version)
        else:
            with watch_training(interrupt=command == "interrupt") as commits:
                ((end,), _) = sweep(f"{OWN} optimizer=./mine.py checkpoint.every=2")
            left, folder = STEPS - trained.get(version, 0), end.folder
            assert len(commits) == (min(left, 2) if command == "interrupt" else left), (change, command)
            is_cut = end.status == "interrupted"
            trained[version] = trained.get(version, 0) + len(commits)
            assert is_cut == (command == "interrupt" and bool(commits))
        assert versions.setdefault(folder.name, version) == version
        if load(folder).finished:
            assert read_weight(folder) == pytest.approx(version.result, rel=1e-5), (change, command)
    assert len(trained) > 3
    assert len(tuned) > 1
    tables = [{versions[run.folder.name] for run in table.runs} for table in group(load_all(["results"])[0])]
    assert sorted(len({version.problem for version in table}) for table in tables) == [1] * len(tables)
    assert len(tables) == len({version.problem for version in trained})
    assert set().union(*tables) == set(trained)
    assert len(gather(["tuning"]).tunings) == len({version.problem for version in tuned})


def test_a_sweep_names_what_has_changed_and_tunings_on_two_problems_are_not_ranked_together(move):
    sweep(f"{OWN} optimizer=./mine.py")
    tune("./mine.py")
    for field, named in [
        ("gain", "other code in optimizer=mine.py:mine"),
        ("target", "other data from dataset.factory=task.py:data"),
        ("start", "other weights loaded by model=task.py:Net"),
    ]:
        Version(**{field: getattr(EDITED, field)}).write()
        ((end,), printed) = sweep(f"{OWN} optimizer=./mine.py")
        assert f"was computed with {named}, and is repeated" in printed
        shutil.rmtree(end.folder)
    tune("averaging")
    assert [result.optimizers for result in gather(["tuning"]).tunings] == [["mine"], ["averaging"]]
    Version().write()
    move()
    tune("averaging", trials=3)
    together, _ = gather(["tuning"]).tunings
    assert together.optimizers == ["mine", "averaging"]
    assert "mine: unequal numbers of trials: it had 1, and averaging had 3" in "".join(together.audit)
    stored = read_mapping(Path("tuning/tuning.json"))
    for record in stored["tunings"]:  # as release 0.4 wrote them
        del record["contents"], record["trials"], record["labels"]
    Path("tuning/tuning.json").write_text(json.dumps(stored))
    assert [result.optimizers for result in gather(["tuning"]).tunings] == [["mine", "averaging"], ["averaging"]]


def test_equal_files_in_two_folders_may_load_other_data(monkeypatch):
    Path("other").mkdir()
    with monkeypatch.context() as patch:
        patch.chdir("other")
        Version(target=5.0).write()
    ends, _ = sweep(f"{OWN},./other/task.py:data optimizer=./mine.py")
    assert [read_weight(end.folder) for end in ends] == pytest.approx([Version().result, Version(target=5.0).result])


def test_a_moved_run_resumes_and_replays_and_is_one_row_with_a_later_seed(move):
    whole = distopt.run(TABLE, "output=whole")
    expected = (whole.folder / "model.npz").read_bytes()
    folder = interrupt(TABLE)
    move()
    resumed = distopt.run(resume=folder)
    assert resumed.info["resumed"][0]["update"] == 2
    assert (folder / "model.npz").read_bytes() == expected
    move()
    assert main(["replay", str(folder)]) == 0
    distopt.run(TABLE, "seed=1")
    ((configuration,),) = (table.configurations for table in group(load_all(["results"])[0]))
    assert (configuration.label, configuration.seeds) == ("mine", (0, 1))


def test_a_file_that_is_missing_or_changed_is_named_and_may_be_given_again(capsys):
    folder, rows = interrupt(f"{TABLE} name=long"), Path("data/rows.csv")
    rows.rename("renamed.csv")
    with pytest.raises(ResultsError, match=r"dataset.file=.*/data/rows.csv is missing; add dataset.file="):
        distopt.run(resume=folder)
    rows.write_text(Path("renamed.csv").read_text() + "1,y\n")
    for overrides in (f"resume={folder}", f"resume={folder} dataset.file=data/rows.csv", f"{TABLE} name=long"):
        with pytest.raises(ResultsError, match=r"began with other data in dataset.file=.*rows.csv"):
            distopt.run(overrides)
    assert distopt.run(f"resume={folder} dataset.file=renamed.csv").finished
    assert main(["replay", str(folder)]) == 1
    assert "other data in dataset.file=" in capsys.readouterr().err


def test_a_named_run_is_not_continued_by_edited_code_or_other_weights(move):
    overrides = f"{OWN} optimizer=./mine.py checkpoint.every=2 name=long"
    folder = interrupt(overrides)
    move()
    Version(gain=0.5).write()
    with pytest.raises(ResultsError, match=r"other code in optimizer=mine\.py:mine"):
        distopt.run(overrides)
    Version(start=1.0).write()
    with pytest.raises(ResultsError, match=r"other weights loaded by model=task\.py:Net"):
        distopt.run(resume=folder)
    Version().write()
    assert distopt.run(overrides).info["resumed"][0]["update"] == 2
    assert read_weight(folder) == pytest.approx(Version().result)
    Version(gain=0.5).write()
    assert main(["replay", str(folder)]) == 0, "with the copy of its code"


def test_of_several_files_with_the_name_only_one_with_the_content_is_taken(move):
    config = located(validate(compose(TABLE.split())))
    recorded = contents(config)
    move()
    Path("data/rows.csv").rename("rows.csv")
    Path("data/rows.csv").write_text("a,label\n1,x\n")
    assert relocate(config, Path("results/run"), recorded)["dataset"]["file"] == str(Path("rows.csv").absolute())


def test_a_journal_has_a_study_for_each_version(move):
    def open_studies(storage):
        (contender,) = build_contenders(Overrides.parse(TABLE))
        Trials(contender, storage, "tpe", "goal")
        return len(storage.get_all_studies())

    current = optuna.storages.InMemoryStorage()
    assert open_studies(current) == 1
    move()
    assert open_studies(current) == 1
    Version(gain=0.5).write()
    assert open_studies(current) == 2


def test_a_moved_teacher_teaches_with_the_code_that_it_had(move):
    source = "import flax.linen as nn\ndef net(classes):\n    return nn.Sequential([nn.Dense(classes), nn.tanh])\n"
    Path("teacher.py").write_text(source)
    distopt.run(TABLE, "model=./teacher.py:net name=teacher")
    before = distopt.run(TABLE, "teacher=results/teacher").params
    Path("teacher.py").write_text(source.replace("tanh", "relu"))
    move()
    np.testing.assert_equal(distopt.run(TABLE, "teacher=results/teacher").params, before)


def test_a_run_of_an_earlier_release_resumes_after_a_move_whatever_its_fingerprint(move, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr("distopt.config.fingerprint", lambda config: "0123456789abcdef")
        folder = interrupt(f"{TABLE} name=long")
    date_back(folder, "0.4")
    move()
    resumed = distopt.run(TABLE, "name=long", trust_code=True)
    assert (resumed.folder.name, resumed.info["resumed"][0]["update"]) == (folder.name, 2)
