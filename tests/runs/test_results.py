import json

import numpy as np
import pytest

from distopt.errors import ResultsError
from distopt.runs.results import load, load_all
from distopt.runs.summary import summarize
from distopt.system.files.lock import Lock
from scripts.tools import folders


def test_load_gives_back_what_was_written(tmp_path):
    run = load(folders.write(tmp_path / "a", settings=folders.config("agn", seed=3)))
    assert (run.optimizer, run.seed, run.status, run.finished) == ("agn", 3, "done", True)
    assert len(run.commits) == 200
    assert run.evals["split"].unique().tolist() == ["train", "validation"]
    assert run.summary["updates"] == 200


def test_summary_file_counts_where_there_is_one(tmp_path):
    folder = folders.write(tmp_path / "a")
    (folder / "summary.json").write_text(json.dumps({"updates": 7}))
    assert load(folder).summary == {"updates": 7}


def test_summarize_against_known_numbers():
    commits = folders.commits(workers=4, updates=200)
    evals = folders.evals()
    summary = summarize(commits, evals, folders.info(train_s=1.0, workers=5))
    known = {"updates": 200, "commits": 200, "samples": 64000, "epochs": 64, "time_s": 20, "samples_per_s": 3200}
    known |= {"bytes_up": 200_000, "bytes_down": 600_000, "server_busy": 0.25, "worker_wait": 0.25}
    assert {key: summary[key] for key in known} == pytest.approx(known)
    assert summary["commits_per_worker_min"] == 0  # the fifth worker never committed
    assert summary["staleness_mean"] == pytest.approx(commits["staleness"].mean())
    assert summary["distance_max"] == pytest.approx(0.01 * commits["staleness"].max())
    validation = evals[evals["split"] == "validation"]
    assert summary["validation_accuracy_best"] == validation["accuracy"].max()
    assert summary["validation_loss_final"] == validation["loss"].iloc[-1]
    json.dumps(summary, allow_nan=False)


@pytest.mark.parametrize(
    ("facts", "settings", "rate"),
    [
        ({}, {}, 40_000),
        ({}, {"cluster": {"network": {"collective": "ring"}}}, 10_000),
        ({"clock": "wall"}, {"cluster": {"network": {"collective": "ring"}}}, 40_000),
        ({"clock": "wall"}, {"launcher": {"exchange": "allreduce"}}, 10_000),
        ({"peering": {"meetings": False}}, {}, 10_000),
        ({"peering": {"meetings": True}}, {}, 40_000),
    ],
)
def test_bytes_per_second_count_each_message_once(facts, settings, rate):
    """A commit has 1000 bytes up and 3000 down, and there are ten in a second."""
    summary = summarize(folders.commits(), folders.evals(), folders.info(**facts), settings)
    assert summary["bytes_per_s_mean"] == pytest.approx(rate)


def test_workers_that_add_up_among_themselves_send_each_message_once(tmp_path):
    ring = {"name": "homogeneous", "network": {"collective": "ring"}}
    commits = folders.commits().assign(bytes_down=1000)
    run = load(folders.write(tmp_path / "a", settings=folders.config(cluster=ring), commit_rows=commits))
    assert (run.sent[-1], run.summary["bytes_per_s_mean"]) == pytest.approx((200_000, 10_000))


def test_summarize_of_a_diverged_run_is_valid_json():
    evals = folders.evals()
    evals.loc[evals.index[-2:], ["loss", "accuracy"]] = np.nan
    summary = summarize(folders.commits(), evals, folders.info("diverged"))
    assert summary["validation_loss_final"] is None
    assert summary["validation_loss_best"] > 0
    json.dumps(summary, allow_nan=False)


def test_summarize_without_commits():
    summary = summarize(folders.commits(updates=0), folders.evals().head(0), folders.info("failed"))
    assert (summary["updates"], summary["samples"], summary["staleness_mean"]) == (0, 0, None)
    assert summary["samples_per_s"] is None


