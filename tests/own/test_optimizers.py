"""`optimizer=./mine.py`: settings from the signature, one copy of the code, and messages with the user's line."""

import shutil
import sys
from pathlib import Path

import numpy as np
import pytest

import distopt
from distopt import plugins
from distopt.cli import main
from distopt.config import combine, compose, validate
from distopt.config.composition import base
from distopt.config.spaces import declared
from distopt.errors import ConfigError, ResultsError
from distopt.runner.kept import ActiveRun
from distopt.runner.preparation import check
from distopt.runs import code, trust
from distopt.schema.overrides import Overrides
from distopt.search.tuning.contenders import build_contenders
from distopt.training.building import build
from scripts.tools.processes import Launched
from scripts.tools.processes import distopt as command
from tests.own.sources import BOOTH, MINE, SGD, center, edit

BOTH = "optimizer=mine.py local=inner.py"


def warnings_of(words):
    return check([build(validate(compose(f"{BOOTH} {words}")))])[0]


def decorate(arguments):
    edit("mine.py", "def scaled", f"import distopt\n@distopt.tunable({arguments})\ndef scaled")


@pytest.mark.slow
@pytest.mark.parametrize("name", ["./mine.py", "mine.py:scaled", "mine:scaled", "../my project/mine.py", "~/mine.py"])
def test_every_spelling_has_the_defaults_of_the_signature(project, monkeypatch, name):
    monkeypatch.setenv("HOME", str(project))
    settings = validate(compose([f"optimizer={name}", "optimizer.clip=2"]))["optimizer"]
    assert settings == {"name": f"{project}/mine.py:scaled", "window": 10, "factor": 0.5, "clip": 2}


@pytest.mark.slow
def test_it_computes_what_the_packaged_method_does_and_an_edit_counts():
    agn = distopt.run(BOOTH, SGD, "optimizer=agn")
    half = distopt.run(BOOTH, SGD, "optimizer=mine.py")
    edit("constants.py", "1", "2")
    same = distopt.run(BOOTH, SGD, "optimizer=mine.py")
    np.testing.assert_allclose(center(same), center(agn), rtol=1e-6)
    assert not np.allclose(center(half), center(agn))
    assert half.info["code"] != same.info["code"]


@pytest.mark.slow
def test_a_factory_gets_the_window_that_it_asks_for():
    edit("mine.py", "dtype=float):", "window=4):\n    assert window in (4, 7), window")
    assert compose("optimizer=mine.py").optimizer.window == 4
    assert warnings_of("optimizer=mine.py optimizer.window=7") == []
    with pytest.raises(ConfigError, match=r"AssertionError: 5 \(line 10 of mine.py\)"):
        warnings_of("optimizer=mine.py optimizer.window=5")


@pytest.mark.slow
def test_files_are_swept_with_aliases_and_a_decentralized_one_gets_a_ring():
    Path("gossip.py").write_text("from distopt.optimizers.dpsgd import dpsgd\ndef mine(): return dpsgd(order='atc')\n")
    runs = [validate(each.config) for each in combine("optimizer=mine.py,DiLoCo,./gossip.py optimizer.window=3")]
    assert [plugins.short(each["optimizer"]["name"]) for each in runs] == ["mine:scaled", "diloco", "gossip:mine"]
    assert [each["topology"]["name"] for each in runs] == ["none", "none", "ring"]


@pytest.mark.slow
def test_search_spaces_are_guessed_within_what_the_factory_takes_unless_they_are_declared():
    edit("mine.py", "dtype=float):", "momentum=0.5, gain=2.0):\n    assert gain >= 1")
    (guessed,) = build_contenders(Overrides.parse([*BOOTH.split(), "optimizer=mine.py"]))
    ends = {key: guessed.space[f"optimizer.{key}"].ends for key in ("factor", "momentum", "gain")}
    assert ends == {"factor": ("0.05", "1"), "momentum": ("0", "0.95"), "gain": ("2", "20")}
    decorate("factor=(1, 2, 'log'), clip=[None, 3], window=None, includes={'agn': 'optimizer.factor=1'}")
    (own,) = build_contenders(Overrides.parse([*BOOTH.split(), "optimizer=mine.py"]))
    assert {*own.space} == {"optimizer.factor", "optimizer.clip", "local.learning_rate", "local.b1"}
    assert own.space["optimizer.factor"][:4] == (1, 2, True, False)
    assert [each.other for each in own.includes] == ["agn"]


