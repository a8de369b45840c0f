"""The tuned final loss at equal samples and equal global batch, from a command line or a study's file."""

import json
import re
from pathlib import Path

import pandas as pd
import pytest
from scipy.stats import ttest_rel

import distopt
from distopt.analysis.comparison.sources import gather
from distopt.cli import main
from distopt.config import compose, validate
from distopt.config.request import parse_request
from distopt.errors import ConfigError
from distopt.report.answer.commands import list_commands
from distopt.report.comparison.compare import compare_runs
from distopt.report.labels import choose_names
from distopt.runs.results import load_all
from distopt.search.study.agenda import plan_agenda
from distopt.search.study.curves import find_varied_number
from distopt.search.tune import build_workloads, plan_command, plan_study

SHARED = "launcher=sim model=logistic local=sgd epochs=2 metric=loss processes=1"
STANDARD = f"{SHARED} global_batch_size=16 optimizer=diloco,synchronous"


@pytest.fixture
def in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def list_searches(workloads):
    return {(each.label, each.overrides) for workload in workloads for each in workload.contenders}


@pytest.mark.slow
@pytest.mark.usefixtures("in_empty_folder")
@pytest.mark.parametrize(
    ("words", "searches"),
    [
        ("workers=1,2,4", 1),
        ("workers=2,4 by=optimizer.window optimizer.window=2,8", 1),
        ("workers=2,4 by=global_batch_size global_batch_size=16,32", 2),
        ("workers=2,4 target=0.5", 2),
        ("workers=2,4 epochs=null stop.seconds=1", 2),
        ("workers=2,4 dataset.partition=dirichlet", 2),
        ("workers=2,4 compression=topk", 2),
        ("workers=2,4 model=resnet model.norm=batch", 2),
        ("workers=2,4 global_batch_size=null", 2),
    ],
)
def test_synchronous_sgd_is_searched_once_where_the_workers_do_not_matter(words, searches):
    workloads = build_workloads(parse_request(f"{STANDARD} {words}"))
    assert sum(label.startswith("synchronous") for label, _ in list_searches(workloads)) == searches


@pytest.mark.slow
@pytest.mark.usefixtures("in_empty_folder")
@pytest.mark.parametrize(
    ("optimizers", "windows"),
    [
        ("synchronous,diloco", [[1, 4], [1, 16]]),
        ("synchronous", [[4], [16]]),
        ("'synchronous optimizer.window=2,diloco'", [[2, 4], [2, 16]]),
        ("\"'synchronous optimizer.window=2',diloco\"", [[2, 4], [2, 16]]),
    ],
)
def test_a_curve_over_the_window_never_enlarges_the_batch_of_a_baseline(optimizers, windows):
    workloads = build_workloads(
        parse_request(f"{SHARED} optimizer={optimizers} by=optimizer.window optimizer.window=4,16")
    )
    assert [[each.config().optimizer.window for each in workload.contenders] for workload in workloads] == windows


@pytest.mark.slow
@pytest.mark.usefixtures("in_empty_folder")
def test_a_file_and_a_command_line_plan_the_same_searches():
    methods = ["synchronous local.learning_rate=0.5", "diloco local.learning_rate=choice(0.1,0.3)"]
    runs = f"{SHARED} optimizer.window=4,16 workers=2,4 seed=0"
    study = {"optimizers": methods, "workloads": {"all": runs}, "by": ["optimizer.window"], "target": None}
    Path("same.yaml").write_text(json.dumps(study))
    command = plan_command([*runs.split(), "by=optimizer.window", f"optimizer={','.join(methods)}"], None)
    file = plan_study("same.yaml", [], None)
    assert plan_agenda(file).describe_runs() == plan_agenda(command).describe_runs()
    searched = [list_searches(each.build_curve(name)) for each, name in ((command, ""), (file, "all"))]
    of_command, of_file = ({(label, own.without("output")) for label, own in each} for each in searched)
    assert of_command == of_file
    assert len(of_file) == 2 + 4


