import numpy as np
import pytest

from distopt.analysis.comparison.grid import cells, grids, over_grid, profiles
from distopt.report.comparison.compare import Comparison, compare_runs
from distopt.runs.results import load
from scripts.tools import folders


def grid(tmp_path, plan) -> Comparison:
    """Runs by (optimizer, workers, window, learning rate), with a time to target of 0.8 and a final accuracy each."""
    for i, ((name, workers, window, rate), (time_s, final)) in enumerate(plan.items()):
        settings = folders.config(name, workers=workers)
        settings["optimizer"]["window"], settings["local"]["learning_rate"] = window, rate
        evals = folders.evals(points=3, updates=2)
        evals["accuracy"] = np.repeat([0.1, 0.8 if np.isfinite(time_s) else 0.1, final], 2)
        evals["time_s"] = np.repeat([0.0, time_s if np.isfinite(time_s) else 1.0, 100.0], 2)
        folders.write(tmp_path / str(i), settings=settings, eval_rows=evals)
    return compare_runs([load(folder) for folder in sorted(tmp_path.iterdir())], target=0.8)


@pytest.mark.slow
def test_profiles_take_the_fastest_configuration_of_each_optimizer_on_each_workload(tmp_path):
    plan = {
        ("adag", 4, 10, 0.1): (8.0, 0.9),
        ("adag", 4, 10, 0.01): (4.0, 0.9),
        ("agn", 4, 10, 0.1): (2.0, 0.9),
        ("adag", 8, 10, 0.1): (3.0, 0.9),
        ("agn", 8, 10, 0.1): (np.inf, 0.5),
        ("agn", 16, 10, 0.1): (1.0, 0.9),  # alone: no workload to compare on
    }
    found = profiles(cells(grid(tmp_path, plan).parts))
    assert found.optimizers == ["adag", "agn"]
    assert sorted(map(tuple, found.costs.tolist())) == [(3, np.inf), (4, 2)]
    table = found.table().set_index("optimizer")
    assert table.loc["adag", "score"] == pytest.approx((1 + 2 / 3) / 2)
    assert table.loc["agn", "score"] == pytest.approx(1 / 2)
    assert table["reached_share"].tolist() == [1, 0.5]
    assert table["fastest_share"].tolist() == [0.5, 0.5]
    assert table["settings"].tolist() == [2, 1]


@pytest.mark.slow
def test_windows_make_workloads_only_where_optimizers_ran_with_the_same(tmp_path):
    own = {("adag", 4, 10, 0.1): (4.0, 0.9), ("agn", 4, 10, 0.1): (2.0, 0.9), ("dynsgd", 4, 5, 0.1): (1.0, 0.9)}
    assert profiles(cells(grid(tmp_path / "own", own).parts)).costs.tolist() == [[4, 2, 1]]
    same = {(name, 4, window, 0.1): (window, 0.9) for name in ("adag", "agn") for window in (5, 10)}
    found = profiles(cells(grid(tmp_path / "same", same | {("agn", 8, 10, 0.1): (1.0, 0.9)}).parts))
    assert sorted(found.costs.tolist()) == [[5, 5], [10, 10]]


def test_optimizers_without_a_server_race_with_those_that_have_one(tmp_path):
    for name, topology in {"averaging": "none", "dpsgd": "ring"}.items():
        folders.write(tmp_path / name, settings=folders.config(name, topology={"name": topology}))
    found = profiles(cells(compare_runs([load(each) for each in tmp_path.iterdir()], target=0.8).parts))
    assert (found.optimizers, found.costs.shape) == (["averaging", "dpsgd"], (1, 2))


@pytest.mark.slow
def test_only_workloads_that_all_ran_on_count(tmp_path):
    plan = {(name, n, 10, 0.1): (1.0, 0.9) for name in ("adag", "agn") for n in (4, 8)}
    table = grid(tmp_path, plan | {("aeasgd", 4, 10, 0.1): (0.5, 0.9)}).profile.set_index("optimizer")
    assert table["workloads"].tolist() == [1, 1, 1]
    assert table.loc["aeasgd", "score"] == 1


def test_profile_without_a_shared_workload_is_empty(tmp_path):
    found = grid(tmp_path, {("adag", 4, 10, 0.1): (1.0, 0.9), ("agn", 8, 10, 0.1): (1.0, 0.9)})
    assert len(found.profile) == 0
    assert len(found.sensitivity) == 0


