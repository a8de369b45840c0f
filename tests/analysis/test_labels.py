"""A label is a record whose text is its key."""

import copy
import json
import pickle

import pytest
from distopt.compat.labels import read_label

from distopt.analysis.labels import Label
from distopt.report.labels import Names


@pytest.mark.parametrize(
    ("key", "optimizer", "settings", "remark"),
    [
        ("adag", "adag", {}, ""),
        ("one worker", "one worker", {}, ""),
        ("workers=8 cluster=my slow one", "", {"workers": "8", "cluster": "my slow one"}, ""),
        ("/my work/a.py:f model.hidden=[1, 2]", "/my work/a.py:f", {"model.hidden": "[1, 2]"}, ""),
        (
            "agn  compression@compression.commits=int8 (yours)",
            "agn",
            {"compression@compression.commits": "int8"},
            " (yours)",
        ),
        ("local=sgd agn fold=krum", "agn", {"local": "sgd", "fold": "krum"}, ""),
    ],
)
def test_a_stored_key_gives_its_fields_and_stays_the_key(key, optimizer, settings, remark):
    label = read_label(key)
    for same in (label, pickle.loads(pickle.dumps(label)), copy.deepcopy(label)):
        assert (same.optimizer, same.settings, same.remark) == (optimizer, settings, remark)
        assert (json.dumps(same), {key: 1}[same]) == (json.dumps(key), 1)


def test_a_value_that_looks_like_a_setting_stays_one_value():
    label = Label("agn", {"dataset.file": "a local=sgd.csv", "local.name": "muon"}, {"local.name": "local"})
    assert Names().name_contender(label) == "AGN, Muon, file a local=sgd.csv"
    assert label.omit_settings(["dataset.file"]) == "agn local=muon"


def test_the_order_of_a_command_changes_no_title():
    assert {Names().name_contender(key) for key in ("local=sgd agn", "agn local=sgd")} == {"AGN, SGD"}


def test_labels_have_in_common_what_all_say():
    labels = [read_label(key) for key in ("agn window=2 workers=4", "agn window=2 workers=8", "adag window=2")]
    assert (labels[0].intersect(labels[1]), Label.intersect(*labels)) == ("agn window=2", "window=2")
