"""The figures of workers that exchange with neighbours."""

import json
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd
import pytest
from matplotlib.figure import Figure
from matplotlib.patches import FancyArrowPatch

from distopt import topologies
from distopt.analysis.comparison.grouping import Configuration, group
from distopt.errors import ResultsError
from distopt.metrics.edges import edges
from distopt.records import CONSENSUS
from distopt.report.comparison.compare import compare
from distopt.report.figures.consensus import consensus_figure
from distopt.report.figures.layouts import places
from distopt.report.figures.progress import x_label
from distopt.report.figures.run_plots import plot_run
from distopt.report.figures.timeline import spans
from distopt.report.figures.traffic import traffic_figure
from distopt.rules.peering import Peering
from distopt.runs.results import Run, load
from scripts.tools import folders

pytestmark = pytest.mark.figures

ROUNDS = {"meetings": False, "lag": 0, "whole": None}
TORUS = {"name": "torus", "rows": None}


def written(
    folder: Path,
    topology: dict[str, Any],
    workers: int,
    peering: dict[str, Any] = ROUNDS,
    seed: int = 0,
    rounds: int = 3,
) -> Run:
    """Return a run that exchanged with neighbours, with made-up records."""
    settings = folders.config("dpsgd", workers=workers, seed=seed) | {"topology": topology}
    rows = folders.commits(workers, rounds * workers)
    rows["update"], rows["worker"] = np.repeat(np.arange(1, rounds + 1), workers), np.tile(np.arange(workers), rounds)
    if peering["meetings"]:
        rows["update"], rows["partner"] = np.arange(1, len(rows) + 1), (rows["worker"] + 1) % workers
        rows["bytes_down"] = rows["bytes_up"]
    else:
        graph = topologies.build(topology, workers, seed)
        assert graph is not None
        heard = Peering(graph).heard(1, range(workers))
        sent, received = Peering(graph).messages(heard)
        rows["bytes_up"], rows["bytes_down"] = 1000 * np.tile(sent, rounds), 1000 * np.tile(received, rounds)
    evals = folders.evals().assign(**{CONSENSUS: lambda rows: 0.1 + rows["time_s"]})
    for name, loss in (("mean_replica", 0.01), ("worst_replica", 0.05)):
        evals[f"{name}_accuracy"], evals[f"{name}_loss"] = evals["accuracy"] - loss, evals["loss"] + loss
    facts = folders.info(peering=peering, evaluated="workers' mean")
    return load(folders.write(folder, settings=settings, facts=facts, commit_rows=rows, eval_rows=evals))


def alone(run: Run) -> Configuration:
    ((one,),) = [each.configurations for each in group([run])]
    return one


def traffic(run: Run) -> Figure:
    assert run.peering is not None
    figure = traffic_figure(alone(run), edges(run.commits, run.peering))
    assert figure is not None
    return figure


def lines(figure: Figure) -> list[FancyArrowPatch]:
    return [patch for patch in figure.axes[0].patches if isinstance(patch, FancyArrowPatch)]


@pytest.mark.parametrize(("name", "workers", "count"), [("ring", 8, 8), ("star", 5, 4), ("hypercube", 16, 32)])
def test_an_undirected_graph_has_a_line_per_edge(tmp_path: Path, name: str, workers: int, count: int) -> None:
    figure = traffic(written(tmp_path / "run", {"name": name}, workers))
    drawn = lines(figure)
    assert len(drawn) == count
    assert {type(line.get_arrowstyle()).__name__ for line in drawn} == {"Curve"}
    assert [text.get_text() for text in figure.axes[0].texts] == [str(worker) for worker in range(workers)]
    assert f"{name}: {6 * count} messages" in figure.get_suptitle()
    assert "line: as much each way" in figure.get_supxlabel()


