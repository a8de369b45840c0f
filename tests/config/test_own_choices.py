"""A file in `--config-dir` with the name of a packaged choice: the name means the user's, and nothing else changes."""

import sys

import pytest

from distopt.cli import main
from distopt.config import GROUPS, choices, compose

pytestmark = pytest.mark.slow


def write_choice(folder, name, text="mine: 1\n"):
    (folder / name).parent.mkdir(parents=True, exist_ok=True)
    (folder / name).write_text(text)


@pytest.mark.parametrize("group", [group for group in GROUPS if group != "experiment"])
def test_the_name_means_the_users_file_with_one_warning(tmp_path, capsys, group):
    name = choices(group)[-1]
    assert "mine" not in compose([f"{group}={name}"], str(tmp_path))[group]
    write_choice(tmp_path, f"{group}/{name}.yml", f"name: {name}\nmine: 1\n")
    assert compose([f"{group}={name}"], str(tmp_path))[group].mine == 1
    assert capsys.readouterr().err.count(f"{name}.yml hides the packaged {group}={name}") == 1


@pytest.mark.parametrize(
    ("file", "override"),
    [
        ("cluster/homogeneous.yaml", "cluster=wan"),
        ("optimizer/_shared/federated.yaml", "optimizer=fedavg"),
        ("local/sgd.yaml", "optimizer=fedavg"),
        ("compression/topk.yaml", "compression=both"),
        ("experiment/finetune/synchronous.yaml", "experiment=finetune/diloco"),
        ("config.yaml", "seed=0"),
    ],
)
def test_packaged_files_inherit_only_from_packaged_ones(tmp_path, capsys, file, override):
    expected = compose([override], str(tmp_path))
    (tmp_path / "own").mkdir()
    write_choice(tmp_path / "own", file)
    assert compose([override], str(tmp_path / "own")) == expected
    assert capsys.readouterr().err == ""


def test_the_users_files_inherit_from_each_other_also_for_hydras_own_options(tmp_path, capsys, monkeypatch):
    monkeypatch.setattr(sys, "argv", [])
    write_choice(tmp_path, "schedule/inverse_time.yaml", "defaults: [inverse_sqrt, _self_]\nwarmup: 777\n")
    write_choice(tmp_path, "schedule/child.yaml", "defaults: [inverse_time]\n")
    assert compose(["schedule=child"], str(tmp_path)).schedule.warmup == 777
    assert main(["run", "--config-dir", str(tmp_path), "schedule=child", "--cfg", "job"]) == 0
    assert "warmup: 777" in capsys.readouterr().out
