"""Classes follow the `id2label` of a pretrained head."""

import numpy as np
import pytest

import distopt
from distopt.datasets.dataset import Dataset
from distopt.datasets.heads import match_head
from distopt.datasets.notes import Notes
from distopt.training.plan import teacher
from distopt.training.plan.loading import loaded

LEVELS = ("low", "medium", "high")


def matched(data, head, model):
    notes = Notes()
    return match_head(data, head, model, notes)._replace(warnings=notes.warnings)


def data_of(names, kind="classes"):
    part = np.zeros((len(names), 1)), np.arange(len(names)) if kind == "classes" else np.eye(len(names))
    return Dataset("csv", part, part, (1,), len(names), kind).encoded(classes=names)


@pytest.mark.parametrize(
    ("names", "head", "outputs", "warns"),
    [
        (["High", "LOW", "medium"], LEVELS, ["LOW", "medium", "High"], False),
        (["high", "low"], LEVELS, [*LEVELS], False),
        (["high", "low", "mid"], LEVELS, ["low", "mid", "high"], True),
        (["a", "b", "c"], LEVELS, ["a", "b", "c"], True),
        (["a", "high"], LEVELS, ["a", "high"], False),
        ([0, 1, 2], LEVELS, [0, 1, 2], False),
        ([0, 2], LEVELS, [0, 1, 2], False),
        ([0, 1], LEVELS, [0, 1], False),
        ([0, 1], ("1", "0"), [1, 0], False),
        ([1, 2], ("1", "10", "2"), [1, 10, 2], False),
        ([0, 1, 2], ("1", "2", "3"), [0, 1, 2], False),
    ],
)
def test_each_class_gets_the_output_of_its_name(names, head, outputs, warns):
    found = matched(data_of(names), head, "model")
    assert (found.encoding.classes.tolist(), found.classes, bool(found.warnings)) == (outputs, len(outputs), warns)
    for _, y in (found.train, found.validation):
        assert found.encoding.classes[y].tolist() == names


def test_columns_of_labels_are_reordered():
    found = matched(data_of(["high", "low", "medium"], "labels"), LEVELS, "model")
    assert found.encoding.classes.tolist() == [*LEVELS]
    assert found.train[1].argmax(axis=1).tolist() == [2, 0, 1]


@pytest.mark.slow
def test_a_teacher_with_another_order_of_classes_teaches_them_by_name(tmp_path):
    y = np.arange(60) % 3
    np.savez(tmp_path / "mine.npz", train_x=np.eye(3)[y], train_y=np.array(LEVELS)[y])
    words = "model=logistic launcher=sim optimizer=sequential workers=1 steps=30 local.learning_rate=0.3"
    run = distopt.run(f"{words} evaluate.points=1 dataset.file={tmp_path}/mine.npz output={tmp_path}")
    data = matched(loaded(run.config), LEVELS, "model")
    _, classes, taught = teacher.hear(teacher.bring(data, str(run.folder), run.config["dataset"]), 1).train
    assert (taught.argmax(axis=1) == classes).all()
