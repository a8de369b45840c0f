"""Gains, scores and their sentences from made-up curves, against numbers worked out by hand."""

import json

import numpy as np
import pytest

from distopt.advice.benchmark import answer, protocol, schedule
from distopt.advice.benchmark.definition import read_benchmark
from distopt.advice.benchmark.request import read_request
from distopt.advice.benchmark_analysis import verdict
from distopt.advice.benchmark_analysis.searches import Attempt
from distopt.advice.benchmark_analysis.standings import NOT_AVERAGED, audit_rows
from distopt.advice.report.benchmark import list_verdicts
from distopt.advice.report.benchmark_page import write_benchmark
from distopt.schema.overrides import Overrides
from scripts.benchmark import calibration
from tests.advice.benchmark.searches import PROBLEM, RATIOS, make_result, make_search


def make_method(label, paces, crossings=(100, 200, 400), overrides=(), workload="toy"):
    """Two searches whose times under the two conditions are `crossings` times `paces`."""
    method = Overrides({"optimizer": label}).merge(dict(overrides))
    searches = [make_search(label, search, make_result(1, paces, crossings)) for search in range(2)]
    return [searched._replace(method=method, workload=workload) for searched in searches]


BASELINES = [
    *make_method("one worker", [12, 12]),
    *make_method("sync", [2, 32]),
    *make_method("int8", [4, 8], overrides={"compression": "int8"}),
]


@pytest.fixture
def request_of_toy(bowl, tmp_path):
    request = read_request([str(bowl), f"output={tmp_path}"])
    return request._replace(benchmark=request.benchmark._replace(ratios=RATIOS), workloads=["toy"], clusters=["equal"])


def judge(request, *methods, baselines=BASELINES):
    rows = answer.tabulate_answer(request, baselines, [searched for method in methods for searched in method])
    findings = [*map(str, audit_rows(rows))]
    verdicts = list_verdicts(rows)
    sentences = [" ".join([*each.statements, *map(": ".join, each.settings), *findings]) for each in verdicts]
    return rows[~rows["baseline"]], sentences


def test_each_condition_has_its_best_baseline_and_the_score_is_their_geometric_mean(request_of_toy):
    rows, (text,) = judge(request_of_toy, make_method("mine", [2, 2], overrides={"compression": "int8"}))
    assert rows["best_baseline"].tolist() == ["sync", "int8"]
    np.testing.assert_allclose(rows["gain"], [1, 4])
    np.testing.assert_allclose(rows[["score", "score_uncompressed"]], [[2, 6**0.5]] * 2)  # one worker beats sync
    # Seeds differ by a factor of four, which pairing removes, so only the allowance remains.
    np.testing.assert_allclose(rows[["score_low", "score_high"]].iloc[0], [2 / 1.24, 2 * 1.24], rtol=1e-6)
    assert rows[["links", "verdict"]].to_numpy().tolist() == [["fast", "undecided"], ["slow", "faster"]]
    np.testing.assert_allclose(rows["class_score_low"], np.array([1, 4]) / 1.24, rtol=1e-6)
    assert "Slow links (ratio 30): faster; gain 4.00 [3.23, 4.96]" in text
    assert "strongest single baseline, int8, is 2.83" in text
    assert "all gains, is 2.00 [1.61, 2.48]" in text
    assert "whether its gain comes from distribution was not checked" in text
    assert "Rival: int8." in text
    assert NOT_AVERAGED in text


@pytest.mark.slow
def test_a_method_that_does_not_compress_meets_no_baseline_that_does(request_of_toy):
    rows, (text,) = judge(request_of_toy, make_method("mine", [2, 12]))
    assert rows[["best_baseline", "gain", "verdict"]].to_numpy().tolist() == [
        ["sync", 1, "undecided"],
        ["one worker", 1, "undecided"],
    ]
    assert rows["strongest_baseline"].iloc[0] == "sync"
    assert "int8: it is the best baseline on slow links, but no rival" in text


