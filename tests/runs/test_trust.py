"""A foreign run folder runs no unpackaged code unless the user opts in; the user's own folders need nothing."""

import shutil
import sys

import pytest
import yaml

import distopt
from distopt.cli import main
from distopt.config import compose, validate
from distopt.errors import ConfigError
from distopt.runs import trust

MODULE = "def model(*, shape, classes, **_):\n    from distopt.models.logistic import logistic\n"
MODULE += "    return logistic(shape=shape, classes=classes)\n"
SMALL = ["launcher=sim", "workers=1", "steps=10", "evaluate.points=1", "model=logistic"]


@pytest.fixture
def here(tmp_path, monkeypatch):
    """A working folder with the module `marker`, which is not imported yet."""
    (tmp_path / "marker.py").write_text(MODULE)
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "mine"))
    yield tmp_path
    sys.modules.pop("marker", None)


def received(folder, group, **settings):
    """Return a copy of a run with other settings."""
    copy = shutil.copytree(folder, folder.parent.parent / "foreign" / folder.name)
    config = yaml.safe_load((copy / "config.yaml").read_text())
    config[group] |= settings
    (copy / "config.yaml").write_text(yaml.safe_dump(config))
    return copy


@pytest.mark.slow
@pytest.mark.parametrize(
    ("group", "settings"),
    [
        ("model", {"name": "marker:model"}),
        ("optimizer", {"name": "marker:model"}),
        ("dataset", {"name": "object", "factory": "marker:model"}),
        ("dataset", {"name": "object", "validation_factory": "marker:model"}),
        ("model", {"name": "${model.l2}", "l2": "marker:model"}),
    ],
)
def test_replay_and_resume_ask_first(here, capsys, group, settings):
    folder = received(distopt.run(SMALL).folder, group, **settings)
    assert main(["replay", str(folder)]) == 1
    assert "--trust-code" in capsys.readouterr().err
    with pytest.raises(ConfigError, match="trust_code=true"):
        distopt.run([f"resume={folder}"])
    assert "marker" not in sys.modules


def test_a_folder_can_neither_opt_in_nor_choose_a_cluster():
    config = validate(compose(["launcher.address=127.0.0.1:1", "trust_code=true", "teacher=other"]))
    assert trust.privileged(config) == ["launcher.address=127.0.0.1:1", "teacher=other"]


@pytest.mark.slow
def test_the_opt_in_runs_the_code(here):
    folder = received(distopt.run(SMALL).folder, "model", name="marker:model")
    with pytest.raises(ConfigError, match="trust_code=true"):
        distopt.run([*SMALL, f"teacher={folder}"])
    assert "marker" not in sys.modules
    assert distopt.run([*SMALL, f"teacher={folder}", "trust_code=true"]).status == "done"
    assert main(["replay", str(folder), "--trust-code"]) == 0


@pytest.mark.slow
def test_readers_import_nothing(here):
    for seed in range(3):
        run = distopt.run(f"launcher=sim model=booth dataset=none workers=1 steps=50 evaluate.every=1 seed={seed}")
        folder = received(run.folder, "model", name="marker:model")
    assert [main(words) for words in (["plot", str(folder)], ["compare", "foreign"], ["report", "foreign"])] == [0] * 3
    assert "marker" not in sys.modules


@pytest.mark.slow
def test_own_runs_are_known_when_copied_or_unsigned_but_not_to_others(here, monkeypatch):
    run = distopt.run([*SMALL, "model.name=marker:model"])
    copy = shutil.copytree(run.folder, here / "copy")
    assert main(["replay", str(copy)]) == 0
    assert main(["replay", str(received(run.folder, "model", l2=0.5))]) == 1
    (run.folder / trust.SIGNATURE).unlink()  # as earlier releases left it
    assert main(["replay", str(run.folder)]) == 0
    assert (here / "mine" / "distopt" / "signing.key").stat().st_mode & 0o777 == 0o600
    monkeypatch.setenv("XDG_STATE_HOME", str(here / "theirs"))
    assert main(["replay", str(copy)]) == 1