@pytest.mark.parametrize(
    ("spaces", "told"),
    [
        ("factr=(0, 1)", "names factr, which is none of"),
        ("factor=3", "no search space"),
        ("window=(0.5, 2)", "fractions"),
    ],
)
def test_a_wrong_search_space_is_refused(spaces, told):
    decorate(spaces)
    with pytest.raises(ConfigError, match=told):
        declared(Overrides.parse(["optimizer=mine.py"]))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("old", "new", "told"),
    [
        ("Update(moved, state)", "moved, state", r"must return Update.* not tuple \(line 10 of mine.py"),
        ("Update(moved, state)", "Update(moved, moved)", r"change the server's state.*line 10 of mine.py"),
        ("Update(moved, state)", "Update(moved, state, moved)", "leading axis.*line 10"),
        ("Update(moved, state)", "Update(moved, state, metrics={'loss': 1.0})", "measure loss, which all commits have"),
        ("leaf.sum(0)", "leaf", r"the center: x is float32\(1, 2\) instead of float32\(2,\) \(line 10 of"),
        ("leaf.sum(0)", "leaf[0] if leaf.sum() > 0 else 0", r"line 7 of mine.py\).*jnp.where"),
        ("commits.message", "commits.delta", r"line 11 of mine.py\).*no attribute 'delta'"),
        ("center, workers:", "center:", "takes 1 positional argument.*line 9 of mine.py"),
        ("(MEAN_DELTA,", "(MEAN_DELTA._replace(commit=lambda w, s: w.end),", r"\(message, state\).*line 14"),
        ("(MEAN_DELTA,", "(MEAN_DELTA._replace(commit=lambda w, s: (w.end, 1)),", "the worker's state.*line 14"),
        ("(MEAN_DELTA,", "(MEAN_DELTA._replace(adopt=lambda r, w, s: (r['x'], s)),", "the parameters.*line 14"),
        ("(MEAN_DELTA,", "(update,", "worker must be a WorkerRule, not function.*line 9"),
        ("return Distributed", "Distributed", "no DistributedOptimizer.*line 9"),
        ("def total(leaf):", "def total(leaf)", r"line 6 of mine.py\) with SyntaxError"),
        ("factor=0.5", "factor", "optimizer.factor is missing"),
        (
            "def total",
            "def other(): return scaled()\ndef total",
            "it defines scaled, other; write optimizer=mine.py:NAME",
        ),
    ],
)
@pytest.mark.parametrize("wrappers", ["", "schedule=cosine schedule.clock=updates compression=bf16"])
def test_a_broken_contract_is_told_with_its_line(old, new, told, wrappers):
    edit("mine.py", old, new)
    with pytest.raises(ConfigError, match=told):
        warnings_of(f"optimizer=mine.py {wrappers}")


@pytest.mark.parametrize(
    ("words", "told"),
    [
        ("optimizer=absent.py", "no such file"),
        ("optimizer=mine", r"did you mean optimizer=mine.py\?"),
        ("optimizer=mine.py:GAIN", "it is int; name a function"),
        ("optimizer=mine.py:scale", "the file has no scale; it defines total, scaled"),
        ("optimizer=mine.py optimizer.gamma=1", "no such key. There are: clip, factor, name, window"),
    ],
)
def test_a_wrong_name_is_told_with_the_right_ones(words, told):
    with pytest.raises(ConfigError, match=told):
        compose(words)


@pytest.mark.slow
def test_random_numbers_that_compilation_would_freeze_are_refused():
    edit("mine.py", "leaf.sum(0)", "leaf.sum(0) + __import__('numpy').random.normal(size=2)")
    with pytest.raises(ConfigError, match="two calls of its rules differ"):
        warnings_of("optimizer=mine.py")