def test_runs_are_ordered_by_name_and_each_is_read_once(tmp_path):
    for name in ("x/b", "y/a", "x/c"):
        folders.write(tmp_path / name)
    (tmp_path / "x/b/plots").mkdir()
    runs, problems = load_all([tmp_path, tmp_path / "x/b"])
    assert ([run.folder.name for run in runs], problems) == (["a", "b", "c"], [])


@pytest.mark.parametrize("cut", [1.0, 0.999, 0.6])
def test_a_run_that_broke_off_is_read_up_to_its_last_complete_batch(tmp_path, cut):
    folder = folders.write(tmp_path / "a", facts=folders.info("running"))
    whole = folders.commits()
    (folder / "commits.parquet").unlink()
    path = folders.stream(folder / "commits.arrow", whole, batches=10)
    content = path.read_bytes()
    path.write_bytes(content[: int(cut * len(content))])
    rows = len(load(folder).commits)
    assert rows % 20 == 0
    assert 80 <= rows <= 200
    assert load(folder).summary["commits"] == rows


def test_a_run_that_broke_off_before_its_first_record_is_empty(tmp_path):
    folder = folders.write(tmp_path / "a", facts=folders.info("failed"))
    for name in ("commits", "evals"):
        (folder / f"{name}.parquet").unlink()
    (folder / "commits.arrow").write_bytes(b"")
    run = load(folder)
    assert (len(run.commits), len(run.evals)) == (0, 0)


def damage(folder, name, content):
    (folder / name).unlink()
    if content is not None:
        (folder / name).write_bytes(content)


@pytest.mark.parametrize(
    ("name", "content"),
    [
        ("run.json", None),
        ("run.json", b'{"status": "do'),
        ("run.json", b"[]"),
        ("run.json", b'{"schema": 1}'),
        ("config.yaml", None),
        ("config.yaml", b"a: [1,"),
        ("config.yaml", b"\xff\xfe\x00"),
        ("evals.parquet", None),
        ("evals.parquet", b"PAR1 not parquet"),
        ("commits.parquet", b""),
    ],
)
def test_damage_is_named_and_the_other_runs_are_read(tmp_path, name, content):
    folders.write(tmp_path / "good")
    damage(folders.write(tmp_path / "bad"), name, content)
    runs, problems = load_all([tmp_path])
    assert [run.folder.name for run in runs] == ["good"]
    assert len(problems) == 1
    assert str(tmp_path / "bad" / name) in problems[0]


@pytest.mark.parametrize(
    ("name", "key"), [("run.json", "workers"), ("config.yaml", "evaluate"), ("config.yaml", "stop")]
)
def test_a_missing_key_that_comparisons_read_is_named(tmp_path, name, key):
    file = folders.write(tmp_path / "a") / name
    file.write_text(file.read_text().replace(key, f"x{key}"))
    with pytest.raises(ResultsError, match=f"{name}: has no {key}; delete the folder"):
        load(file.parent)


def test_missing_column_is_named(tmp_path):
    folder = folders.write(tmp_path / "a", eval_rows=folders.evals().drop(columns="split"))
    with pytest.raises(ResultsError, match="split"):
        load(folder)


def test_folders_without_a_run_are_named(tmp_path):
    (tmp_path / "empty").mkdir()
    (tmp_path / "sweep/abandoned").mkdir(parents=True)
    folders.write(tmp_path / "sweep/good")
    runs, problems = load_all([tmp_path / "empty", tmp_path / "sweep", tmp_path / "nowhere"])
    assert len(runs) == 1
    assert len(problems) == 3
    assert all(any(name in line for line in problems) for name in ("empty", "abandoned", "nowhere"))


def test_a_folder_of_runs_is_not_taken_for_a_damaged_one(tmp_path):
    folders.write(tmp_path / "good")
    with pytest.raises(ResultsError, match=f"^{tmp_path}: no run there; give what `results:` named$"):
        load(tmp_path)


def test_a_run_that_nobody_writes_any_more_is_interrupted(tmp_path):
    folder = folders.write(tmp_path / "a", facts=folders.info("running"))
    assert (load(folder).status, load(folder).info["reason"]) == ("interrupted", "its process is gone")
    lock = Lock(folder)
    assert load(folder).status == "running"
    lock.release()
    assert load(folder).status == "interrupted"