@pytest.mark.slow
def test_a_compression_of_a_methods_own_counts_on_both_sides(request_of_toy):
    def with_own_encoder(method):
        return [searched._replace(has_small_commits=True) for searched in method]

    baselines = [*BASELINES[:4], *with_own_encoder(make_method("choco", [4, 8]))]
    methods = make_method("plain", [2, 12]), with_own_encoder(make_method("sparse", [2, 12]))
    rows, _ = judge(request_of_toy, *methods, baselines=baselines)
    assert rows.query("ratio == 30")["best_baseline"].tolist() == ["one worker", "choco"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("given", "paces", "verdicts", "missing"),
    [
        ((), [8, 48], ["slower", "slower"], None),
        ((1, 4), [8, 48], ["slower", "slower"], None),
        ((4,), [8, 48], ["undecided", "slower"], "1"),  # the rival on slow links is one worker, which has no window
        ((4,), [None, 48], ["undecided", "slower"], "1"),
        ((4,), [1, 48], ["faster", "slower"], "1"),
    ],
)
def test_slower_is_withheld_where_the_rival_has_a_window_that_the_method_lacked(
    request_of_toy, given, paces, verdicts, missing
):
    method = [searched._replace(given_windows=given) for searched in make_method("mine", paces)]
    rows, (text,) = judge(request_of_toy, method)
    assert rows["verdict"].tolist() == verdicts
    assert rows["missing_windows"].dropna().tolist() == ([missing] if missing else [])
    assert ("lacked a rival's window 1" in text) == bool(missing)


@pytest.mark.slow
def test_a_challenger_is_marked_where_it_counts_and_a_caveat_says_if_it_is_a_rival(request_of_toy, tmp_path):
    def add_challenger(searched):
        result = make_result(2, [3, 6], (100, 200, 400))
        attempt = Attempt(2, 0, "scored", result.setting, "adam")
        return searched._replace(attempts=[attempt], results=[*searched.results, result])

    def render_page(challenged):
        baselines = [add_challenger(each) if each.optimizer == challenged else each for each in BASELINES]
        write_benchmark(answer.tabulate_answer(request_of_toy, baselines, make_method("mine", [2, 2])), tmp_path, "")
        return (tmp_path / "report.html").read_text()

    page = render_page("sync")
    assert "<td>sync</td><td>6.0 [6.0, 6.0]</td><td>2.0 [2.0, 2.0]†</td>" in page
    assert "† with a challenger" in page
    assert "mine: in 1 of 2 conditions, its rival has a setting from a wider search" in page
    assert "its rival has" not in render_page("int8"), "which is no rival"
    assert "†" not in render_page(None)


@pytest.mark.slow
@pytest.mark.parametrize(("pace", "expected"), [(1, "faster"), (6, "undecided"), (12, "undecided"), (24, "slower")])
def test_faster_needs_a_win_over_challengers_and_slower_a_loss_without_them(request_of_toy, pace, expected):
    result = make_result(2, [3, 3], (100, 200, 400))
    challenger = {"attempts": [Attempt(2, 0, "scored", result.setting, "adam")]}
    baselines = [each._replace(results=[*each.results, result], **challenger) for each in BASELINES[2:4]]
    rows, _ = judge(request_of_toy, make_method("mine", [2, pace]), baselines=[*BASELINES[:2], *baselines])
    assert rows["verdict"].tolist() == ["undecided", expected]


@pytest.mark.slow
def test_no_copy_of_a_packaged_baseline_is_faster_or_slower_than_its_original():
    request = read_request([])
    baselines = schedule.read_baselines(request)
    (grid,) = answer.list_grids(request, baselines)
    for label in dict.fromkeys(searched.optimizer for searched in baselines):
        original = [searched for searched in baselines if searched.optimizer == label]
        for searches in (original, [searched.drop_challengers() for searched in original]):
            judgement = verdict.judge_method([each._replace(optimizer="copy") for each in searches], original, grid)
            assert set(map(judgement.decide_class, judgement.by_class)) == {"undecided"}, label


@pytest.mark.slow
def test_a_method_may_set_and_gets_to_try_what_a_challenger_has(bowl):
    bowl.write_text(bowl.read_text().replace(" local=sgd local.on_pull=keep", ""))
    challengers = [Attempt(2, 0, "scored", "optimizer.window=2 local.b2=0.9", "adam")]
    entries = [
        protocol.enter_method(read_benchmark(bowl), "bowl", Overrides.parse(method), Overrides(), None, challengers)
        for method in ("optimizer=agn local.b2=0.95", "optimizer=agn local.eps=0.1")
    ]
    assert [(bool(entry.comparable_inners), len(entry.lent)) for entry in entries] == [(True, 1), (False, 0)]


