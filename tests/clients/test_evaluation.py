"""Each client's samples, its metrics, and what a run's folder holds of them."""

import numpy as np
import pandas as pd
import pytest

import distopt
from distopt import cli
from distopt.analysis.comparison.grouping import group
from distopt.datasets import divided
from distopt.datasets.partition import held_out_owners, partition
from distopt.errors import DataError
from distopt.metrics.clients import worst_tenth
from distopt.report.figures.clients import clients_figure
from distopt.training.building import build
from distopt.training.checks.warnings import warnings_of
from distopt.training.evaluation.evaluator import Evaluator
from distopt.training.plan import per_client
from distopt.training.worker.worker_programs import draw_initial_values
from distopt.trees import named
from tests.clients.tools import SIZES, built, configured, users

LABELS = np.repeat(np.arange(10), 60)


def test_a_worker_has_the_samples_of_one_key():
    shards = partition(sum(SIZES), users().keys, 12, "key", 1.0, 0)
    assert [users().keys[shard].tolist() for shard in shards] == [[10 * k] * size for k, size in enumerate(SIZES)]
    with pytest.raises(DataError, match=r"no keys; set dataset\.key"):
        partition(10, None, 2, "key", 1.0, 0)


def test_the_pathological_partition_gives_two_classes_to_most():
    shards = partition(600, LABELS, 50, "pathological", 1.0, 0)
    classes = np.bincount([len({*LABELS[shard]}) for shard in shards])
    assert {len(shard) for shard in shards} == {12}
    assert np.array_equal(np.sort(np.concatenate(shards)), np.arange(600))
    assert len(classes) == 3
    assert classes[2] >= 40


@pytest.mark.parametrize("scheme", ["iid", "label", "dirichlet", "pathological"])
def test_held_out_samples_follow_the_classes_of_their_client(scheme):
    shards, held_out = partition(600, LABELS, 7, scheme, 0.3, 0), np.tile(np.arange(11), 30)
    owner = held_out_owners(shards, LABELS, held_out)
    assert np.array_equal(owner < 0, held_out == 10)
    for k, shard in enumerate(shards):
        own, wanted = (np.bincount(each, minlength=10) for each in (held_out[owner == k], LABELS[shard]))
        assert np.abs(own - wanted / 2).max() < 1


def test_a_part_of_the_held_out_samples_keeps_its_keys():
    whole, part = users(), divided(users(), "test")
    rows = [np.flatnonzero((whole.validation[0] == x).all(axis=1))[0] for x in part.validation[0]]
    assert np.array_equal(part.validation_keys, whole.validation_keys[rows])


def test_held_out_samples_without_keys_are_of_no_user():
    experiment = build(configured("optimizer=fedavg batch_size=2"), users()._replace(validation_keys=None))
    assert set(per_client.owners(experiment.problem.dataset, experiment.problem.shards, "key")["validation"]) == {-1}
    assert set(per_client.owners(experiment.problem.dataset, experiment.problem.shards, "iid")["validation"]) > {
        1,
        5,
        10,
    }
    (warning,) = warnings_of(experiment)
    assert "no held-out sample has the key of a client" in warning


def test_the_worst_tenth_is_rounded_up():
    values = np.arange(11.0)
    assert (worst_tenth(values, "higher"), worst_tenth(values, "lower")) == (0.5, 9.5)


@pytest.mark.slow
@pytest.mark.parametrize("room", [per_client.ROOM, 100])
def test_clients_are_measured_on_their_own_samples(room, monkeypatch):
    monkeypatch.setattr(per_client, "ROOM", room)
    experiment, data = built("optimizer=fedavg"), users()
    params, state, _ = draw_initial_values(experiment)
    bias, kernel = sorted(named(params).values(), key=np.ndim)
    rows = Evaluator(experiment, state)(params, update=0, time_s=0, samples=0)
    for row, (x, y), keys in zip(rows, (data.train, data.validation), (data.keys, data.validation_keys), strict=True):
        logits = x @ kernel + bias
        each = {"loss": np.log(np.exp(logits).sum(axis=1)) - logits[np.arange(len(y)), y], "hit": logits.argmax(1) == y}
        means = pd.DataFrame(each).groupby(keys).mean().drop(index=-1, errors="ignore")
        assert row["client_mean_loss"] == pytest.approx(means["loss"].mean(), rel=1e-5)
        assert row["worst_tenth_loss"] == pytest.approx(means["loss"].nlargest(2).mean(), rel=1e-5)
        assert row["worst_tenth_accuracy"] == pytest.approx(means["hit"].nsmallest(2).mean())
        assert row["client_mean_loss"] != pytest.approx(row["loss"], rel=1e-3)


@pytest.mark.slow
def test_a_run_leaves_a_table_and_a_figure_of_its_clients_and_replays(tmp_path, capsys):
    words = ["launcher=sim", "model=logistic", "optimizer=fedavg", "workers=20", "dataset.partition=dirichlet"]
    words += ["clients.share=0.1", "clients.epochs=1", "epochs=2", "evaluate.clients=true", "evaluate.points=4"]
    assert cli.main(["run", *words, f"output={tmp_path}", "name=run"]) == 0
    run, table = distopt.load(tmp_path / "run"), pd.read_csv(tmp_path / "run" / "clients.csv")
    assert table["train_samples"].tolist() == run.info["shard_sizes"]
    pooled = (table["samples"] * table["accuracy"]).sum() / table["samples"].sum()
    assert pooled == pytest.approx(run.summary["validation_accuracy_final"])
    assert table["accuracy"].mean() == pytest.approx(run.summary["validation_client_mean_accuracy_final"])
    assert (run.folder / "plots" / "clients.png").is_file()
    over, final = clients_figure(group([run])[0].configurations).axes
    assert over.lines[1].get_ydata()[-1] == pytest.approx(run.summary["validation_worst_tenth_accuracy_final"])
    assert final.patches[0].get_data().values.tolist() == sorted(table["accuracy"])
    capsys.readouterr()
    assert cli.main(["replay", str(run.folder)]) == 0
    assert capsys.readouterr().out.startswith("identical")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("names", "written"),
    [(["Oslo", "=Bonn", "007"], ["007", "'=Bonn", "Oslo"]), ([123456789.0, -2.0], ["-2", "123456789"])],
)
def test_the_table_of_clients_names_their_keys(tmp_path, names, written):
    keys = np.repeat(names, 20 * np.arange(1, len(names) + 1))
    x = np.random.default_rng(0).normal(size=len(keys))
    pd.DataFrame({"site": keys, "x": x, "label": (x > 0).astype(int)}).to_csv(tmp_path / "sites.csv", index=False)
    words = ["launcher=sim", "model=logistic", "optimizer=fedavg", f"dataset.file={tmp_path / 'sites.csv'}", "epochs=2"]
    assert cli.main(["run", *words, "dataset.key=site", "dataset.partition=key", f"output={tmp_path}", "name=run"]) == 0
    table = pd.read_csv(tmp_path / "run" / "clients.csv", dtype={"key": str})
    assert table["key"].tolist() == written
    assert (table["train_samples"] + table["samples"]).tolist() == np.unique(keys, return_counts=True)[1].tolist()
