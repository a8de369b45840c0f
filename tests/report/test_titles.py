"""Titles of variants, captions, and the table for a paper."""

import json
import re
import shutil
import subprocess
from dataclasses import replace

import pytest
from omegaconf import OmegaConf

import distopt
from distopt.analysis.comparison.experiment import (
    describe_configurations,
    describe_experiment,
    describe_group,
    describe_runs,
    read_setup,
    read_setups,
)
from distopt.analysis.comparison.sources import gather
from distopt.analysis.labels import Label
from distopt.analysis.setups import Setup
from distopt.analysis.tuning.record import Record
from distopt.analysis.tuning.result import TuningResult
from distopt.config import compose, validate
from distopt.report.answer.caption import write_caption
from distopt.report.answer.paper import save_answer
from distopt.report.answer.screen import render_screen
from distopt.report.comparison.compare import compare_runs
from distopt.report.labels import Names, choose_names
from distopt.runs import results
from distopt.schema.choices import descriptions
from distopt.schema.dataset import SCHEMES
from distopt.schema.titles import PARTITION, TITLED
from scripts.tools import folders
from tests.report.comparison.curves import read_statements, read_table, write_run
from tests.search.tuning.made_up import FINAL, score, search


def write_composed(folder, overrides, **options):
    """Write a run with the whole configuration that some overrides give."""
    config = validate(compose(f"launcher=sim optimizer=synchronous {overrides}".split()))
    del config["name"]
    run = write_run(folder, config["optimizer"]["name"], **options, **config)
    if config["optimizer"]["name"] == "sequential":
        (run / "run.json").write_text(json.dumps(folders.info(workers=1)))
    return run


def describe(folder, *runs):
    return describe_experiment(read_setups([results.load(write_composed(folder, overrides)) for overrides in runs]))


@pytest.mark.slow
@pytest.mark.figures
@pytest.mark.parametrize("key", TITLED)
def test_no_first_figure_or_best_table_has_a_packaged_choice_as_key_and_value(tmp_path, capsys, key):
    group = key.removesuffix(".name")
    choices = list(SCHEMES if key == PARTITION else descriptions(group))
    for choice in choices:
        if key == PARTITION:
            write_run(tmp_path, "agn", dataset={"name": "digits", "partition": choice, "alpha": 0.5})
        else:
            write_run(tmp_path, "agn", **{group: read_group(group, choice)})
    table = read_table(tmp_path, capsys, "--table", "best", "--format", "markdown").partition(" - ")[0]
    figure = next(iter(distopt.plot(tmp_path, names=None if key == PARTITION else "overview").values()))
    texts = [text.get_text() for text in figure.findobj(lambda artist: hasattr(artist, "get_text"))]
    assert not re.search(rf"\b{group.rpartition('.')[2]}=", " ".join([table, *texts]))
    titles = [Names().name_heading(Label("", {group: choice})) for choice in choices]
    assert len(set(titles)) == len(choices)


def read_group(group, choice):
    return OmegaConf.to_container(compose([f"{group}={choice}"])[group], resolve=True)