@pytest.mark.slow
def test_a_line_names_the_inner_optimizer_and_the_most_frequent_setting(request_of_toy):
    trained = make_result(4, [1, None], [100])._replace(setting="optimizer.window=4 cluster=wan cluster.step.cv=0")
    results = trained, make_result(8, [9, 2], [100])._replace(setting="optimizer.window=8 local=sgd")
    attempts = [Attempt(4, 1, "scored", "", "adam"), Attempt(8, 1, "scored", "", "sgd")]
    method = [searched._replace(results=results, attempts=attempts) for searched in make_method("mine", [1, 1])]
    _, (text,) = judge(request_of_toy, method)
    assert "toy, fast links: local=adam optimizer.window=4 toy," in text
    assert "toy, slow links: local=sgd optimizer.window=8" in text
    close_ratios = request_of_toy.benchmark._replace(ratios=(0.1, 1.0))
    _, (text,) = judge(request_of_toy._replace(benchmark=close_ratios), method)
    assert "(1 of 2 conditions): local=adam optimizer.window=4" in text


def test_a_copy_of_the_best_baselines_is_undecided(request_of_toy):
    averaged = PROBLEM._replace(metric="average_loss")
    baselines = [searched._replace(problem=averaged) for searched in BASELINES[:4]]
    rows, (text,) = judge(request_of_toy, make_method("mine", [2, 12]), baselines=baselines)
    assert {*rows["verdict"]} == {"undecided"}
    assert text.count("undecided; gain 1.00 [0.81, 1.24]; detectable 1.24") == 2


def test_a_miss_counts_as_twice_the_slowest_run_and_a_missed_condition_as_slower(request_of_toy):
    unsteady, missing = make_method("unsteady", [2, 12], (100, 200, None)), make_method("missing", [1, None])
    rows, (_, text) = judge(request_of_toy, unsteady, missing)
    np.testing.assert_allclose(rows.query("optimizer == 'unsteady'")["gain"], 0.5 ** (1 / 3))
    assert rows.query("optimizer == 'missing'")[["gain", "score", "verdict"]].to_numpy().tolist() == [
        [pytest.approx(2, rel=1e-12), 0, "faster"],
        [0, 0, "slower"],
    ]
    assert "it misses the target in 1 of 1 conditions" in text


def test_fewer_than_six_runs_give_no_verdict_and_a_caveat(request_of_toy):
    first = [searched for searched in BASELINES if searched.search == 0]
    rows, (text,) = judge(request_of_toy, make_method("mine", [0.1, 0.1])[:1], baselines=first)
    assert {*rows["verdict"]} == {"undecided"}
    assert "a verdict needs 6 runs of each method" in text


def test_each_target_has_a_verdict(request_of_toy):
    sprinter = [make_search("mine", n, make_result(1, [2, 8], [200, 400, 800], easy=10)) for n in range(2)]
    sprinter = [searched._replace(method=Overrides({"optimizer": "mine"})) for searched in sprinter]
    _, texts = judge(request_of_toy._replace(targets=[1.0, 2.0]), sprinter)
    assert [text.partition(", against")[0] for text in texts] == ["mine, loss <= 1", "mine, loss <= 2"]
    assert (texts[0].count("slower"), texts[1].count("faster")) == (2, 2)


def test_workloads_weigh_the_same_and_only_equal_searches_are_paired():
    baselines = [*make_method("sync", [2, 2]), *make_method("sync", [2, 2], workload="other")]
    baselines += make_method("unfinished", [0.1, 0.1])[:1]
    method = [*make_method("mine", [1, 1]), *make_method("mine", [16, 16], workload="other")]
    grid = verdict.Grid({"toy": 1.0, "other": 1.0}, ["equal"], RATIOS)
    assert verdict.compute_score([*verdict.list_duels(method, baselines, grid)]).interval.value == pytest.approx(0.5)