@pytest.mark.slow
def test_a_directed_graph_has_an_arrow_from_each_sender_to_its_receivers(tmp_path: Path) -> None:
    run = written(tmp_path / "run", {"name": "exponential"}, 7)
    where = places(run.config["topology"], 7).tolist()
    ends = {tuple(where.index(list(end)) for end in line._posA_posB) for line in lines(traffic(run))}
    assert ends == {(sender, (sender - hop) % 7) for sender in range(7) for hop in (1, 2, 4)}
    assert "arrow: one way" in traffic(run).get_supxlabel()


def test_edges_that_took_more_are_wider_and_unused_ones_are_grey(tmp_path: Path) -> None:
    run = written(tmp_path / "run", {"name": "complete"}, 4, ROUNDS | {"meetings": True}, rounds=1)
    run.commits.loc[0, ["bytes_up", "bytes_down"]] = 5000
    figure = traffic(run)
    widths = sorted(line.get_linewidth() for line in lines(figure))
    assert len(widths) == 6
    assert widths[0] == widths[1] < widths[2] == widths[4] < widths[5]  # two pairs did not meet
    assert "grey: nothing sent" in figure.get_supxlabel()
    assert figure.axes[1].get_ylabel() == "sent along an edge, each way"


@pytest.mark.slow
def test_many_workers_are_a_matrix_of_senders_and_receivers(tmp_path: Path) -> None:
    figure = traffic(written(tmp_path / "run", {"name": "ring"}, 100, rounds=1))
    assert (figure.axes[0].get_ylabel(), figure.axes[0].get_xlabel()) == ("sender", "receiver")
    (image,) = figure.axes[0].images
    cells = np.asarray(image.get_array().filled(0))
    assert (cells == cells.T).all()
    assert np.count_nonzero(cells, axis=1).tolist() == [2] * 100
    assert cells.sum() == 100 * 2000
    wider = traffic(written(tmp_path / "more", {"name": "ring"}, 300, rounds=1))
    assert wider.axes[0].images[0].get_array().filled(0).sum() == 300 * 2000
    assert "a cell is 2 by 2 workers" in wider.get_supxlabel()


def test_workers_have_places_of_their_own() -> None:
    for topology, workers in (({"name": "path"}, 9), (TORUS, 12), ({"name": "hypercube"}, 16), ({"name": "star"}, 7)):
        assert len(np.unique(places(topology, workers).round(3), axis=0)) == workers
    assert places({"name": "torus", "rows": 2}, 6).tolist() == [[0, 0], [1, 0], [2, 0], [0, -1], [1, -1], [2, -1]]
    assert np.hypot(*places({"name": "hypercube"}, 32).T) == pytest.approx(1)


@pytest.mark.slow
def test_a_run_alone_shows_its_workers_around_their_mean_and_a_comparison_only_how_far_they_are(tmp_path: Path) -> None:
    runs = [written(tmp_path / str(seed), {"name": "ring"}, 4, seed=seed) for seed in (0, 1)]
    figure = consensus_figure([alone(runs[0])], "updates")
    assert figure is not None
    apart, quality = figure.axes
    assert apart.lines[0].get_ydata()[-1] == pytest.approx(0.1 + 20)
    assert [line.get_label() for line in quality.lines] == ["workers' mean", "single workers, mean", "worst worker"]
    assert (np.diff([line.get_ydata() for line in quality.lines], axis=0) < 0).all()
    assert quality.get_xlabel() == "gossip rounds"
    both = consensus_figure([one for each in group(runs) for one in each.configurations])
    assert both is not None
    assert len(both.axes) == 1
    served = alone(load(folders.write(tmp_path / "served")))
    assert consensus_figure([served]) is None


def test_a_run_that_evaluated_no_replicas_has_no_panel_for_them(tmp_path):
    run = load(folders.write(tmp_path / "run", eval_rows=folders.evals().assign(**{CONSENSUS: 0.1})))
    assert len(consensus_figure([alone(run)]).axes) == 1


