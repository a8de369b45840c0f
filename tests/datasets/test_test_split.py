"""`held_out=test` is the data's own test split, if they have one beside that for validation."""

import contextlib
from pathlib import Path

import numpy as np
import pytest
from PIL import Image

import distopt
from distopt import config as configuration
from distopt.config import compose, validate
from distopt.runner.contents import hash_inputs
from distopt.training.plan.loading import loaded, reusing

SIZES = {"train": 40, "validation": 10, "test": 14}


def list_samples(split):
    """The second feature is the size of the split. Only in the test split are the labels flipped."""
    size = SIZES[split]
    return [(np.float32([i % 2 - 0.5, size / 1000]), (i + (split == "test")) % 2) for i in range(size)]


def mapping():
    return {split: list_samples(split) for split in reversed(SIZES)}


def triple():
    return tuple(map(list_samples, SIZES))


def without_validation():
    return {split: list_samples(split) for split in ("train", "test")}


def configure(words, part):
    return validate(compose(f"launcher=sim model=logistic {words} held_out={part}"))


def count_held_out(words):
    """Return the samples of each part, in the order in which a tuning asks for them, and then of the default."""
    return [len(loaded(configure(words, part)).validation[1]) for part in ("validation", "test", "validation", "null")]


@pytest.mark.parametrize("is_kept", [False, True])
@pytest.mark.parametrize(
    ("factory", "sizes"),
    [("mapping", [10, 14, 10, 10]), ("triple", [10, 14, 10, 10]), ("without_validation", [7, 7, 7, 14])],
)
def test_a_python_data_set_is_halved_only_without_both_splits(factory, sizes, is_kept):
    with reusing(configuration.contents) if is_kept else contextlib.nullcontext():
        assert count_held_out(f"dataset={__name__}:{factory}") == sizes


@pytest.mark.parametrize(
    ("validation", "sizes"),
    [("null", [10, 14, 10, 10]), ("all/val", [10, 14, 10, 10]), ("all/test", [7, 7, 7, 14])],
)
def test_so_is_a_folder_of_images(tmp_path, monkeypatch, validation, sizes):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    rng = np.random.default_rng(0)
    for name, size in zip(("train", "val", "test"), SIZES.values(), strict=True):
        for i in range(size):
            path = Path("all", name, "ab"[i % 2], f"{i}.png")
            path.parent.mkdir(parents=True, exist_ok=True)
            Image.fromarray(rng.integers(256, size=(4, 4), dtype=np.uint8)).save(path)
    assert count_held_out(f"dataset=images dataset.file=all dataset.validation_file={validation}") == sizes


def test_a_run_is_identified_by_the_split_that_it_evaluates(monkeypatch):
    def hash_samples():
        return [hash_inputs(configure(f"dataset={__name__}:mapping", part))["dataset.content"] for part in parts]

    parts = "validation", "test"
    before = hash_samples()
    monkeypatch.setitem(SIZES, "test", 16)
    assert [old == new for old, new in zip(before, hash_samples(), strict=True)] == [True, False]


@pytest.mark.slow
def test_a_tuning_chooses_on_the_validation_split_and_reports_on_the_test_split(tmp_path):
    words = f"launcher=sim model=logistic dataset={__name__}:mapping optimizer=synchronous workers=2 batch_size=4"
    words += f" steps=30 local.learning_rate=0.1 trials=1 seeds=1 final_seeds=1 processes=1 output={tmp_path}"
    distopt.tune(words)
    runs = [distopt.load(path.parent) for path in tmp_path.rglob("run.json")]
    accuracies = {run.config["held_out"]: run.summary["validation_accuracy_final"] for run in runs}
    assert accuracies == {"validation": 1, "test": 0}
    made = distopt.compare(tmp_path)
    assert made["final"].tolist() == [0]
