import json

import numpy as np
import pytest
from scipy import stats

from distopt.errors import ResultsError
from distopt.report.comparison.compare import compare, compare_runs
from distopt.runs.results import load
from scripts.tools import folders
from tests.report.comparison.curves import read_table, straight


def make(tmp_path, slopes, **facts):
    for name, per_seed in slopes.items():
        for seed, slope in enumerate(per_seed):
            folder = tmp_path / f"{name}-{seed}"
            settings = folders.config(name, seed=seed)
            folders.write(folder, settings=settings, eval_rows=straight(slope), facts=folders.info(**facts))
    return tmp_path


@pytest.mark.slow
def test_rows_against_known_numbers(tmp_path):
    rows = compare([make(tmp_path, {"agn": [0.08, 0.08], "adag": [0.04, 0.04]})]).set_index("configuration")
    agn, adag = rows.loc["agn"], rows.loc["adag"]
    assert agn["target"] == pytest.approx(0.28)  # which both hold in the last third of their time
    assert (agn["time_to_target_s"], adag["time_to_target_s"]) == (4, 7)
    assert (agn["te_target"], agn["te_area"]) == pytest.approx((7 / 4, 2))
    assert (adag["te_target"], adag["te_area"], adag["reference"]) == (1, 1, "adag")
    assert (agn["seeds"], agn["final"], agn["final_std"]) == (2, pytest.approx(0.8), 0)
    assert (agn["updates"], agn["samples_per_s"]) == (200, pytest.approx(64000 / 20))


def test_loss_is_better_when_smaller(tmp_path):
    rows = compare([make(tmp_path, {"agn": [0.08], "adag": [0.04]})], metric="loss", target=1.6, reference="adag")
    agn = rows.set_index("configuration").loc["agn"]
    assert agn["te_target"] == pytest.approx(2)
    assert agn["te_area"] == pytest.approx(18 / 16)
    assert np.isnan(agn["final_std"])


def test_a_higher_loss_is_no_gain(tmp_path, capsys):
    make(tmp_path, {"agn": [0.04], "adag": [0.08]})
    table = read_table(tmp_path, capsys, "--metric", "loss", "--reference", "adag", "--columns", "final,difference")
    assert "difference: excess of the final value over ADAG" in table
    assert "AGN 1.600 0.4000" in table


def test_half_of_the_seeds_not_reaching_the_target_is_not_hidden(tmp_path):
    rows = compare([make(tmp_path, {"agn": [0.08, 0.01], "adag": [0.08, 0.08]})], target=0.4)
    assert rows["time_to_target_s"].tolist() == [5, np.inf]
    assert rows["te_target"].tolist() == [1, 0]


@pytest.mark.parametrize("reference", ["agn", "agn-0", "folder"])
def test_reference_by_optimizer_run_or_folder(tmp_path, reference):
    make(tmp_path, {"agn": [0.08], "adag": [0.04]})
    rows = compare([tmp_path], reference=str(tmp_path / "agn-0") if reference == "folder" else reference)
    assert set(rows["reference"]) == {"agn"}


def test_reference_that_is_not_there(tmp_path):
    make(tmp_path, {"agn": [0.08]})
    with pytest.raises(ResultsError, match="dynsgd"):
        compare([tmp_path], reference="dynsgd")


@pytest.mark.slow
def test_an_optimizer_on_several_workloads_is_the_reference_on_each(tmp_path):
    for workers in (4, 8):
        for name in ("agn", "adag"):
            settings = folders.config(name, workers=workers)
            folders.write(tmp_path / f"{name}-{workers}", settings=settings)
    folders.write(tmp_path / "alone", settings=folders.config("agn", workers=16))
    rows = compare([tmp_path], reference="adag").set_index("configuration")
    assert rows.loc["agn workers=4", "reference"] == "adag workers=4"
    assert rows.loc["agn workers=8", "reference"] == "adag workers=8"
    assert rows["reference"].isna().tolist() == [False, False, False, False, True]
    assert np.isnan(rows.loc["agn workers=16", "te_area"])
    assert set(compare([tmp_path], reference="adag workers=4")["reference"]) == {"adag workers=4"}
    assert compare([tmp_path]).equals(compare([tmp_path], reference="adag"))


@pytest.mark.slow
def test_optimizers_with_windows_of_their_own_are_compared_on_each_workload(tmp_path):
    for workers in (4, 8):
        for name, window in (("adag", 10), ("downpour", 5)):
            settings = folders.config(name, workers=workers)
            settings["optimizer"]["window"] = window
            folders.write(tmp_path / f"{name}-{workers}", settings=settings)
    rows = compare([tmp_path]).set_index("configuration")
    for label, base in rows["reference"].items():
        assert str(base).startswith("adag")
        assert ("workers=4" in label) == ("workers=4" in base)