@pytest.mark.usefixtures("in_empty_folder")
@pytest.mark.parametrize(
    ("optimizers", "told"),
    [
        ("diloco optimizer.gamma=1,adag", "optimizer=diloco optimizer.gamma=1: .*no such key"),
        ("adag workers=2,adag workers=2", "a list of different ones"),
    ],
)
def test_a_method_with_wrong_settings_of_its_own_is_refused(optimizers, told):
    with pytest.raises(ConfigError, match=told):
        build_workloads(parse_request([*SHARED.split(), f"optimizer={optimizers}"]))


@pytest.mark.slow
@pytest.mark.usefixtures("in_empty_folder")
def test_smaller_models_come_first_and_each_point_has_its_nearest_neighbour():
    agenda = plan_agenda(plan_command(f"{STANDARD} model=cnn,logistic workers=2,4,8".split(), None))
    neighbours = {name: entry.neighbour for name, entry in agenda.entries.items()}
    assert [re.sub("model-|workers-", "", f"{name} {other}") for name, other in neighbours.items()] == [
        *("logistic_2 None", "logistic_4 logistic_2", "logistic_8 logistic_4"),
        *("cnn_2 logistic_2", "cnn_4 cnn_2", "cnn_8 cnn_4"),
    ]


@pytest.mark.parametrize(
    ("requests", "key"),
    [
        (["model.width=32 workers=2", "model.width=64 workers=2"], "model.width"),
        (["workers=2 batch_size=32", "workers=4 batch_size=16"], "workers"),
        (["workers=2 batch_size=32", "workers=4 batch_size=8"], None),
        (["workers=2 epochs=1", "workers=4 epochs=2"], None),
        (["cluster=wan", "cluster=nvlink"], None),
        (["epochs=1", "epochs=2", "epochs=2"], None),
        (["epochs=1"], None),
    ],
)
def test_workloads_that_differ_in_one_number_are_a_curve(requests, key):
    assert find_varied_number(list(map(parse_request, requests))) == key


