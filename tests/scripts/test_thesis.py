"""The reproduction of the thesis: its cluster, its summaries, its verdicts, and that it resumes."""

import json
from pathlib import Path

import numpy as np
import pandas as pd
import pytest

from distopt.cluster import Cluster, Workload
from distopt.cluster.laws import Law
from scripts.thesis import claims_scaling, claims_short, claims_table, fit, published, table
from scripts.thesis.__main__ import SUITE
from scripts.thesis.studies import PLAN
from scripts.thesis.summaries import workers_accuracy
from scripts.thesis.verdicts import Check, Claim, Verdict
from scripts.tools.plan import cost
from scripts.tools.store import Planned, Store

RESULTS = Path(__file__).parents[2] / "results" / "published" / "thesis"
REPRODUCED, NOT_REPRODUCED, CONTRADICTED, INCONCLUSIVE, NOT_TESTED = Verdict


@pytest.mark.slow
def test_the_cluster_has_the_published_times_and_staleness():
    cluster = fit.cluster()
    errors = fit.times(cluster).relative_error
    assert len(errors) == 98
    assert errors.abs().median() <= 0.05
    staleness = fit.describe(fit.histogram(cluster))
    assert staleness.quantiles == pytest.approx(published.QUANTILES, abs=2.5)
    assert staleness.mode_share == pytest.approx(published.MODE_SHARE, abs=0.03)
    assert staleness.largest > 40  # twice the mean; the page says that the published tail is longer


@pytest.mark.slow
def test_the_page_follows_from_the_committed_summaries():
    store = Store(PLAN, RESULTS / "runs")
    lines = sum(len(path.read_text(encoding="utf-8").splitlines()) for path in (RESULTS / "runs").iterdir())
    assert len(store.made) == lines, "a summary's configuration has changed"
    claims = [*claims_table.judge(table.cells(store)), *claims_short.judge(store), *claims_scaling.judge(store)]
    rows = [f"| {claim.statement} | {claim.verdict.value}" for claim in claims]
    page = (RESULTS / "claims.md").read_text(encoding="utf-8")
    assert [row for row in rows if row not in page] == [], "run `python -m scripts.thesis --only`"
    assert f"There are {lines} runs" in page


@pytest.mark.slow
def test_runs_with_a_summary_are_not_repeated_without_their_folders(tmp_path):
    plan = [run for run in PLAN if run.study == "direction"][:2]
    assert SUITE.make(plan[:1], Store(plan, tmp_path / "kept"), tmp_path / "first", 1) == []
    store = Store(plan, tmp_path / "kept")
    assert store.missing == plan[1:]
    assert store.complete("direction") == []
    assert "1 runs to make" in cost(store.missing, plan, 1)
    assert SUITE.make(store.missing, store, tmp_path / "second", 1) == []
    assert len(list((tmp_path / "second").glob("*/run.json"))) == 1
    one, ten = Store(plan, tmp_path / "kept").complete("direction")
    assert one["length"] == pytest.approx(0.001 * np.hypot(124, 128), rel=1e-4)  # Booth's gradient at (−5, −5)
    assert ten["length"] < one["length"]
    changed = [run._replace(overrides=(*run.overrides, "workers=2")) for run in plan]
    assert Store(changed, tmp_path / "kept").missing == changed


def test_the_workers_curve_averages_steps_over_five_seconds():
    """One worker: steps of a second at accuracy 0.2 until second 4, a wait of 3, and steps at 0.8 from 8 to 11."""
    commits = pd.DataFrame({"worker": 0, "steps": 4, "compute_s": 4.0, "exchange_s": [0, 3.0], "accuracy": [0.2, 0.8]})
    assert workers_accuracy(commits) == pytest.approx([0.2, 0.2, 0.2, 0.5, *[0.8] * 7])


@pytest.mark.parametrize(
    ("met", "verdict"),
    [
        ([True, True], REPRODUCED),
        ([True, False], NOT_REPRODUCED),
        ([None, False], NOT_REPRODUCED),
        ([True, None], NOT_TESTED),
        ([], NOT_TESTED),
    ],
)
def test_no_claim_holds_partly(met, verdict):
    assert Claim("D", "", "", [Check("", "", each) for each in met]).verdict is verdict


@pytest.mark.slow
def test_the_published_table_gets_the_verdicts_that_its_numbers_imply(tmp_path):
    cells = table.cells(Store([], tmp_path))
    assert {claim.verdict for claim in claims_table.judge(cells)} == {NOT_TESTED, CONTRADICTED}
    cells = table.as_published(cells)
    assert table.distances(cells).tolist() == [0] * 18
    found = {claim.name: claim.verdict for claim in claims_table.judge(cells)}
    assert {name for name in found if found[name] is REPRODUCED} == {"C1", "D7", "D8", "D8b", "D10", "D13"}
    assert {name for name in found if found[name] is CONTRADICTED} == {"A1", "D9"}


def test_a_worse_collapse_than_the_published_one_reproduces_nothing(tmp_path):
    cells = table.as_published(table.cells(Store([], tmp_path))).assign(agn_median=0.7865)
    assert {claim.name: claim.verdict for claim in claims_table.judge(cells)}["D8b"] is NOT_REPRODUCED


def test_commit_intervals_do_not_count_from_the_pull():
    """Three workers in turn: two updates lie between a worker's commits, though queued pulls have staleness 0, 1, 2."""
    cluster = Cluster(Law(1.0), Law(1.0), queued_pull=True)
    assert fit.intervals(cluster, Workload(3, 1, np.full(3, 2))) == [0, 1, 2, 2, 2, 2]


@pytest.mark.slow
def test_a_claim_about_a_remedy_needs_the_failure(tmp_path):
    """Downpour trains with 20 workers, and AGN's loss has no peak."""
    plan = [run for run in PLAN if run.study in ("downpour", "dynsgd", "spike")]
    store = Store(plan, tmp_path)
    for run in plan:
        store.add(run, {"validation": 0.98, "early_loss": [2.0, 1.0, 0.5]})
    found = {claim.name: claim.verdict for claim in claims_short.judge(store)}
    assert [found[name] for name in ("D2", "D4", "D19", "D3")] == [*[NOT_REPRODUCED] * 2, INCONCLUSIVE, NOT_TESTED]
    assert json.loads((tmp_path / "dynsgd.jsonl").read_text())["workers"] == 20


def test_every_aeasgd_run_of_the_network_pulls_before_it_commits():
    def others(run: Planned) -> bool:
        return run.labels.get("optimizer") != "aeasgd" or run.labels.get("variant") == "atomic exchange"

    assert all(others(run) or "optimizer.atomic=false" in run.overrides for run in PLAN)
    assert len({str(run) for run in PLAN}) == len(PLAN)
