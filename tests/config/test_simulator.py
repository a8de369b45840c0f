"""A cluster model selects the simulator, and real workers refuse it."""

import pytest

import distopt
from distopt.config import compose, validate
from distopt.config.combinations import combine
from distopt.config.spelling import spell_configuration
from distopt.errors import ConfigError
from distopt.launchers.ray import launch
from distopt.schema.choices import descriptions
from distopt.schema.cluster import SETTINGS
from distopt.schema.simulated import list_simulated_settings
from distopt.settings import changed
from distopt.training.building import build

MODELS = [
    "cluster=wan",
    "cluster.step.spread=0.5",
    "cluster.stragglers.workers=[1]",
    "cluster.failures.mean_time_s=5",
    "cluster.network.collective=tree",
    "cluster.network.up={bytes_per_s:1e6}",
]
EXCHANGES = ["", "cluster.network.collective=ring", "cluster.server.count=2", "cluster.server.colocated=true"]


@pytest.mark.slow
@pytest.mark.parametrize("model", [*MODELS, *(f"cluster={name}" for name in descriptions("cluster"))])
def test_a_cluster_model_selects_the_simulator(model):
    assert compose([model, "launcher.width=1"]) == compose(["launcher=sim", model, "launcher.width=1"])


@pytest.mark.parametrize("exchange", EXCHANGES)
def test_an_exchange_of_real_workers_keeps_them(exchange):
    config = validate(compose(f"optimizer=averaging workers=2 launcher.cpus_per_actor=0.5 {exchange}".split()))
    assert compose(exchange.split()).launcher.name == "ray"
    launch.check(build(config))


@pytest.mark.parametrize("real", ["launcher=ray", "launcher.cpus_per_actor=0.5"])
@pytest.mark.parametrize("model", MODELS)
def test_real_workers_refuse_it_before_a_folder_exists(model, real, tmp_path):
    with pytest.raises(ConfigError, match=r"launcher=ray cluster.*set launcher=sim"):
        distopt.run([real, model, "optimizer=averaging", f"output={tmp_path}"])
    assert not any(tmp_path.iterdir())


@pytest.mark.parametrize(
    "sweep", ["cluster=homogeneous,wan", "cluster.step.spread=0,1", "cluster.network.collective=ring,tree"]
)
def test_all_runs_of_a_sweep_get_the_same_launcher(sweep):
    assert [run.config.launcher.name for run in combine([sweep])] == ["sim", "sim"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("content", "launcher"),
    [
        ("defaults: [{override /cluster: wan}]", "sim"),
        ("cluster: {step: {spread: 0.5}}", "sim"),
        ("workers: 2", "ray"),
        ("defaults: [{override /launcher: ray}, {override /cluster: wan}]", "ray"),
    ],
)
def test_a_file_selects_it_unless_it_asks_for_ray(content, launcher, tmp_path):
    (tmp_path / "experiment").mkdir()
    (tmp_path / "experiment" / "mine.yaml").write_text(f"# @package _global_\n{content}\n")
    assert compose(["experiment=mine"], str(tmp_path)).launcher.name == launcher


@pytest.mark.slow
def test_a_stored_real_run_that_ignored_one_resumes_and_is_repeated_without_it(tmp_path):
    stored = validate(compose(["launcher=ray", "cluster=wan", "cluster.step.seconds=0.01", "workers=2"]))
    launch.check(build({**stored, "resume": str(tmp_path)}))
    assert spell_configuration(stored) == ["optimizer=adag", "workers=2"]


def test_every_setting_of_a_cluster_is_either_an_exchange_or_named():
    usual = validate(compose([]))
    for key in SETTINGS.keys() - {"cluster", "cluster.name", "cluster.server.count", "cluster.server.colocated"}:
        assert list_simulated_settings(changed(usual, {key: 7})["cluster"]).to_args() == [f"{key}=7"]
