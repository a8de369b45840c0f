"""A value that the user has typed is in the caption or in a label, and nothing is in a caption that some row lacks."""

import json
import re
import shutil
from pathlib import Path

import pytest
from omegaconf import OmegaConf

import distopt
from distopt.analysis.comparison.experiment import describe_group, describe_runs, read_setup
from distopt.analysis.comparison.grouping import PARSING
from distopt.analysis.comparison.sources import gather
from distopt.analysis.labels import Label
from distopt.analysis.setups import Setup
from distopt.analysis.tuning import record
from distopt.analysis.tuning.result import TuningResult, assembled
from distopt.analysis.tuning.tuned import Trial
from distopt.config import compose
from distopt.migrations.tunings import upgrade_record
from distopt.report.answer.caption import write_caption
from distopt.report.answer.screen import render_screen
from distopt.report.comparison.compare import compare_runs
from distopt.report.labels import Names, choose_names
from distopt.schema import SETTINGS, Affects, affects
from distopt.schema.overrides import Overrides
from distopt.settings import flat
from scripts.tools import folders
from tests.report.comparison.curves import write_run
from tests.search.tuning.made_up import FINAL, TIME, search

#: together they have every declared setting that is no choice, but for those of other readers and methods
CHOICES = [
    "launcher=sim optimizer=diloco compression=topk schedule=cosine fold=krum attack=sign_flip",
    "launcher=sim optimizer=choco topology=torus local=muon model=gpt dataset=text",
    "launcher=ray optimizer=fedopt compression=both dataset=csv model=resnet",
]
ONE, OTHER = 371, 593  # that no default has


def read_config(overrides):
    return OmegaConf.to_container(compose(overrides), resolve=True)


def list_cases():
    """Yield each setting that affects results once, after overrides under which it acts."""
    seen = set()
    for choices in CHOICES:
        for key in flat(read_config(choices)):
            if key not in seen and affects(key, Affects.ROW) and not key.endswith(".name"):
                seen.add(key)
                needs = SETTINGS[key].needs[:1] if key in SETTINGS else ()
                yield key, " ".join([choices, *(need if "=" in need else f"{need}=2" for need in needs)])


def test_the_choices_have_all_settings_outside_the_groups_of_methods_models_and_data():
    covered = {key for choices in CHOICES for key in flat(read_config(choices))}
    own_groups = ("optimizer", "local", "compression", "fold", "topology", "model", "dataset")
    declared = {key for key in SETTINGS if affects(key, Affects.ROW) and not key.startswith(own_groups)}
    assert {key for key in declared - covered if not any(each.startswith(f"{key}.") for each in covered)} == set()


def store_sweep(folder, configs):
    folder.mkdir()
    for i, config in enumerate(configs):
        clock = "virtual" if config["launcher"]["name"] == "sim" else "wall"
        folders.write(folder / str(i), settings=config, facts=folders.info(clock=clock))
    return compare_runs(gather([folder]))


def store_tuning_without_runs(folder, configs, goal=FINAL, **fields):
    """Return the comparison of a tuning whose contenders have some configurations, by their labels."""
    setups = {}
    for label, config in configs.items():
        setups[label] = read_setup(config, "virtual" if config["launcher"]["name"] == "sim" else "wall", is_alone=False)
    searches = [search(label, 0.9, **{"chosen": Overrides(), "trials": (), **fields}) for label in configs]
    folder.mkdir(exist_ok=True)
    record.write(record.Record(folder, record.workload_of([*configs.values()]), goal, searches, setups=setups))
    return open_tuning(folder)


def open_tuning(folder):
    return compare_runs(gather([TuningResult(folder, record.read(folder))]))


def list_captions(comparison):
    names = choose_names(comparison.groups)
    return [write_caption(comparison.rank(), names), describe_group(comparison.groups[0], names.name_in_sentence)]


def name_rows(comparison):
    names = choose_names(comparison.groups)
    return " ".join(names.name_contender(label) for group in comparison.groups for label in (group.name, *group.labels))