@pytest.mark.slow
def test_a_row_drops_what_all_rows_share_and_gives_the_share_of_top_k(tmp_path, capsys):
    for i, variant in enumerate(["local=muon", "local=adamw"]):
        write_composed(tmp_path, f"optimizer=diloco {variant}", arrival_s=2 + i)
        write_composed(
            tmp_path, f"optimizer=diloco {variant} compression=topk compression.share=0.02", arrival_s=8 + 8 * i
        )
    table = read_table(tmp_path, capsys, "--table", "best", "--format", "markdown")
    assert {"Muon, top-k 2 %", "AdamW, top-k 2 %", "Muon, uncompressed"} <= set(
        re.findall(r"\| ([A-Z][^|]+) \|", table)
    )
    assert read_statements(tmp_path)[0].startswith("Muon (uncompressed) leads.")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("overrides", "phrases"),
    [
        ("dataset.partition=dirichlet dataset.alpha=0.1", ["non-IID (Dirichlet α = 0.1)"]),
        ("compression=topk compression.count=7", ["top-7"]),
        ("compression=both", ["top-k 1 % commits and int8 replies"]),
        ("compression=int8 compression.error_feedback=false", ["int8", "no compression error feedback"]),
        ("cluster=wan cluster.step.seconds=0.5", ["WAN", "steps of 0.5 s"]),
        ("local=sgd local.learning_rate=0.3", ["inner optimizer SGD", "learning rate 0.3"]),
        ("steps=1 epochs=null", ["1 step per worker"]),
        ("local.b1=0.9 local.clip_norm=null compression=none", ["β1 = 0.9", "no inner clip norm", "uncompressed"]),
        ("optimizer=dpsgd optimizer.window=1 evaluate.decay=0.5", ["ring"]),
        ("label_smoothing=0.1 schedule=cosine", ["cosine decay", "label smoothing 0.1"]),
        ("evaluate.points=3 name=mine metric=loss", []),
    ],
)
def test_a_caption_adds_just_the_settings_that_the_user_has_set(tmp_path, overrides, phrases):
    plain = describe(tmp_path, "")
    assert plain == [
        *("digits", "mlp", "4 workers", "homogeneous cluster", "inner optimizer Adam"),
        *("batch size 32", "window 1", "40 epochs"),
    ]
    assert sorted(set(describe(tmp_path, overrides)) - set(plain)) == sorted(phrases)


@pytest.mark.slow
@pytest.mark.parametrize("group", ["cluster", "compression", "local", "schedule", "model", "optimizer"])
def test_no_default_of_a_packaged_choice_is_named_as_a_change(tmp_path, group):
    for choice in descriptions(group):
        run = results.load(write_run(tmp_path, "agn", **{group: read_group(group, choice)}))
        named = [key for key in run.config["request"] if key.startswith(f"{group}.") and not key.endswith(".name")]
        assert named == [], choice


@pytest.mark.slow
def test_a_caption_leaves_a_setting_to_the_rows_if_only_some_have_it(tmp_path):
    streaming = "optimizer=diloco fragments.count=2 fragments.pattern=strided"
    assert "strided pattern" in describe(tmp_path, streaming)
    assert "strided pattern" not in describe(tmp_path, streaming, "optimizer=diloco")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("runs", "phrase"),
    [
        (
            ("optimizer=diloco", "optimizer=slowmo optimizer.learning_rate=1"),
            "outer learning rate 0.7 (diloco) or 1 (slowmo)",
        ),
        (
            (
                "optimizer=diloco compression=int8",
                "optimizer=diloco compression=sparse_loco compression.error_feedback=0.9",
            ),
            "compression error feedback 0.9 (SparseLoCo) or with compression error feedback (int8)",
        ),
    ],
)
def test_a_caption_titles_the_settings_in_which_the_rows_differ(tmp_path, runs, phrase):
    assert phrase in describe_runs([results.load(write_composed(tmp_path, overrides)) for overrides in runs])


@pytest.mark.slow
def test_a_caption_names_nothing_that_had_no_effect(tmp_path):
    shared = "workers=8 dataset.partition=label steps=5"
    alone = describe(tmp_path, f"optimizer=sequential {shared}")
    assert "1 worker" in alone
    assert not [phrase for phrase in alone if re.search("8|IID|window|epoch", phrase)]
    beside = describe(tmp_path, f"optimizer=sequential {shared}", shared)
    names = choose_names(compare_runs(gather([tmp_path])).groups)
    assert [names.name_line(Label(name, {"workers": "8"})) for name in ("sequential", "agn")] == [
        "Sequential SGD",
        "AGN, 8 workers",
    ]
    assert {"8 workers", "non-IID (sorted by label)", "window 1"} <= set(beside)