@pytest.mark.slow
@pytest.mark.usefixtures("in_empty_folder")
def test_the_answer_has_the_gaps_and_bytes_of_the_final_runs(capsys):
    command = ["tune", *STANDARD.split(), "workers=1,2,4", "trials=4", "local.learning_rate=0.001,0.3,1"]
    assert main(command) == 0
    screen, announced = capsys.readouterr()
    runs, _ = load_all(["tuning"])
    made = {run.folder.name: run for run in runs}.values()
    assert len(made) <= int(re.search(r"at most (\d+) runs", announced)[1])
    assert {run.config["optimizer"]["window"] for run in made} == {1, 20}, "nobody searches the window"
    assert {run.clients for run in made if run.optimizer == "synchronous"} == {1}

    hopeless = [run for run in made if run.status == "stopped"]
    assert hopeless
    assert all(run.config["local"]["learning_rate"] == 0.001 or run.optimizer == "diloco" for run in hopeless)
    assert all(run.summary["samples"] < 0.8 * max(each.summary["samples"] for each in made) for run in hopeless)

    finals = [run for run in made if run.config["held_out"] == "test"]
    baseline = {run.seed: run.summary["validation_loss_final"] for run in finals if run.optimizer == "synchronous"}
    rival = {run.seed: run.summary["validation_loss_final"] for run in finals if run.clients == 4}
    seeds = sorted(rival.keys() & baseline.keys())
    low, high = ttest_rel([rival[seed] for seed in seeds], [baseline[seed] for seed in seeds]).confidence_interval()
    reference_row, rival_row = re.search(r"^4 workers\n(.*)\n(.*)", screen, re.MULTILINE).groups()
    _, (gap, half), (percent, _) = re.findall(r"([-+\d.]+) ± ([\d.]+)", rival_row)
    assert [float(gap), float(half)] == pytest.approx([(low + high) / 2, (high - low) / 2], abs=0.05 * float(half))
    assert float(percent) == pytest.approx(50 * (low + high) / pd.Series(baseline).mean(), abs=0.06)
    updates, message = finals[0].summary["samples"] / 16, 4 * 650
    assert float(re.search(r"([\d,.]+) kB", reference_row)[1].replace(",", "")) == pytest.approx(
        4 * updates * 2 * message / 1000, rel=0.02
    )
    assert "From 1 worker to 4 workers, the" in screen
    assert "figure: tuning/plots/gap.png" in screen

    comparison = compare_runs(gather(["tuning"]))
    commands = dict(list_commands(comparison.rank(), choose_names(comparison.groups)))
    for title, workers in [("1 worker", 1), ("2 workers", 2), ("4 workers", 4)]:
        config = validate(compose(commands[f"Synchronous SGD, {title}"].removeprefix("distopt run ")))
        assert (config["workers"], config["batch_size"]) == (workers, 16 // workers)

    name, figure = next(iter(distopt.plot("tuning").items()))
    assert name == "gap"
    assert [axes.get_ylabel().replace("\n", " ") for axes in figure.axes] == [
        *("final test loss", "gap to synchronous SGD (%)", "data sent, up and down")
    ]
    rows = distopt.compare(["tuning"]).set_index("configuration")
    assert rows.loc["synchronous workers=1", "bytes_up"] > 0
    assert rows.loc["synchronous workers=4", ["bytes_up", "time_to_target_s"]].isna().all()
    timed = distopt.compare(["tuning"], target=2.0)["configuration"]
    assert [label for label in timed if label.startswith("synchronous")] == ["synchronous workers=1"]


@pytest.mark.slow
@pytest.mark.usefixtures("in_empty_folder")
@pytest.mark.parametrize(
    "exchange",
    [
        "launcher.exchange=allreduce",
        "cluster.network.collective=doubling",
        "cluster.server.colocated=true",
        "cluster.server.seconds=0.01",  # where a ring is faster
    ],
)
@pytest.mark.parametrize("fewest", [1, 2])
def test_a_shared_baseline_has_the_bytes_of_a_run_with_each_points_workers(exchange, fewest):
    plain = f"{SHARED} global_batch_size=16 optimizer=synchronous {exchange}"
    distopt.tune(plain, f"workers={fewest},8 trials=1 final_seeds=1", progress=False)
    _, many = compare_runs(gather(["tuning"])).rank().workloads
    (place,) = many.places
    assert {run.clients for run in place.entry.runs} == {fewest}
    assert place.entry.sent == distopt.run(plain.replace("processes=1", "workers=8")).sent[-1]


@pytest.mark.slow
@pytest.mark.usefixtures("in_empty_folder")
def test_the_lines_of_two_keys_have_titles():
    grid = "workers=2,4 by=optimizer.window optimizer.window=2,8 trials=1 final_seeds=1"
    assert main(["tune", *STANDARD.split(), *grid.split()]) == 0
    (legend,) = distopt.plot("tuning")["gap"].legends
    names = [text.get_text() for text in legend.get_texts()]
    assert len([name for name in names if name.startswith("DiLoCo, ")]) == 2, names
    assert not [name for name in names if "=" in name]


@pytest.mark.slow
@pytest.mark.usefixtures("in_empty_folder")
def test_diloco_with_one_worker_is_tried_as_the_best_synchronous_run():
    result = distopt.tune(STANDARD, "workers=1 trials=3 final_seeds=1", progress=False)
    diloco, synchronous = result.records[0].searches
    (as_local_sgd,) = [trial for trial in diloco.trials if trial.setting["optimizer.momentum"] == "0"]
    best = min(synchronous.trials, key=lambda trial: trial.scores[0].value)
    assert as_local_sgd.setting.select("local") == best.setting.select("local")
    assert as_local_sgd.scores[0].value == pytest.approx(best.scores[0].value, rel=1e-4)