def test_another_inner_optimizer_gets_gains_and_no_verdict(request_of_toy):
    method = [searched._replace(has_other_inner=True) for searched in make_method("mine", [1, 1])]
    rows, (text,) = judge(request_of_toy, method)
    assert rows[["verdict", "score"]].isna().all(axis=None)
    assert rows["gain"].tolist() == pytest.approx([2, 12])
    assert text.startswith("mine: no verdict, since its inner optimizer")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("settings", "inners"),
    [
        ("", {"adam", "sgd"}),  # the baseline `averaging` declares SGD
        ("local.learning_rate=0.1 local.on_pull=reset", {"adam", "sgd"}),
        ("local=sgd", set()),
        ("local.b2=0.95", set()),
        ("local.b2=0.999,0.95", set()),
    ],
)
def test_the_inner_optimizers_of_the_baselines_are_comparable(bowl, tmp_path, settings, inners):
    bowl.write_text(bowl.read_text().replace(" local=sgd local.on_pull=keep", ""))
    method, output = Overrides.parse(["optimizer=agn", *settings.split()]), Overrides({"output": str(tmp_path)})
    entry = protocol.enter_method(read_benchmark(bowl), "bowl", method, output)
    assert {*entry.comparable_inners} == inners
    assert any("no verdict" in note for note in entry.notes) == (not inners)


@pytest.mark.slow
def test_searches_of_the_packaged_baselines_agree_as_well_as_the_allowance_assumes():
    request = read_request([])
    baselines, variances = schedule.read_baselines(request), []
    for workload, target in {searched.workload: searched.problem.target for searched in baselines}.items():
        grid = verdict.Grid({workload: target}, request.clusters, request.benchmark.ratios)
        for label in {searched.optimizer for searched in baselines}:
            method, others = ([each for each in baselines if (each.optimizer == label) == side] for side in (1, 0))
            logarithms = np.mean([duel.logarithms for duel in verdict.list_duels(method, others, grid)], axis=0)
            logarithms = logarithms.reshape(request.searches, -1)
            within = logarithms.var(axis=1, ddof=1).mean() / logarithms.shape[1]
            variances.append(logarithms.mean(axis=1).var(ddof=1) - within)
    assert np.mean(variances) <= 0.1**2


@pytest.mark.slow
def test_report_shows_verdict_and_tables_also_of_earlier_releases(request_of_toy, command, tmp_path):
    method = [searched._replace(title="<b>Ours") for searched in make_method("mine", [2, 3])]
    write_benchmark(answer.tabulate_answer(request_of_toy, BASELINES, method), tmp_path, "")
    assert command("report", tmp_path)[:2] == (0, f"{tmp_path / 'report.html'}\n")
    page = (tmp_path / "report.html").read_text()
    assert "&lt;b&gt;Ours, against the best baseline" in page
    assert "<p>Slow links (ratio 30): faster" in page
    assert "<td>sync</td><td>6.0 [6.0, 6.0]</td><td>0.38 [0.38, 0.38]</td>" in page
    rows = json.loads((path := tmp_path / "benchmark.json").read_text())
    later = {"inner", *verdict.INEQUALITIES, "command", "standing", "challenger", "variant", "benchmark", "label"}
    columns = [key for key in rows[0] if key not in later | {"title", "targets", "format"}]
    of_0_7 = [*columns, "targets"]
    path.write_text(json.dumps([{key: row[key] for key in of_0_7} for row in rows]))
    assert command("report", tmp_path)[0] == 0
    assert "slow links<pre>optimizer.window=1" in (tmp_path / "report.html").read_text()
    of_0_6 = [*columns[: columns.index("links")], "targets"]
    path.write_text(json.dumps([{key: row[key] for key in of_0_6} for row in rows]))
    assert command("report", tmp_path)[0] == 0
    assert "All links (ratio 1, 30): undecided; gain 2.00" in (tmp_path / "report.html").read_text()
    kept = [*columns[: columns.index("goal")], "targets"]
    path.write_text(json.dumps([{key: row[key] for key in kept} for row in rows]))
    assert command("report", tmp_path)[0] == 0
    assert "toy, equal: target 1; one worker takes" in (tmp_path / "report.html").read_text()
    path.write_text(json.dumps([row | {"format": 99} for row in rows]))
    assert "format=99 is a benchmark format of a newer distopt" in command("report", tmp_path)[2]
    path.write_text(json.dumps([{"optimizer": "sync"}]))
    assert "benchmark.json: cannot be read" in command("report", tmp_path)[2]