@pytest.mark.slow
def test_a_caption_says_who_steps_with_which_inner_optimizer(tmp_path):
    assert "inner optimizer Adam (synchronous) or SGD (averaging)" in describe(
        tmp_path, "", "optimizer=averaging local=sgd"
    )
    assert not [phrase for phrase in describe(tmp_path, "", "local=sgd") if "inner" in phrase]


@pytest.mark.slow
@pytest.mark.figures
def test_an_unrelated_run_stays_out_of_the_first_figure(tmp_path):
    for name in ("agn", "adag"):
        write_run(tmp_path, name, workers=2)
        write_run(tmp_path, name, workers=4)
    write_run(tmp_path, "diloco", batch_size=2)
    figure = next(iter(distopt.plot(tmp_path).values()))
    assert {axes.get_title("left") or axes.get_title() for axes in figure.axes} - {""} == {"2 workers", "4 workers"}


@pytest.mark.slow
def test_the_table_of_the_screen_is_saved_with_its_caption_and_compiles(tmp_path):
    runs = tmp_path / "runs"
    runs.mkdir()
    for seed in range(6):
        for i, name in enumerate(["agn", "adag", "diloco"]):
            data = {"name": "digits", "partition": "dirichlet", "alpha": 0.1}
            write_run(runs, name, arrival_s=2 + 5 * i + seed / 10, seed=seed, dataset=data)
    comparison = compare_runs(gather([runs]))
    (tmp_path / "answer.md").write_text("my own")
    save_answer(comparison, tmp_path)
    assert (tmp_path / "answer.md").read_text() == "my own"
    markdown, screen = (tmp_path / "answer.distopt.md").read_text(), render_screen(comparison, [])
    cells = [cell.strip("* ") for line in markdown.splitlines()[-3:] for cell in line.split("|")]
    assert all(cell in screen for cell in cells)
    assert "Dirichlet α = 0.1" in markdown.splitlines()[0]
    if not shutil.which("pdflatex"):
        pytest.skip("needs pdflatex")
    page = r"\documentclass{article}\usepackage{booktabs}\begin{document}\input{answer}\end{document}"
    (tmp_path / "paper.tex").write_text(page)
    subprocess.run(["pdflatex", "-halt-on-error", "paper.tex"], cwd=tmp_path, check=True, capture_output=True)


def test_a_caption_has_the_request_and_not_what_a_search_has_set_for_its_runs(tmp_path):
    of_search = "held_out=test evaluate.average=polynomial stop.metric=accuracy stop.target=0.9 stop.hold=1.5"
    run = results.load(write_composed(tmp_path, of_search))

    def caption_tuning(overrides):
        setup = read_setup(validate(compose(f"launcher=sim {overrides}")), "virtual", is_alone=False)
        searches = [search("synchronous", 0.9, final=(score(0.9, folder=run.folder.name),))]
        record = Record(tmp_path, {"workers": "4", "launcher.name": "sim"}, FINAL, searches)
        tuning = TuningResult(tmp_path, [replace(record, setups={"synchronous": setup})])
        comparison = compare_runs(gather([tuning]))
        (group,) = comparison.groups
        of_figure = describe_configurations(group.configurations)
        return write_caption(comparison.rank(), Names()), describe_group(group), of_figure

    assert [text for text in caption_tuning("") if re.search(r"averag|\bstop|held-out", text)] == []
    assert all("polynomial weight averaging" in text for text in caption_tuning("evaluate.average=polynomial"))
    assert "polynomial weight averaging" in describe_runs([run])


def test_versions_of_a_file_are_told_apart_by_as_few_folders_as_possible(tmp_path):
    for path in ("/home/me/v1/src/mine.py", "/home/me/v2/src/mine.py", "/home/me/old/mine.py"):
        write_run(tmp_path, f"{path}:mine", facts=folders.info(contents={"optimizer.name": path}))
    comparison = compare_runs(gather([tmp_path]))
    save_answer(comparison, tmp_path)
    table = (tmp_path / "answer.md").read_text()
    assert re.findall(r"\| (\S+)/mine.py:mine ", table) == ["old", "v1/src", "v2/src"]
    assert "home" not in table
    assert comparison.rows["optimizer"][0] == "/home/me/old/mine.py:mine", "the keys stay"