@pytest.mark.slow
@pytest.mark.parametrize("name", ["mine.py", "mine:scaled"])
def test_resume_and_replay_use_the_copy_if_it_is_trusted(project, tmp_path, monkeypatch, capsys, name):
    monkeypatch.syspath_prepend(project)
    words = BOOTH, f"optimizer={name} local=inner.py checkpoint.every=2", {"output": tmp_path}
    whole, write = distopt.run(*words, name="whole"), ActiveRun.write

    def cut(self, news):
        write(self, news)
        if any((tmp_path / "cut").glob("checkpoints/*.json")):
            raise KeyboardInterrupt

    with monkeypatch.context() as patch:
        patch.setattr(ActiveRun, "write", cut)
        with pytest.raises(KeyboardInterrupt):
            distopt.run(*words, name="cut")
    edit("constants.py", "1", "30")
    Path("inner.py").unlink()
    for module in ("mine", "constants"):  # as in a new process
        sys.modules.pop(module, None)
    resumed = distopt.run(resume=tmp_path / "cut")
    assert center(resumed).tobytes() == center(whole).tobytes()
    assert (resumed.info["code"], resumed.info["warnings"]) == (whole.info["code"], [])
    foreign = shutil.copytree(resumed.folder, tmp_path / "foreign")
    assert main(["replay", str(foreign)]) == 0
    edit(foreign / "code" / "constants.py", "1", "1; open('ran', 'w').close()")
    assert main(["replay", str(foreign)]) == 1
    assert "--trust-code" in capsys.readouterr().err
    assert not Path("ran").exists()
    assert main(["replay", str(foreign), "--trust-code"]) == 0
    assert Path("ran").exists()


@pytest.mark.parametrize(
    "config",
    [
        {"local": {"name": "a.py:f"}, "local.name": "sgd"},
        {"optimizer": {"server": {"name": "a:f"}}},
        {"model": {"loss": "a:f"}},
    ],
)
def test_every_setting_that_names_code_needs_trust(tmp_path, config):
    with pytest.raises(ConfigError, match="can run arbitrary code"):
        trust.require(tmp_path, config, "--trust-code")


@pytest.mark.slow
def test_two_folders_keep_their_modules_of_one_name(project, tmp_path):
    other = shutil.copytree(project, tmp_path / "other")
    edit(other / "constants.py", "1", "2")
    config = validate(compose(["optimizer=mine.py", f"local={other}/inner.py"]))
    code.store(plugins.bundles(config), tmp_path)
    shutil.rmtree(other)
    with plugins.frozen(code.copies(tmp_path, config)):
        assert [plugins.find("", name).__globals__["GAIN"] for name in plugins.named(config).values()] == [1, 2]
    (tmp_path / "code" / "constants.py").unlink()
    with pytest.raises(ResultsError, match="the run's code cannot be read"):
        code.copies(tmp_path, config)


@pytest.mark.slow
def test_an_edit_does_not_reach_a_command_that_has_begun():
    with plugins.frozen():
        assert compose("optimizer=mine.py").optimizer.factor == 0.5
        Path("mine.py").write_text(MINE.replace("0.5", "0.7"))
        assert compose("optimizer=mine.py").optimizer.factor == 0.5
    assert compose("optimizer=mine.py").optimizer.factor == 0.7


@pytest.mark.slow
def test_a_folder_is_composed_again_only_when_its_files_change():
    Path("conf/optimizer").mkdir(parents=True)
    Path("conf/optimizer/parent.yaml").write_text("defaults: [agn, _self_]\nwindow: 3\n")
    Path("conf/optimizer/child.yaml").write_text("defaults: [parent]\n")
    assert base(["optimizer=child"], "conf")[1] is base(["optimizer=child"], "conf")[1]
    edit("conf/optimizer/parent.yaml", "3", "4")
    assert compose("optimizer=child", "conf").optimizer.window == 4


@pytest.mark.slow
def test_predict_and_hydras_own_options_take_a_file(capsys, monkeypatch):
    monkeypatch.setattr(sys, "argv", [])
    assert main(["predict", *BOOTH.split(), *BOTH.split()]) == 0
    assert main(["run", "optimizer=mine.py", "optimizer.factor=3", "--cfg", "job", "-p", "optimizer"]) == 0
    assert "factor: 3" in capsys.readouterr().out


@pytest.mark.slow
@pytest.mark.ray
def test_server_and_workers_that_cannot_see_the_files_get_them(project, tmp_path):
    words = f"{BOOTH} {BOTH} launcher.workers_per_actor=2 output={tmp_path} name=run".replace("=sim", "=ray").split()
    with Launched("run", *words, cwd=project) as launched:
        launched.wait_for((tmp_path / "run" / "code" / "index.json").exists)  # Ray starts after that
        for file in project.glob("*.py"):
            file.unlink()
        assert launched.end() == 0, launched.output
    assert command("replay", str(tmp_path / "run"), cwd=tmp_path).stdout.startswith("identical")
