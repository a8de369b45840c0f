"""What a benchmark's file and command line may say, and what is refused before anything trains."""

import pytest

from distopt.advice.benchmark.definition import read_benchmark
from distopt.advice.benchmark.request import read_request
from distopt.advice.benchmark.stored import locate_search
from distopt.errors import ConfigError
from distopt.schema.overrides import Overrides


@pytest.mark.parametrize(
    "override",
    ["workers=8", "model.hidden=[64]", "dataset=digits", "batch_size=4", "schedule=cosine", "trials=30", "seed=3"],
)
def test_an_override_that_changes_the_workload_is_refused(override):
    with pytest.raises(ConfigError, match=r"baselines no longer compare.*small\.yaml") as error:
        read_request(["optimizer=diloco", override])
    assert str(error.value).startswith(override)


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ("workload=mnits", "did you mean mnist"),
        ("workloads=mnist", "did you mean workload"),
        ("cluster=wan", "There are: homogeneous, stragglers, single_server"),
        ("cluster.step.cv=0.5", "no longer compare"),
        ("searches=4", "searches=4"),
        ("searches=0", "searches=0"),
        ("searches=2.5", "searches=2.5"),
        ("target=0.9", "add one such as workload=mnist"),
        ("workload=text target=low", "give values"),
        ("compression=int8", "none is named"),
        ("optimizer=dilocco", "did you mean diloco"),
        ("optimizer=agn optimizer.gamma=1", "optimizer.gamma"),
        ("./mine.py", "optimizer=./mine.py"),
    ],
)
def test_bad_arguments_get_a_remedy(arguments, message):
    with pytest.raises(ConfigError, match=message):
        read_request(arguments.split())


def test_more_searches_than_the_baselines_have_are_refused():
    with pytest.raises(ConfigError, match=r"searches=3.*have no more"):
        read_request(["searches=3"])


@pytest.mark.slow
def test_each_method_gets_the_settings_that_it_has():
    request = read_request(["optimizer=agn,adag", "optimizer.gamma=1e-3", "workers=16", "workload=text", "searches=1"])
    assert [*map(str, request.methods)] == ["optimizer=agn", "optimizer=adag optimizer.gamma=1e-3"]
    assert (request.workloads, request.searches, request.clusters) == (["text"], 1, ("homogeneous", "stragglers"))


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ("version: 1\n", "", "version is missing"),
        ("version: 1", 'version: "1"', "version=1 must be a whole number >= 1, but is text; leave out its quotes"),
        ("version: 1", 'version: "1.5"', "version=1.5 must be a whole number >= 1$"),
        ("trials: 4", "trails: 4", "did you mean trials"),
        ("[0.1, 30]", "[0, 30]", "ratios=.*> 0"),
        (" target=0.5", "", "workloads.bowl needs one value"),
        (" target=0.5", " target=0.5 cluster=wan", "move it to `clusters`"),
        ("cluster=stragglers", "workers=3", "no setting of a cluster"),
        ("cluster=stragglers", "cluster.network.up.latency_s=1", "`ratios` gives the links"),
        ("  stragglers:", "  homogeneous:", "has this name too"),
        ("  bowl:", "  ../bowl:", "workloads"),
        ("searches: 1", "variants: {small: compression=int8}\nsearches: 1", "variants.small: no baseline has"),
        ("workers=4", "workers 4", "workers: cannot be parsed"),
    ],
)
def test_a_wrong_file_is_explained(bowl, old, new, message):
    bowl.write_text(bowl.read_text().replace(old, new))
    with pytest.raises(ConfigError, match=f"bowl.yaml: .*{message}"):
        read_benchmark(bowl)


def test_overrides_pasted_with_no_break_spaces_are_separate(bowl):
    expected = read_benchmark(bowl)
    bowl.write_text(bowl.read_text().replace(" steps=", "\xa0steps="), encoding="utf-8")
    assert read_benchmark(bowl) == expected


def test_baselines_lie_beside_the_file_under_its_version(bowl):
    method = Overrides({"optimizer": "/any/folder/mine.py", "compression": "topk", "optimizer.note": "a/b"})
    path = locate_search(read_benchmark(bowl), "bowl", method, 0)
    assert path.parent == bowl.parent / "bowl" / "version-1" / "bowl"
    assert path.name == "mine.py,compression=topk,optimizer.note=a%2Fb-1.json"


@pytest.mark.slow
def test_an_optimizers_file_cannot_change_the_workload(bowl, tmp_path, command):
    (folder := tmp_path / "conf" / "optimizer").mkdir(parents=True)
    (folder / "large.yaml").write_text(
        "# @package _global_\noptimizer: {name: averaging, window: 2}\nlabel_smoothing: 0.1\n"
    )
    bowl.write_text(bowl.read_text().replace("[averaging, diloco]", "[]"))
    code, _, errors = command(
        "benchmark", bowl, "optimizer=large", "--config-dir", folder.parent, f"output={tmp_path}/out"
    )
    assert code == 1
    assert "sets label_smoothing=0.1, and the benchmark has 0.0" in errors
    assert not (tmp_path / "out").exists()