@pytest.mark.parametrize(("workload", "title"), [({"optimizer.window": "2"}, ""), ({}, ", window 2")])
def test_a_row_of_a_study_omits_a_setting_that_all_share(tmp_path, workload, title):
    searches = [search("agn", 0.9), search(Label("local_sgd", {"optimizer.window": "2"}), 0.8)]
    record = Record(tmp_path, {"workers": "4", "launcher.name": "sim", **workload}, FINAL, searches)
    names = choose_names(compare_runs(gather([TuningResult(tmp_path, [record])])).groups)
    assert names.name_contender(searches[1].label) == f"Local SGD{title}"


@pytest.mark.slow
def test_a_title_gives_no_share_that_is_chosen_among_several(tmp_path):
    write_run(tmp_path, "agn", arrival_s=18, compression={"name": "none"})
    write_run(tmp_path, "adag", arrival_s=18, compression={"name": "none"})
    for share, arrival_s in ((0.01, 9), (0.1, 2)):
        write_run(tmp_path, "agn", arrival_s=arrival_s, compression={"name": "topk", "share": share})
    assert read_statements(tmp_path)[0].startswith("AGN (top-k) leads.")


def test_a_caption_omits_the_recorded_hash_of_the_data(tmp_path):
    run = write_run(tmp_path, "agn", dataset={"name": "digits", "content": "@78463956"})
    caption = str(describe_experiment(read_setups([results.load(run)])))
    assert "digits" in caption
    assert "78463956" not in caption


OWN_DATA = {"name": "object", "factory": "/home/me/task.py:data"}


@pytest.mark.parametrize(
    ("dataset", "key", "phrase"),
    [
        ({"name": "csv", "file": "/home/me/rows.csv"}, "dataset.file", "file rows.csv"),
        (OWN_DATA | {"kind": "auto"}, "dataset.factory", "task.py:data"),
        (OWN_DATA | {"kind": "numbers"}, "dataset.factory", "kind numbers"),
    ],
    ids=["file", "function", "kind"],
)
def test_a_caption_names_files_and_functions_without_hashes(tmp_path, dataset, key, phrase):
    contents = dict.fromkeys([key, "model.name"], "0123abcd" * 8)
    model = {"name": "/home/me/net.py:Net"}
    run = write_run(tmp_path, "agn", dataset=dataset, model=model, facts=folders.info(contents=contents))
    phrases = describe_experiment(read_setups([results.load(run)]))
    assert {phrase, "net.py:Net"} <= set(phrases)
    assert not re.search("@|0123|/home|object|auto|source_code|factory", " ".join(phrases))


@pytest.mark.slow
def test_a_caption_without_runs_drops_folders_and_hashes_but_no_part_of_a_name():
    conditions = {
        "dataset.name": "object",
        "dataset.factory": "/home/me/task.py:data",
        "model.read_files": "a.json@0123abcd,me@20270104.json@4567abcd",
    }
    assert describe_experiment([Setup(conditions, ["model.read_files"])]) == [
        "task.py:data",
        "read files a.json,me@20270104.json",
    ]


@pytest.mark.parametrize(
    ("only_optimizer", "row", "words"),
    [(None, "DiLoCo (as local SGD), SparseLoCo", "DiLoCo (as local SGD, SparseLoCo)"), ("diloco", *["SparseLoCo"] * 2)],
)
def test_a_special_case_is_said_of_the_optimizer_and_not_of_its_variant(only_optimizer, row, words):
    label, names = Label("diloco", {"compression": "sparse_loco"}), Names(only_optimizer=only_optimizer)
    assert names.name_as_run(label, {"": ["averaging"]}) == row
    assert names.name_in_sentence(label, cases=["averaging"]) == words
