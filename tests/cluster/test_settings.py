from copy import deepcopy

import pytest
from omegaconf import OmegaConf

import distopt
from distopt.cluster import Cluster, Collective, Link, check_settings
from distopt.config import choices, compose
from distopt.errors import ConfigError


@pytest.fixture(scope="module")
def settings():
    return OmegaConf.to_container(compose().cluster)


@pytest.fixture(scope="module")
def presets():
    return {name: compose([f"cluster={name}"]).cluster for name in choices("cluster")}


def change(settings, key, value):
    changed = deepcopy(settings)
    node = changed
    *path, last = key.split(".")
    for name in path:
        node = node[name]
    node[last] = value
    return changed


@pytest.mark.slow
@pytest.mark.parametrize("name", choices("cluster"))
def test_presets_build(presets, name):
    group = presets[name]
    assert check_settings(group) == []
    assert Cluster.from_settings(group).name == name


@pytest.mark.slow
def test_presets_say_how_fast_their_links_are(presets):
    links = {name: Cluster.from_settings(group).up for name, group in presets.items()}
    speeds = [links[name].bytes_per_s for name in ("wan", "ethernet_1g", "ethernet_10g", "infiniband_fdr", "nvlink")]
    assert speeds == sorted(speeds)
    assert links["infiniband_fdr"].bytes_per_s == pytest.approx(56e9 / 8, rel=0.05)
    assert links["ethernet_1g"].split(19_192_040, shared=False) == pytest.approx((0.1641, 0), abs=1e-4)
    assert links["ethernet_1g"].split(19_192_040, shared=True) == pytest.approx((0.0001, 0.1640), abs=1e-4)
    assert links["homogeneous"].split(19_192_040, shared=False) == (0, 0)


@pytest.mark.parametrize(
    ("key", "value"),
    [
        ("step.seconds", 0),
        ("step.seconds", -1.0),
        ("step.seconds", float("nan")),
        ("step.seconds", True),
        ("step.seconds", "fast"),
        ("step.law", "normal"),
        ("step.cv", -0.1),
        ("step.spread", -0.1),
        ("stragglers.chance", 1.5),
        ("stragglers.factor", 0.5),
        ("stragglers.workers", [-1]),
        ("stragglers.workers", "all"),
        ("network.up.latency_s", -1e-3),
        ("network.down.bytes_per_s", 0),
        ("network.shared", 1),
        ("network.collective", "star"),
        ("network.collective", "hierarchical"),
        ("network.group_size", 0),
        ("network.local.latency_s", -1),
        ("network.local.bytes_per_s", 0),
        ("server.seconds", float("inf")),
        ("server.law", "trace"),
        ("failures.mean_time_s", 0),
        ("failures.downtime_s", None),
        ("start_s", -1),
    ],
)
def test_impossible_values_are_named(settings, key, value):
    problems = check_settings(change(settings, key, value))
    assert len(problems) == 1
    assert f"cluster.{key}" in problems[0]


def test_all_problems_are_reported_together(settings):
    wrong = change(change(settings, "step.seconds", 0), "step.speed", 3)
    del wrong["failures"]["downtime_s"]
    with pytest.raises(ConfigError) as caught:
        Cluster.from_settings(wrong)
    assert [problem.split("=")[0].split(" ")[0] for problem in caught.value.problems] == [
        "cluster.failures.downtime_s",
        "cluster.step.seconds",
        "cluster.step.speed",
    ]


def test_null_means_no_limit(settings):
    cluster = Cluster.from_settings(settings)
    assert cluster.up.bytes_per_s == cluster.failure_s == float("inf")


def test_lines_inside_regions_may_take_no_time(settings):
    network = settings["network"] | {"up": {"latency_s": 2.0, "bytes_per_s": None}}
    for latency_s, built in ((0.0, True), (None, False)):
        local = {"latency_s": latency_s, "bytes_per_s": None}
        assert bool(Cluster.from_settings(settings | {"network": network | {"local": local}}).local) is built


def test_workers_add_up_on_the_slower_direction_and_a_group_has_links_of_its_own(settings):
    network = {
        "up": {"latency_s": 2.0, "bytes_per_s": None},
        "down": {"latency_s": 1.0, "bytes_per_s": 5.0},
        "shared": False,
        "collective": "hierarchical",
        "group_size": 4,
        "local": {"latency_s": 0.5, "bytes_per_s": None},
    }
    built = Cluster.from_settings(settings | {"network": network})
    assert built.collective == Collective("hierarchical", Link(2.0, 5.0), Link(0.5, 5.0), 4)
    assert Cluster.from_settings(settings).collective is None


def test_trace_gives_the_law_its_mean_and_variation(settings, tmp_path):
    path = tmp_path / "trace.csv"
    path.write_text("worker,step_s\n0,1\n1,3\n0,1\n1,3\n")
    cluster = Cluster.from_settings(change(change(settings, "step.law", "trace"), "step.trace", str(path)))
    assert {worker: times.tolist() for worker, times in cluster.trace.items()} == {0: [1, 1], 1: [3, 3]}
    assert str(cluster.step) == "trace, cv 0.5"


@pytest.mark.parametrize(
    "text",
    [
        "worker,seconds\n0,1\n",
        "worker,step_s\n",
        "worker,step_s\n0,-1\n",
        "worker,step_s\n0,x\n",
        "worker,step_s\n0,\n",
    ],
)
def test_damaged_traces_are_refused(settings, tmp_path, text):
    path = tmp_path / "trace.csv"
    path.write_text(text)
    with pytest.raises(ConfigError, match=r"cluster\.step\.trace="):
        Cluster.from_settings(change(change(settings, "step.law", "trace"), "step.trace", str(path)))


def test_a_trace_needs_a_file(settings):
    with pytest.raises(ConfigError, match="no such file"):
        Cluster.from_settings(change(change(settings, "step.law", "trace"), "step.trace", "nowhere.csv"))
    assert "needs cluster.step.trace" in check_settings(change(settings, "step.law", "trace"))[0]
    assert "needs a random distribution" in check_settings(change(settings, "server.cv", 0.5))[0]
    assert "needs cluster.step.law=trace" in check_settings(change(settings, "step.trace", "times.csv"))[0]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("control", "same"),
    [
        ("cluster.stragglers.workers=[0] cluster.stragglers.factor=1", ""),
        ("cluster.stragglers.chance=0.5 cluster.stragglers.factor=1", ""),
        ("cluster.stragglers.per=step", ""),
        ("cluster.stragglers.factor=4", ""),
        ("cluster.step.cv=0", "cluster.step.law=deterministic"),
        ("cluster.server.law=pareto", ""),
    ],
)
def test_a_neutral_value_is_a_control(tmp_path, control, same):
    problem = f"launcher=sim model=booth dataset=none local=sgd workers=2 stop.updates=4 output={tmp_path}"
    neutral = distopt.run(f"{problem} {control}")
    plain = distopt.run(f"{problem} {same}")
    assert neutral.commits["time_s"].tolist() == plain.commits["time_s"].tolist()
    added = set(neutral.info["warnings"]) - set(plain.info["warnings"])
    assert ["factor=4 has no effect" in warning for warning in added] == [True] * control.endswith("factor=4")
