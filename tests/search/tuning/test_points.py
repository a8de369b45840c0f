"""`tune by=KEY` tunes every method at each value."""

import shutil
from pathlib import Path

import numpy as np
import pandas as pd
import pytest

import distopt
from distopt.cli import main
from distopt.config.request import parse_request
from distopt.errors import ConfigError
from distopt.runs.results import load_all
from distopt.search.tune import build_workloads, tune

SMALL = "launcher=sim model=quadratic model.noise=0.3 dataset=none workers=2 local=sgd steps=200 metric=loss"
SMALL += " optimizer=agn model.start=[1,2,3,4,5,6,7,8,9,10] model.curvatures=[1,1,1,1,1,2,2,2,2,2]"
SEARCH = "optimizer.window=2 local.learning_rate=0.02,0.05 trials=2 seeds=1 final_seeds=2 processes=1"
TOP_K = "compression=none,topk by=compression.share compression.share="

pytestmark = pytest.mark.usefixtures("in_empty_folder")


@pytest.fixture
def in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def build(words):
    return build_workloads(parse_request(f"{SMALL} {words}"))


@pytest.mark.parametrize(
    ("words", "told"),
    [
        ("by=seed seed=0,1", "by=seed: each result is an average over seeds; for more of them, give final_seeds"),
        ("by=optimizer optimizer=agn,adag", "by=optimizer: each optimizer is tuned by itself anyway"),
        ("by=workers", "by=workers: workers=2 is one value; list several"),
        ("by=window optimizer.window=1,2", "name a setting that has a list: optimizer.window"),
        ("by=optimizer.window", "list them, as in optimizer.window=A,B,C"),
        ("by=optimizer.windoe optimizer.windoe=1,2", "optimizer.windoe: no such key; did you mean optimizer.window"),
        ("by=compression.share compression.share=0.1,0.2", "compression.share: no such key; it belongs to"),
        ("by=optimizer.window optimizer.window=interval(1,9)", "interval(1,9): give a list of up to 100"),
        ("by=optimizer.window optimizer.window=0,1", "optimizer.window=0 must be"),
        ("by=optimizer.window optimizer.window=1,2 workers=2,3 steps=5,9", "at most 2 settings; give the others one"),
        ("by=evaluate.points evaluate.points=5,9", "all are tuned on the same evaluate.points; give one"),
        ("by=trials", "by=trials: belongs to the tuning, and not to its runs"),
        ("launcher=sim,ray", "launcher=sim,ray: all are tuned on the same launcher; give one"),
        ("cluster.step.cv=0,1 launcher=ray", "only simulation uses a cluster model; set launcher=sim"),
    ],
)
def test_bad_keys_are_refused_with_a_remedy(words, told):
    with pytest.raises(ConfigError) as error:
        build(words)
    assert told in str(error.value)


@pytest.mark.slow
def test_values_with_different_metrics_are_refused():
    x = np.random.default_rng(0).normal(size=200)
    pd.DataFrame({"x": x, "label": np.tile([0, 1], 100)}).to_csv("rows.csv", index=False)
    with pytest.raises(ConfigError, match=r"kind=numbers: is judged by .* by the test accuracy; give a metric"):
        build_workloads(parse_request("launcher=sim workers=2 dataset.file=rows.csv dataset.kind=classes,numbers"))


@pytest.mark.slow
def test_by_decides_whether_a_list_is_searched_or_gives_points():
    (searched,) = build("optimizer.window=4,2 compression=none,int8")
    assert [list(each.space["optimizer.window"].values) for each in searched.contenders] == [["4", "2"]] * 2

    points = build("optimizer.window=10,2 compression=none,int8 by=optimizer.window,compression")
    assert [workload.name for workload in points] == [
        f"compression-{compression}_optimizer.window-{window}" for window in (2, 10) for compression in ("int8", "none")
    ]
    for workload in points:
        (contender,) = workload.contenders
        config = contender.config()
        assert {
            "optimizer.window": str(config.optimizer.window),
            "compression": config.compression.name,
        } == workload.listed
        assert "optimizer.window" not in contender.space


@pytest.mark.slow
def test_a_setting_goes_to_the_values_that_have_it_and_a_problem_needs_no_by():
    int8, top_k = build("by=compression compression=topk,int8 compression.share=0.25")
    assert ("share" in int8.contenders[0].config().compression, top_k.shared["compression.share"]) == (False, "0.25")
    assert [workload.shared["model.noise"] for workload in build("model.noise=1.0,0.5")] == ["0.5", "1.0"]


@pytest.mark.slow
@pytest.mark.figures
def test_a_curve_has_one_reference_is_extended_and_opens_from_its_folder():
    tune(f"{SMALL} {SEARCH} {TOP_K}0.5,1 output=all/curve".split())
    before = set(Path("all/curve").glob("*/*/run.json"))
    result = tune(f"{SMALL} {SEARCH} {TOP_K}0.5,1,0.1 output=all/curve".split())
    assert {path for path in Path("all/curve").glob("*/*/run.json") if "share-0.1" not in str(path)} == before
    runs, _ = load_all(["all/curve"])
    plain = [run for run in runs if run.config["compression"]["name"] == "none"]
    assert {run.config["output"] for run in plain} == {"all/curve/compression.share-0.5"}

    finals = result.table.pivot(index="compression.share", columns="optimizer", values="final")
    assert finals.index.tolist() == [0.1, 0.5, 1]
    assert finals["agn compression=none"].nunique() == 1
    assert finals["agn compression=topk"].nunique() == 3
    shutil.copytree("all", "moved")
    rows = distopt.compare("moved")
    pd.testing.assert_frame_equal(rows[["compression.share", "final"]], result.table[["compression.share", "final"]])
    assert main(["report", "moved"]) == 0

    figure = distopt.plot("moved", x="bytes_up", names="tradeoff_bytes_up")["tradeoff_bytes_up"]
    drawn = {each.get_label(): each.lines[0].get_xydata() for each in figure.axes[0].containers}
    assert len(drawn["agn compression=none"]) == 1
    assert sorted(text.get_text() for text in figure.axes[0].texts) == ["", "0.1", "0.5", "1"]
    for (sent, final), record in zip(drawn["agn compression=topk"], result.records, strict=True):
        own, _ = load_all(record.finals("agn compression=topk"))
        assert sent == np.mean([run.commits["bytes_up"].sum() for run in own])
        assert final == pytest.approx(np.mean([run.evals["loss"].iloc[-1] for run in own]))


@pytest.mark.slow
def test_all_values_of_a_method_get_the_time_of_its_defaults():
    words = "cluster=wan target=0.5 optimizer.window=1,20 by=optimizer.window"
    result = tune(f"{SMALL} {SEARCH} {words}".split())
    default = distopt.run(SMALL, "cluster=wan output=default")
    assert [record.goal.within for record in result.records] == [pytest.approx(default.summary["time_s"], rel=1e-3)] * 2