def find_values(text):
    return [value for value in (ONE, OTHER) if str(value) in text.replace(",", "")]


@pytest.mark.slow
def test_a_typed_value_is_in_the_caption_if_all_rows_have_it_and_else_in_their_labels(tmp_path):
    faults = {}
    for i, (key, overrides) in enumerate(list_cases()):
        one, other = (read_config(f"{overrides} {key}={value}") for value in (ONE, OTHER))
        tuning = store_tuning_without_runs(tmp_path / f"{i}-tuning", {Label(one["optimizer"]["name"]): one})
        sweep = store_sweep(tmp_path / f"{i}-sweep", [one, other])
        runs = [run for group in sweep.groups for run in group.runs]
        texts = *list_captions(tuning), *sorted(describe_runs([run]) for run in runs)
        texts += write_caption(sweep.rank(), Names()), name_rows(sweep)
        expected = [[ONE], [ONE], [ONE], [OTHER], [], [ONE, OTHER]]
        if key in PARSING:  # both runs have read the same samples, so one only repeats the other
            texts, expected = texts[:2], expected[:2]
        if [*map(find_values, texts)] != expected:
            faults[key] = texts
    assert faults == {}, "\n".join(f"{key}: {texts}" for key, texts in faults.items())


@pytest.mark.slow
def test_a_tuning_without_runs_says_whose_a_setting_is(tmp_path):
    shared = "launcher=sim optimizer=synchronous compression"
    configs = {
        Label("synchronous", {"compression": "int8"}): read_config(f"{shared}=int8"),
        Label("synchronous", {"compression": "topk"}): read_config(f"{shared}=topk compression.share=0.002"),
    }
    comparison = store_tuning_without_runs(tmp_path / "compressors", configs)
    assert not re.search("int8|top-k", " ".join(list_captions(comparison)))
    assert name_rows(comparison).split() == ["Int8", "Top-k", "0.2", "%"]

    configs = {Label("diloco"): read_config("launcher=sim optimizer=diloco optimizer.momentum=0.5")}
    configs[Label("agn")] = read_config("launcher=sim optimizer=agn")
    for caption in list_captions(store_tuning_without_runs(tmp_path / "optimizers", configs)):
        assert "momentum 0.5 (DiLoCo)" in caption


@pytest.mark.slow
def test_a_tuning_has_the_budget_of_its_goal_and_nothing_that_it_has_searched(tmp_path):
    configs = {Label("diloco"): read_config("launcher=sim optimizer=diloco optimizer.momentum=0 epochs=7")}
    trials = (Trial(Overrides({"optimizer.window": 3, "local": "sgd", "optimizer.momentum": 0}), ()),)
    for caption in list_captions(store_tuning_without_runs(tmp_path, configs, TIME, trials=trials)):
        assert "a budget of 100 s" in caption
        assert "momentum 0" in caption
        assert not re.search("epoch|window|Adam", caption)


def test_tunings_of_one_folder_keep_their_own_setups(tmp_path):
    workload = {"workers": "4", "launcher.name": "sim"}
    for name, momentum in (("diloco", "0.5"), ("slowmo", "0.7")):
        setup = Setup({"workers": "3", "optimizer.momentum": momentum}, ["optimizer.momentum"])
        record.write(record.Record(tmp_path, workload, FINAL, [search(name, 0.9)], setups={name: setup}))
    (tuning,) = assembled(record.read(tmp_path))
    phrases = describe_group(compare_runs(gather([tuning])).groups[0]).split(" · ")
    assert phrases[:2] == ["3 workers", "momentum 0.5 (diloco) or 0.7 (slowmo)"]