@pytest.mark.slow
def test_optimizers_with_windows_of_their_own_are_compared_in_a_sweep_over_learning_rates(tmp_path):
    for rate in (0.1, 0.01):
        for name, window in (("adag", 10), ("downpour", 5)):
            settings = folders.config(name, local={"name": "sgd", "learning_rate": rate})
            settings["optimizer"]["window"] = window
            folders.write(tmp_path / f"{name}-{rate}", settings=settings)
    assert set(compare([tmp_path])["reference"]) == {"adag learning_rate=0.01"}


def test_one_optimizer_is_compared_with_its_first_configuration(tmp_path):
    for workers in (4, 8):
        folders.write(tmp_path / str(workers), settings=folders.config(workers=workers))
    assert set(compare([tmp_path])["reference"]) == {"adag workers=4"}


@pytest.mark.slow
def test_intervals_over_seeds(tmp_path):
    slopes = {"agn": [0.06, 0.07, 0.08, 0.07, 0.07, 0.088], "adag": [0.05, 0.06, 0.06, 0.05, 0.04, 0.07]}
    agn = compare([make(tmp_path, slopes)], reference="adag").set_index("configuration").loc["agn"]
    finals = 10 * np.array(slopes["agn"])
    low, high = stats.t.interval(0.95, 5, finals.mean(), stats.sem(finals))
    assert (agn["final_low"], agn["final_high"]) == pytest.approx((low, high))
    test = stats.ttest_rel(finals, 10 * np.array(slopes["adag"]))
    assert (agn["difference"], agn["verdict"]) == (pytest.approx(0.18), "ahead")
    assert agn["difference_low"] == pytest.approx(test.confidence_interval().low)
    logs = np.log(np.array(slopes["agn"]) / np.array(slopes["adag"]))
    ends = np.exp(stats.t.interval(0.95, 5, logs.mean(), stats.sem(logs)))
    assert (agn["te_area_low"], agn["te_area_high"]) == pytest.approx(tuple(ends))
    assert agn["te_target_low"] < agn["te_target"] < agn["te_target_high"]
    assert agn["time_to_target_s_low"] <= agn["time_to_target_s"] <= agn["time_to_target_s_high"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("gaps", "verdict", "of_reference"),
    [
        ([0.01] * 6, "ahead", "behind"),
        ([0.01] * 3, "ahead", "behind"),
        ([0.01, 0.001, 0.02, 0.002, 0.01], None, None),
        ([0.02, 0.02, 0.02, 0.02, 0.02, -0.001], "open", "open"),
        ([1e-4, 1e-4, 1e-4, -1e-4, -1e-4, 0], "level", "level"),
    ],
)
def test_a_difference_gets_the_verdict_of_the_ranking(tmp_path, gaps, verdict, of_reference):
    slopes = np.linspace(0.05, 0.06, len(gaps))
    folder = make(tmp_path, {"agn": list(slopes + gaps), "adag": list(slopes)})
    for reference, other, expected in (("adag", "agn", verdict), ("agn", "adag", of_reference)):
        found = compare([folder], reference=reference).set_index("configuration")["verdict"]
        assert found.dropna().to_dict() == ({other: expected} if expected else {})


def test_a_single_seed_has_no_interval(tmp_path):
    rows = compare([make(tmp_path, {"agn": [0.08], "adag": [0.04]})])
    ends = [column for column in rows if column.endswith(("_low", "_high"))]
    assert len(ends) == 30
    assert rows[[*ends, "verdict"]].isna().all(axis=None)
    assert rows["final"].notna().all()


@pytest.mark.slow
def test_different_seeds_are_compared_without_an_interval(tmp_path):
    make(tmp_path, {"agn": [0.08, 0.07]})
    for seed in (8, 9):
        folders.write(tmp_path / str(seed), settings=folders.config(seed=seed), eval_rows=straight(0.04))
    agn = compare([tmp_path], reference="adag").set_index("configuration").loc["agn"]
    assert agn["te_area"] == pytest.approx(np.sqrt(2 * 1.75))
    assert np.isnan(agn[["te_area_low", "te_target_low", "difference"]].astype(float)).all()


@pytest.mark.slow
def test_a_target_nobody_reaches(tmp_path):
    rows = compare([make(tmp_path, {"agn": [0.08, 0.07], "adag": [0.04, 0.04]})], target=0.99)
    assert rows["success_rate"].tolist() == [0, 0]
    assert np.isinf(rows["time_to_target_s"]).all()
    assert rows["te_target"].isna().all()


def test_a_run_that_broke_off_counts_for_the_target_but_not_for_the_final_value(tmp_path):
    make(tmp_path, {"agn": [0.08, 0.08]})
    for seed, status in ((2, "interrupted"), (3, "diverged")):
        settings, facts = folders.config("agn", seed=seed), folders.info(status)
        folders.write(tmp_path / status, settings=settings, eval_rows=straight(0.02), facts=facts)
    (agn,) = compare([tmp_path], target=0.8).to_dict("records")
    assert agn["status"] == "diverged 1, done 2, interrupted 1"
    assert agn["final"] == pytest.approx((0.8 + 0.8 + 0.2) / 3)
    assert agn["success_rate"] == 0.5
    assert agn["time_to_target_s"] == np.inf


