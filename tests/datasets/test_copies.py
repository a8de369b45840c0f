"""A node with its own home and its own copy of the user's files reads the driver's samples."""

import gzip
import pickle
import shutil
from pathlib import Path

import numpy as np
import pandas as pd
import pytest

import distopt
from distopt.config import compose, located, validate
from distopt.datasets.copies import localize_samples
from distopt.datasets.dataset import leaves, whole
from distopt.datasets.settings import LOADERS
from distopt.errors import DataError
from distopt.launchers.ray import actors
from distopt.readers import npz
from distopt.readers.tabular import conversion
from distopt.schema.choices import packaged
from distopt.training.plan.loading import loaded
from tests.readers.images import pictured
from tests.readers.token_files import write_shards

TEXT = "A worker reads what the driver has read. " * 60
FILES = [
    ("text", "plain.txt"),
    ("text", "packed.txt.gz"),
    ("tokens", "data/*_train_*.bin dataset.validation_file=data/*_val_*.bin"),
    ("npz", "arrays.npz held_out=test"),
    ("images", "pictures"),
    ("csv", "table.csv"),
    ("parquet", "table.parquet"),
    ("arrow", "table.arrow"),
    ("jsonl", "documents.jsonl"),
    ("svmlight", "sparse.svm"),
    ("ratings", "ratings.csv"),
]


def enter_home(monkeypatch, home):
    monkeypatch.setenv("HOME", str(home))
    monkeypatch.setenv("XDG_CACHE_HOME", str(home / ".cache"))


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    """The working folder in the driver's home, with files for every reader."""
    folder = tmp_path / "driver" / "project"
    folder.mkdir(parents=True)
    enter_home(monkeypatch, folder.parent)
    monkeypatch.chdir(folder)
    monkeypatch.setattr(npz, "LARGE", 0)
    Path("plain.txt").write_text(TEXT)
    Path("packed.txt.gz").write_bytes(gzip.compress(TEXT.encode()))
    write_shards(train=1000, validation=200)
    x, y = np.random.default_rng(0).normal(size=(40, 2)), np.arange(40) % 2
    np.savez("arrays.npz", train_x=x, train_y=y)
    pictured("pictures")
    table = pd.DataFrame({"a": x[:, 0], "b": x[:, 1], "label": y})
    table.to_csv("table.csv", index=False)
    table.to_parquet("table.parquet")
    table.to_feather("table.arrow")
    Path("documents.jsonl").write_text("".join(f'{{"text": "{i} {TEXT}"}}\n' for i in range(10)))
    Path("sparse.svm").write_text("".join(f"{i % 2} {i + 1}:0.5\n" for i in range(40)))
    Path("ratings.csv").write_text("user,item,rating\n" + "".join(f"{i % 5},{i // 5},{i % 4}\n" for i in range(50)))
    return folder


def load_on_driver(reader, file):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(conversion, "SHARE", 0)  # tables are too large for the driver, but not for the node
        return loaded(located(validate(compose(f"dataset={reader} dataset.file={file}"))))


def move_to_node(monkeypatch, project, place):
    """Leave nothing of the driver's home but a later copy of its project, at the same path or in the node's home."""
    root = project.parents[1]
    project.parent.rename(root / "unreachable")
    enter_home(monkeypatch, root / "node")
    shutil.copytree(root / "unreachable" / "project", root / place / "project", copy_function=shutil.copyfile)
    monkeypatch.chdir(root)


def test_every_reader_of_files_is_tried():
    assert {reader for reader, _ in FILES} == {name for name in LOADERS if "file" in packaged(f"dataset/{name}")}


@pytest.mark.slow
@pytest.mark.parametrize("place", ["driver", "node"], ids=["same path", "own home"])
@pytest.mark.parametrize(("reader", "file"), FILES)
def test_a_copy_gives_the_same_samples(monkeypatch, project, reader, file, place):
    original = load_on_driver(reader, file)
    expected, sent = whole((original.train, original.validation)), pickle.dumps(original)
    move_to_node(monkeypatch, project, place)
    received = localize_samples(pickle.loads(sent))
    np.testing.assert_equal(whole((received.train, received.validation)), expected)
    assert [*map(type, leaves(received.train))] == [*map(type, leaves(original.train))], "what is on disk stays there"


def test_a_shared_disk_is_not_read_again(monkeypatch):
    data = load_on_driver("text", "packed.txt.gz")
    monkeypatch.setattr("distopt.training.plan.loading.load_dataset", None)
    assert localize_samples(data) is data


def test_one_file_may_be_shared_while_the_other_is_a_copy(monkeypatch, project, tmp_path):
    (shared := tmp_path / "shared.txt").write_text(TEXT.upper())
    original = load_on_driver("text", f"plain.txt dataset.validation_file={shared}")
    expected, sent = whole((original.train, original.validation)), pickle.dumps(original)
    move_to_node(monkeypatch, project, "node")
    received = localize_samples(pickle.loads(sent))
    np.testing.assert_equal(whole((received.train, received.validation)), expected)


def test_a_different_or_missing_copy_is_refused(monkeypatch, project):
    data = load_on_driver("text", "plain.txt")
    move_to_node(monkeypatch, project, "driver")
    (project / "plain.txt").write_text(TEXT.upper())
    with pytest.raises(DataError, match=r"dataset.file: .*plain.txt has other content .* an identical copy"):
        localize_samples(data)
    (project / "plain.txt").unlink()
    with pytest.raises(DataError, match=r"driver/project/plain.txt cannot be read .*node/project/plain.txt cannot"):
        localize_samples(data)


@pytest.mark.slow
@pytest.mark.threads
def test_workers_train_on_their_copy(monkeypatch, project, tmp_path):
    overrides = "dataset.file=arrays.npz model=logistic optimizer=synchronous workers=2 steps=3 batch_size=4"
    expected = distopt.run(overrides, output=tmp_path / "results").evals["loss"].tolist()
    store_inputs = actors._store_inputs

    def store_and_move(experiment):
        move_to_node(monkeypatch, project, "node")
        return store_inputs(experiment)

    monkeypatch.setattr(actors, "_store_inputs", store_and_move)
    assert distopt.run(overrides, output=tmp_path / "results").evals["loss"].tolist() == expected