@pytest.fixture(scope="module")
def packaged():
    request = read_request([])
    baselines = schedule.read_baselines(request)
    return request, baselines, answer.list_grids(request, baselines)[0]


@pytest.mark.slow
def test_left_out_only_the_leader_on_slow_links_is_faster_and_none_is_suspected_of_a_trick(packaged):
    _, baselines, grid = packaged
    faster = []
    for label in calibration.list_labels(baselines):
        judgement = calibration.leave_out(baselines, label, grid)
        faster += [(label, links) for links, gain in judgement.by_class.items() if gain.verdict == "faster"]
        assert judgement.synchronous.gain.verdict != "faster", label
    assert faster == [(calibration.find_leaders(baselines, grid)["slow"], "slow")]


@pytest.mark.slow
def test_a_leader_that_is_half_as_fast_again_is_faster_in_its_class(packaged):
    _, baselines, grid = packaged
    leaders = calibration.find_leaders(baselines, grid)
    verdicts = [calibration.score_copy(baselines, label, grid, 1.5)[links].verdict for links, label in leaders.items()]
    assert verdicts == ["faster"] * 3


@pytest.mark.slow
@pytest.mark.parametrize("head_to_head", [False, True])
def test_a_copy_of_a_baseline_is_rarely_called_faster(packaged, head_to_head):
    _, baselines, grid = packaged
    assert np.mean([*calibration.list_false_alarms(baselines, grid, head_to_head=head_to_head)]) <= 0.05


@pytest.mark.slow
def test_a_gain_on_free_links_is_named_and_the_regime_is_stated(packaged):
    request, baselines, grid = packaged
    assert grid.equal_clusters == ["homogeneous", "single_server"]
    on_mnist = [searched for searched in baselines if searched.workload == "mnist"]
    request = request._replace(workloads=["mnist"], clusters=["stragglers"])
    rows, (text,) = judge(request, calibration.copy_baseline(on_mnist, "synchronous", 2), baselines=on_mnist)
    assert "Fast links (ratio 0.1, 1): faster, but perhaps not through distribution" in text
    np.testing.assert_allclose(rows["gain_over_synchronous"], 2)
    np.testing.assert_allclose(rows["step_saving"], 1940 / 210, rtol=0.02)


@pytest.mark.slow
def test_a_first_look_calls_no_stored_baseline_slower_on_fast_links(packaged):
    _, baselines, grid = packaged
    for label in calibration.list_labels(baselines):
        first_look = [
            searched._replace(given_windows=(16, 64), results=[r for r in searched.results if r.window in (16, 64)])
            for searched in calibration.copy_baseline(baselines, label)
            if searched.workload == "mnist"
        ]
        judgement = verdict.judge_method(first_look, baselines, grid._replace(targets={"mnist": grid.targets["mnist"]}))
        assert (judgement.by_class["fast"].verdict, judgement.decide_class("fast")) == ("slower", "undecided"), label


@pytest.mark.slow
def test_a_gain_over_synchronous_sgd_on_links_that_are_not_free_is_no_trick():
    searches = make_method("mine", [1, 1]), make_method("synchronous", [2, 32])
    for ratios, workloads in (((0.1, 30), "toy"), ((1, 30), None)):
        grid = verdict.Grid({"toy": 1.0}, ["equal"], ratios, ["equal"])
        assert verdict.compare_without_communication(*searches, grid).name == workloads


@pytest.mark.slow
def test_a_figure_that_fails_leaves_the_other_files(request_of_toy, tmp_path, monkeypatch, failing_figures):
    monkeypatch.setattr("distopt.report.figures.plots.save", lambda *given: 1 / 0)
    rows = answer.tabulate_answer(request_of_toy, BASELINES, make_method("mine", [2, 3]))
    assert write_benchmark(rows, tmp_path, "").keys() == {"report", "data"}