def test_runs_that_broke_off_stay_but_give_no_efficiency(tmp_path):
    make(tmp_path, {"agn": [0.08]})
    make(tmp_path, {"adag": [0.1]}, status="diverged")
    rows = compare([tmp_path]).set_index("configuration")
    assert rows.loc["adag", "status"] == "diverged"
    assert np.isnan(rows.loc["adag", "te_area"])
    assert rows.loc["agn", "target"] == pytest.approx(0.56)
    assert rows.loc["adag", "reference"] == "agn"


def test_no_finished_run_and_no_records(tmp_path):
    facts = folders.info("failed")
    folders.write(tmp_path / "a", facts=facts, eval_rows=straight(0.1).head(0), commit_rows=folders.commits(updates=0))
    (row,) = compare([tmp_path]).to_dict("records")
    assert row["status"] == "failed"
    assert np.isnan([row[key] for key in ("target", "final", "time_to_target_s", "te_target")]).all()


def test_an_analytic_function_is_compared_by_its_loss(tmp_path):
    evals = straight(0.1)
    evals = evals[evals["split"] == "train"].assign(accuracy=np.nan)
    folders.write(tmp_path / "a", settings=folders.config(dataset={"name": "none"}), eval_rows=evals)
    (row,) = compare([tmp_path]).to_dict("records")
    assert (row["metric"], row["final"]) == ("train loss", pytest.approx(1))


@pytest.mark.slow
def test_matrix_is_antisymmetric_and_empty_between_groups(tmp_path):
    make(tmp_path, {"agn": [0.08, 0.06], "adag": [0.04, 0.05]})
    folders.write(tmp_path / "other", settings=folders.config("agn", batch_size=64))
    matrix = compare_runs([load(folder) for folder in sorted(tmp_path.iterdir())]).efficiency[0].to_numpy()
    np.testing.assert_allclose((matrix * matrix.T)[:2, :2], 1)
    np.testing.assert_array_equal(np.diag(matrix), 1)
    assert np.isnan(matrix[2, :2]).all()


def test_nothing_to_compare(tmp_path):
    with pytest.raises(ResultsError, match="no run"):
        compare([])
    with pytest.raises(ResultsError, match=str(tmp_path)):
        compare([tmp_path])


def test_a_metric_that_no_run_has_is_refused_with_those_they_have(tmp_path):
    folder = make(tmp_path, {"agn": [0.08]})
    with pytest.raises(ResultsError, match="metric=acc: these runs have no such metric; choose from accuracy, loss"):
        compare([folder], metric="acc")


def test_groups_without_the_metric_are_left_out_and_told(tmp_path):
    make(tmp_path, {"agn": [0.08]})
    facts = folders.info(metrics=[{"name": "loss", "better": "lower"}])
    folders.write(tmp_path / "other", settings=folders.config("agn", batch_size=64), facts=facts)
    found = compare_runs([load(each) for each in sorted(tmp_path.iterdir())], metric="accuracy")
    assert found.rows["final"].tolist() == pytest.approx([0.8])
    assert [(one.run.folder.name, one.reason) for one in found.groups[0].left_out] == [("other", "without accuracy")]


@pytest.mark.filterwarnings("error")
def test_a_run_that_ends_at_an_infinite_loss_is_compared_in_silence(tmp_path):
    for seed in (0, 1):
        evals = folders.evals().assign(loss=np.inf)
        folders.write(tmp_path / str(seed), settings=folders.config(seed=seed), eval_rows=evals)
    assert np.isnan(compare([tmp_path], metric="loss")["final_std"]).all()


@pytest.mark.slow
def test_a_run_without_evaluations_changes_neither_metric_nor_the_others(tmp_path):
    make(tmp_path / "runs", {"agn": [0.08, 0.06]})
    before = compare([tmp_path / "runs"])
    empty = folders.write(
        tmp_path / "runs" / "early", settings=folders.config("agn", seed=-1 + 1), facts=folders.info("failed")
    )
    for name in ("evals.parquet", "commits.parquet"):
        (empty / name).unlink()
    (empty / "summary.json").unlink(missing_ok=True)
    for told in ({}, {"metrics": [{"name": "accuracy", "better": "higher"}, {"name": "loss", "better": "lower"}]}):
        info = json.loads((empty / "run.json").read_text()) | told
        (empty / "run.json").write_text(json.dumps(info))
        after = compare([tmp_path / "runs"])
        assert after["metric"].tolist() == before["metric"].tolist() == ["validation accuracy"]
        assert after["final"].tolist() == before["final"].tolist()


def test_runs_from_before_a_setting_are_of_its_default(tmp_path):
    """An earlier `mlp` has neither activation nor norm in its configuration."""
    folders.write(tmp_path / "old", settings=folders.config("agn"))
    new = {"name": "mlp", "hidden": [64], "activation": "relu", "norm": "none", "dropout_input": 0.0}
    folders.write(tmp_path / "new", settings=folders.config("agn", seed=1, model=new))
    assert compare([tmp_path])["seeds"].tolist() == [2]
