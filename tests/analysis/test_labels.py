"""A label is a record whose text is its key."""

import copy
import json
import pickle
import shlex

import pandas as pd
import pytest

import distopt
from distopt.analysis.comparison.compare import compare_runs
from distopt.analysis.comparison.sources import gather
from distopt.analysis.labels import Label, find_label, index_labels
from distopt.analysis.names import match_settings, resolved
from distopt.analysis.tuning import record
from distopt.cli import main
from distopt.report.labels import Names, choose_names
from distopt.schema.overrides import Overrides
from scripts.tools import folders

VALUES = ["a b", "a, b", "f (x)", "a=b", "x local=sgd", "[1, 2] (yours)"]
DIGITS = "launcher=sim dataset=digits model=logistic epochs=null workers=2 steps=10"


@pytest.mark.parametrize("value", VALUES)
def test_a_label_keeps_its_fields_and_stays_the_key(value):
    label = Label("my one", {"model.note": value}, {"model.note": "note"}, " (yours)")
    in_frame = pd.DataFrame({"key": [label]}).groupby("key").size().index[0]
    stored = Label.from_json(json.loads(json.dumps(label.to_json())))
    for same in (
        pickle.loads(pickle.dumps(label)),
        copy.deepcopy(label),
        stored,
        find_label(in_frame, index_labels([label])),
    ):
        assert (same.optimizer, same.settings, same.remark) == ("my one", {"model.note": value}, " (yours)")
        assert {f"my one note={value} (yours)": 1}[same] == 1


@pytest.mark.parametrize("field", [{"optimizer": 1}, {"settings": {"a": 1}}, {"text": None}, {"other": ""}])
def test_damaged_fields_are_refused(field):
    with pytest.raises(TypeError):
        Label.from_json(Label("agn").to_json() | field)


@pytest.mark.slow
@pytest.mark.parametrize("value", VALUES)
def test_typed_names_and_titles_follow_from_the_fields(value, tmp_path, capsys):
    for i, (optimizer, note) in enumerate([("agn", value), ("agn", "plain"), ("adag", "plain")]):
        settings = folders.config(optimizer)
        settings["local"] = {**settings["local"], "note": note}
        folders.write(tmp_path / str(i), settings=settings)
    comparison = compare_runs(gather([tmp_path]), reference=f"agn  note={value}")
    (key,) = set(comparison.rows["reference"])
    assert choose_names(comparison.groups).name_contender(key) == f"AGN, inner note {value}"
    assert main(["compare", str(tmp_path), "--format", "markdown", "--label", f"AGN note={value}", "Ours"]) == 0
    assert capsys.readouterr().out.count("| Ours") == 1


def test_a_typed_file_may_have_its_folder():
    label = Label("signum", {"local": "inner.py:lion"})
    assert match_settings("signum local=/my work/inner.py:lion", label) == "signum"
    assert match_settings("signum local=other_inner.py:lion", label) is None
    assert resolved("./mine.py:signum local=./inner.py:lion", ["signum", label]) is label


@pytest.mark.slow
@pytest.mark.parametrize("has_record", [True, False])
def test_a_study_stores_the_fields_in_result_record_and_journal(tmp_path, monkeypatch, has_record):
    value = "a local=b, (c)"
    monkeypatch.chdir(tmp_path)
    (tmp_path / "mine.py").write_text(
        "from distopt.optimizers.agn import agn\n\ndef mine(note=''):\n    return agn()\n"
    )
    entry = "./mine.py " + shlex.quote(f"optimizer.note='{value}'")
    study = {"optimizers": [entry], "workloads": {"digits": f"{DIGITS} target=0.02"}, "output": "out"}
    (tmp_path / "study.yaml").write_text(json.dumps(study | {"trials": 1, "seeds": 1, "final_seeds": 1}))
    result = distopt.tune("study.yaml")
    assert {type(name) for name in result.optimizers} == {str}
    if not has_record:
        (tmp_path / "out" / "digits" / record.NAME).unlink()
    for folder in ("out", "out/digits"):
        (tuning,) = gather([folder]).tunings
        (label,) = tuning.contenders
        assert (label.optimizer, label.settings) == ("mine", {"optimizer.note": f"'{value}'"})


def test_a_value_that_looks_like_a_setting_stays_one_value():
    label = Label("agn", {"dataset.file": "a local=sgd.csv", "local.name": "muon"}, {"local.name": "local"})
    assert Names().name_contender(label) == "AGN, Muon, file a local=sgd.csv"
    assert label.omit_settings(["dataset.file"]) == "agn local=muon"


def test_the_order_of_a_command_changes_no_title():
    for line, key in [("local=sgd optimizer=agn", "local=sgd agn"), ("optimizer=agn local=sgd", "agn local=sgd")]:
        label = Label.from_overrides(Overrides.parse(line))
        assert (label, Names().name_contender(label)) == (key, "AGN, SGD")


def test_labels_have_in_common_what_all_say():
    labels = [*(Label("agn", {"window": "2", "workers": count}) for count in "48"), Label("adag", {"window": "2"})]
    assert (labels[0].intersect(labels[1]), Label.intersect(*labels)) == ("agn window=2", "window=2")