def test_a_tuning_of_an_earlier_release_names_what_its_workload_tells(tmp_path):
    workload = {"dataset.name": "csv", "dataset.partition": "key", "workers": "4", "launcher.name": "sim"}
    workload |= {"batch_size": "32", "label_smoothing": "0.1", "on_bad_commit": "stop", "local": "sgd"}
    record.write(record.Record(tmp_path, workload, FINAL, [search("agn", 0.9)]))
    stored = json.loads((tmp_path / record.NAME).read_text())
    del stored["tunings"][0]["setups"]
    stored["tunings"][0]["request"] = {"evaluate.samples": "10000", "evaluate.average": "ema"}
    (tmp_path / record.NAME).write_text(json.dumps(stored))
    assert describe_group(open_tuning(tmp_path).groups[0]).split(" · ") == [
        *("csv", "non-IID (by key)", "inner optimizer SGD", "batch size 32"),
        *("label smoothing 0.1", "ema weight averaging", "simulated time", "tuned"),
    ]


def test_a_study_of_an_earlier_release_gives_no_shared_value_to_a_method_that_has_its_own(tmp_path):
    workload = {"workers": "4", "launcher.name": "sim", "local": "sgd", "compression": "int8"}
    searches = [search("agn", 0.9), search(Label("adag", {"compression": "topk"}), 0.9)]
    stored = json.loads(json.dumps(record.to_json(record.Record(tmp_path, workload, FINAL, searches)), default=list))
    del stored["setups"]
    stored["study"] = {"fixed": {"agn": "local=adam"}}
    setups = [Setup.from_json(setup) for setup in upgrade_record(stored)["setups"].values()]
    assert [(setup.settings["local.name"], setup.settings["compression.name"]) for setup in setups] == [
        ("adam", "int8"),
        ("sgd", "topk"),
    ]


@pytest.mark.slow
def test_a_real_tuning_keeps_its_caption_without_runs_and_its_secret(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("TOKEN", "hunter2")
    Path("rows.csv").write_text("shop,x,label\n" + "".join(f"{i % 3},{i % 7 / 7},{i % 2}\n" for i in range(60)))
    Path("mine.py").write_text(
        "from distopt.optimizers.averaging import averaging\n\ndef mine(token='none'):\n    return averaging()\n"
    )
    data = "dataset.file=rows.csv dataset.key=shop dataset.partition=key model=logistic batch_size=4 steps=4"
    methods = ["optimizer=./mine.py,sequential", "optimizer.token=${oc.env:TOKEN}"]
    tuning = distopt.tune([*f"launcher=sim {data} trials=2 seeds=1 final_seeds=1".split(), *methods])
    with_runs = list_captions(open_tuning(tuning.folder))[1]
    for run in tuning.folder.glob("*/run.json"):
        shutil.rmtree(run.parent)
    assert list_captions(open_tuning(tuning.folder))[1] == with_runs
    assert {"3 workers", "file rows.csv", "token ${oc.env:TOKEN} (mine)"} <= set(with_runs.split(" · "))
    assert "hunter2" not in (tuning.folder / record.NAME).read_text()
    assert set(tuning.table["workers"]) == {3}


def write_model(folder, norm, weights):
    facts = folders.info(contents={"model.loaded_weights": weights * 32})
    write_run(folder, "agn", facts=facts, model={"name": "net:Net", "norm": norm})


def test_weights_are_called_loaded_only_where_nothing_else_tells_models_apart(tmp_path):
    write_model(tmp_path, "batch", "1")
    write_model(tmp_path, "group", "2")
    assert [group.name for group in compare_runs(gather([tmp_path])).groups] == ["norm=batch", "norm=group"]
    places = compare_runs(gather([tmp_path])).rank().places
    assert sorted(place.name for place in places) == ["agn norm=batch", "agn norm=group"]
    write_model(tmp_path, "group", "3")
    assert [len(group.setting) for group in compare_runs(gather([tmp_path])).groups] == [1, 2, 2]


def test_simulated_runs_are_called_so_also_beside_real_ones_and_without_times(tmp_path):
    write_run(tmp_path, "agn", metric="loss")
    assert ", simulated." in write_caption(compare_runs(gather([tmp_path])).rank(False), Names())
    write_run(tmp_path, "agn", metric="loss", facts=folders.info(clock="wall"))
    screen = render_screen(compare_runs(gather([tmp_path])), [])
    assert "simulated" in screen.lower()
    assert "virtual" not in screen