@pytest.mark.slow
def test_replicas_that_were_evaluated_at_few_points_are_not_joined(tmp_path):
    evals = folders.evals().assign(**{CONSENSUS: 0.1})
    sparse = evals["accuracy"].where(evals["update"] == evals["update"].max())
    evals = evals.assign(mean_replica_accuracy=sparse, worst_replica_accuracy=sparse)
    figure = consensus_figure([alone(load(folders.write(tmp_path / "run", eval_rows=evals)))])
    assert [line.get_linestyle() for line in figure.axes[1].lines] == ["-", "None", "None"]


def test_updates_are_what_a_run_counts(tmp_path: Path) -> None:
    rounds = written(tmp_path / "rounds", {"name": "ring"}, 4)
    meetings = written(tmp_path / "meetings", {"name": "ring"}, 4, ROUNDS | {"meetings": True})
    served = load(folders.write(tmp_path / "served"))
    assert x_label("updates", [rounds]) == "gossip rounds"
    assert x_label("updates", [meetings]) == "pairwise exchanges"
    assert x_label("updates", [served]) == "updates of the center"
    assert x_label("updates", [served, rounds]) == "updates"


@pytest.mark.slow
def test_a_run_writes_its_edges_beside_its_figures(tmp_path: Path) -> None:
    run = written(tmp_path / "run", {"name": "ring"}, 4)
    paths = plot_run(run, tmp_path / "plots")
    assert {path.stem for path in paths} == {"loss_accuracy", "staleness", "consensus", "traffic", "edges"}
    content = {path: path.read_bytes() for path in paths}
    plot_run(run, tmp_path / "plots")
    assert all(path.read_bytes() == before for path, before in content.items())
    told = pd.read_csv(tmp_path / "plots" / "edges.csv")
    assert told.columns.tolist() == ["sender", "receiver", "messages", "bytes"]
    assert told["bytes"].sum() == run.summary["bytes_up"]


def test_the_comparison_tells_how_far_workers_are_apart_where_there_is_no_server(tmp_path: Path) -> None:
    written(tmp_path / "ring", {"name": "ring"}, 4)
    folders.write(tmp_path / "served")
    rows = compare([tmp_path])
    served = rows["configuration"].str.startswith("adag")
    assert rows["consensus_distance_final"].isna().tolist() == served.tolist()
    assert rows["server_busy"].notna().tolist() == served.tolist()
    assert served.sum() == 1


def test_in_rounds_windows_follow_one_another_whenever_the_slowest_worker_was_done() -> None:
    rows = {"compute_s": [2.0, 3.0], "exchange_s": [0.0, 1.5], "time_s": [9.0, 12.0], "server_s": [0.25, 0.25]}
    compute, wait, exchange = spans(pd.DataFrame(rows), in_rounds=True)
    assert compute.tolist() == [[0, 2], [3.5, 3]]
    assert (wait.tolist(), exchange.tolist()) == ([[2, 1.25]], [[3.25, 0.25]])


@pytest.mark.parametrize(
    ("damage", "told"),
    [
        ({"peering": {"meetings": False}}, r"run\.json: peering=.* must be how workers exchange"),
        ({"peering": ROUNDS | {"whole": 0}}, r"run\.json: peering=.* must be how workers exchange"),
        ({"peering": ROUNDS | {"meetings": True}}, r"commits\.parquet: its workers are not those of config\.yaml"),
        ({"workers": 3}, r"commits\.parquet: its workers are not those of config\.yaml"),
        ({"workers": 5000}, r"config\.yaml: topology=.* at most 4096 workers"),
    ],
)
def test_records_that_contradict_each_other_are_told(tmp_path: Path, damage: dict[str, Any], told: str) -> None:
    run = written(tmp_path / "run", {"name": "ring"}, 4)
    (run.folder / "run.json").write_text(json.dumps(run.info | damage))
    with pytest.raises(ResultsError, match=told):
        _ = load(run.folder).peering
