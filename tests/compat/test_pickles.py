"""The objects of a notebook that a stored run has pickled load, although distopt's classes have moved or changed."""

import copyreg
import pickle

import pytest

from distopt.migrations.pickles import load_pickle
from distopt.rules import Synchrony
from distopt.tasks import Task


class TaskOf011:
    """Pickles as a task with the field `widens_loops`."""

    __class__ = Task

    def __reduce_ex__(self, protocol):
        return copyreg.__newobj__, (Task, *range(25), True)


def test_a_class_that_has_moved_is_found_by_its_public_name():
    assert load_pickle(b"cdistopt.synchrony\nSynchrony\n.") is Synchrony
    with pytest.raises(ModuleNotFoundError):
        load_pickle(b"celsewhere\nSynchrony\n.")


def test_a_task_loses_its_retired_field():
    task = load_pickle(pickle.dumps(TaskOf011()))
    assert type(task) is Task
    assert task[:25] == tuple(range(25))
