"""One request means the same in every spelling, and to every command. Nothing is trained."""

import json
import shlex
from pathlib import Path

import pytest
import yaml

from distopt.advice.search.plan import plan
from distopt.advice.search.question import ask
from distopt.cli import main
from distopt.config import combine, compose, from_plain, python, validate
from distopt.config.request import find_unused, parse_request, select_applicable
from distopt.errors import ConfigError
from distopt.schema.overrides import Overrides
from distopt.search.tune import build_workloads, plan_study
from distopt.settings import flat
from distopt.training import building

pytestmark = pytest.mark.slow

VALUES = {"optimizer.window": 3, "local.learning_rate": 0.0123, "workers": 2, "model.width": 5, "epochs": 2}
PLAIN = str(Overrides(VALUES))
FILES = "launcher=sim model=./net.py:Net dataset.file=rows.csv local=sgd"
SPELLINGS = {
    "plain": [f"{FILES} optimizer=averaging {PLAIN}"],
    "aliases": [f"{FILES.replace('sgd', 'SGD')} optimizer=Local-SGD {PLAIN}"],
    "forced": [FILES.replace("dataset", "++dataset"), "optimizer=averaging", [f"++{each}" for each in PLAIN.split()]],
    "mapping": [FILES, {"optimizer": {"name": "averaging", "window": 3}}, Overrides(VALUES).without("optimizer")],
    "experiment": [f"{FILES} optimizer=averaging experiment=mine epochs=2"],
}
EXPERIMENT = """\
# @package _global_
optimizer: {window: 3}
local: {learning_rate: 0.0123}
model: {width: 5}
workers: 2
steps: 1000
"""
NET = """
import flax.linen as nn

class Net(nn.Module):
    width: int = 8
    hidden: int = 1

    @nn.compact
    def __call__(self, x):
        return nn.Dense(2)(nn.Dense(self.width)(x))
"""


@pytest.fixture(scope="module")
def project(tmp_path_factory):
    folder = tmp_path_factory.mktemp("project")
    (folder / "conf/experiment").mkdir(parents=True)
    (folder / "conf/experiment/mine.yaml").write_text(EXPERIMENT)
    slow = "# @package _global_\ncluster: {network: {up: {latency_s: 5}}}\nmodel: {hidden: [900], dropout: 0.5}\n"
    (folder / "conf/experiment/slow.yaml").write_text(slow)
    (folder / "net.py").write_text(NET)
    (folder / "rows.csv").write_text("a,b,label\n" + "".join(f"{i % 7}.5,{i % 5}.5,{i % 2}\n" for i in range(200)))
    return folder


@pytest.fixture(autouse=True)
def inside_project(project, monkeypatch):
    monkeypatch.chdir(project)


@pytest.mark.parametrize("spelling", SPELLINGS)
def test_every_command_resolves_a_request_alike(spelling, capsys, monkeypatch):
    arguments, options = python.command(SPELLINGS[spelling]).words, ["--config-dir", "conf"]
    configs = {"run": validate(combine(arguments, "conf", multirun=False)[0].config)}

    assert main(["run", *arguments, *options, "--cfg", "job"]) == 0
    configs["--cfg job"] = validate(from_plain(yaml.safe_load(capsys.readouterr().out)))

    outline = building.outline
    with monkeypatch.context() as patch:
        patch.setattr(building, "outline", lambda config, *rest: outline(configs.setdefault("predict", config), *rest))
        assert main(["predict", *arguments, *options]) == 0

    request = parse_request(arguments)
    workload = shlex.join(request.filter(lambda key: key != "optimizer").to_args())
    Path("study.yaml").write_text(json.dumps({"optimizers": [request["optimizer"]], "workloads": {"one": workload}}))
    searches = {
        "tune": build_workloads(request, "conf")[0].contenders,
        "study": plan_study("study.yaml", ["seed=0"], "conf").workload("one").contenders,
        "advise": ask([*arguments, "target=0.9"], "conf").methods,
    }
    for command, (contender,) in searches.items():
        configs[command] = validate(contender.config()) | {"output": "results"}
        # An experiment gives defaults, from which a search starts. A value on the command line is fixed.
        assert set(contender.space) == (
            {"optimizer.window", "local.learning_rate"} if "experiment" in request else set()
        )

    expected = flat(validate(compose(SPELLINGS["plain"][0])))
    assert (VALUES | {"steps": None, "dataset.name": "csv"}).items() <= expected.items()
    assert len(configs) == 6
    for command, config in configs.items():
        assert flat(config) == expected, command


def test_settings_of_another_model_are_left_out_with_a_warning(capsys):
    model = compose("experiment=slow model=./net.py:Net", "conf").model
    assert not {"hidden", "dropout"} & set(model)
    warnings = capsys.readouterr().err
    assert "model.hidden=[900] is left out" in warnings
    assert "model.dropout=0.5 is left out" in warnings
    assert compose("experiment=mine model=./net.py:Net model.width=7", "conf").model.width == 7


def test_the_ideal_cluster_keeps_nothing_of_an_experiments_own():
    planned = plan(ask(["experiment=slow", "optimizer=averaging", "target=0.9"], "conf"))
    assert planned.experiment.config["cluster"]["network"]["up"]["latency_s"] == 5
    assert planned.ideal["averaging"].config().cluster == compose("cluster.step.seconds=0.01").cluster


def test_a_shared_setting_goes_to_the_methods_that_have_it():
    shared = Overrides.parse("workers=2 ++optimizer.gamma=0.1 local.momentum=0.5 optimizer.rho=1")
    methods = [Overrides.parse("optimizer=local_sgd local=momentum"), Overrides.parse("optimizer=adag")]
    applicable = [list(select_applicable(shared, method)) for method in methods]
    assert applicable == [["workers", "local.momentum"], ["workers", "optimizer.gamma"]]
    assert find_unused(shared, methods) == {"optimizer.rho": "1"}


def test_overrides_keep_their_spelling_and_compare_by_value():
    arguments = ["+local.x=a=b", "~local.b1", "locality=1", "compression@local.y=int8", "local=sgd"]
    overrides = Overrides.parse(arguments)
    assert overrides.to_args() == arguments
    assert overrides.without("local") == {"locality": "1"}
    assert overrides.merge({"local.x": None}).to_args()[0] == "+local.x=null"
    assert len({overrides, Overrides.parse(reversed(arguments))}) == 1
    with pytest.raises(ConfigError, match="workers: cannot be parsed; write KEY=VALUE"):
        Overrides.parse(["workers"])