@pytest.mark.slow
def test_sensitivity_counts_what_is_close_to_the_best(tmp_path):
    finals = {(0.1, 10): 0.9, (0.1, 20): 0.896, (0.01, 10): 0.8, (0.01, 20): 0.79}
    plan = {("adag", 4, window, rate): (1.0, final) for (rate, window), final in finals.items()}
    (row,) = grid(tmp_path, plan).sensitivity.to_dict("records")
    assert (row["settings"], row["best"], row["best_setting"]) == (4, 0.9, "learning_rate=0.1 window=10")
    assert [row[f"within_{x}"] for x in (0.01, 0.05, 0.25, 1)] == [0.25, 0.5, 0.5, 0.75], "of the error 0.1"


def write_losses(folder, name, by_rate, workers=4):
    for rate, losses in by_rate.items():
        for seed, loss in enumerate(losses):
            settings = folders.config(name, seed=seed, workers=workers, local={"name": "sgd", "learning_rate": rate})
            evals = folders.evals(points=2).assign(loss=np.repeat([9.0, loss], 2))
            folders.write(folder / f"{name}-{workers}-{rate}-{seed}", settings=settings, eval_rows=evals)


def read_shares(folder, tolerance):
    table = compare_runs([load(each) for each in folder.iterdir()], metric="loss").sensitivity
    return {(row["optimizer"], row["grid"]): row[f"within_{tolerance}"] for row in table.to_dict("records")}


def test_a_method_that_is_bad_everywhere_is_not_robust(tmp_path):
    write_losses(tmp_path, "agn", {0.1: [1.0], 0.2: [3.0]})
    write_losses(tmp_path, "adag", {0.1: [5.0], 0.2: [5.0]})
    write_losses(tmp_path, "adag", {0.1: [5.0], 0.2: [6.0]}, workers=8)
    assert read_shares(tmp_path, 1) == {("agn", ""): 0.5, ("adag", "workers=4"): 0, ("adag", "workers=8"): 1}


def test_a_setting_within_the_noise_of_the_best_is_close_by_every_tolerance(tmp_path):
    write_losses(tmp_path, "agn", {0.1: [0.9, 1.0, 1.1], 0.2: [1.19] * 3, 0.4: [1.21] * 3})
    assert read_shares(tmp_path, 0.01) == {("agn", ""): pytest.approx(2 / 3)}


def test_a_setting_whose_runs_all_diverged_is_not_the_best(tmp_path):
    for rate, status in ((0.1, "done"), (1.0, "diverged")):
        settings = folders.config(local={"name": "sgd", "learning_rate": rate})
        evals = folders.evals().assign(accuracy=rate)
        folders.write(tmp_path / status, settings=settings, facts=folders.info(status), eval_rows=evals)
    (row,) = compare_runs([load(each) for each in tmp_path.iterdir()]).sensitivity.to_dict("records")
    assert (row["best"], row["best_setting"], row["within_0.05"]) == (0.1, "learning_rate=0.1", 0.5)


@pytest.mark.slow
def test_each_number_of_workers_is_a_grid_of_its_own(tmp_path):
    plan = {("adag", n, 10, rate): (1.0, 0.9) for n in (4, 8) for rate in (0.1, 0.01)}
    found = grid(tmp_path, plan)
    assert found.sensitivity["grid"].tolist() == ["workers=4", "workers=8"]
    ((each, rows),) = found.parts
    assert [grid.values.to_dict("list") for grid in grids(each, rows)] == [{"local.learning_rate": [0.01, 0.1]}] * 2


@pytest.mark.slow
def test_metric_over_workers_and_windows_is_the_best_of_other_settings(tmp_path):
    plan = {("adag", n, w, 0.1): (1.0, n / 10) for n in (4, 8) for w in (5, 10)}
    plan |= {("adag", 4, 5, 0.01): (1.0, 0.95), ("agn", 4, 5, 0.1): (1.0, 0.5)}
    ((each, rows),) = grid(tmp_path, plan).parts
    tables = over_grid(each, rows)
    assert list(tables) == ["adag"]
    np.testing.assert_allclose(tables["adag"], [[0.95, 0.4], [0.8, 0.8]])
    assert (tables["adag"].index.tolist(), tables["adag"].columns.tolist()) == ([4, 8], [5, 10])
