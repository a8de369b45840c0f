"""One audit: the same runs give the same findings through a sweep and through a tuning."""

import json
import re
import shlex
from dataclasses import replace
from pathlib import Path

import numpy as np
import pandas as pd
import pytest

from distopt.analysis.comparison.compare import compare_runs
from distopt.analysis.comparison.sources import gather
from distopt.analysis.findings import KINDS, Finding
from distopt.analysis.goal import Goal
from distopt.analysis.tuning import record as records
from distopt.analysis.tuning.contest import rank_searches
from distopt.analysis.tuning.record import Record
from distopt.analysis.tuning.result import TuningResult
from distopt.commands.run import _suggest_tuning
from distopt.migrations.findings import upgrade_findings
from distopt.records import ACCURACY
from distopt.report.answer.commands import spell_tuning
from distopt.report.answer.screen import render_screen
from distopt.runs.results import load
from scripts.tools import folders
from tests.launchers.ray.replays import run_here
from tests.report.comparison.curves import TIMES, read_caveats, write_run
from tests.search.tuning.made_up import FINAL, TIME, score, search

GOAL = Goal(ACCURACY, "validation", 0.8)
LEAK = "dataset.file: column x alone determines the label y; if that is a leak, leave it out of dataset.features"
SET_BY_SEARCH = re.compile("evaluations are too far|still improving")  # it has a target, and spaces its evaluations
GOSSIP = {"peering": {"meetings": False, "lag": 0, "whole": None}}


def rise(arrival_s, final=0.81):
    return np.interp(TIMES, [0, arrival_s], [0.1, final])


def write_runs(folder, name, accuracy, facts=(), settings=(), spike=0, bytes_up=1000, **columns):
    """Write six equal runs; `spike` is added to the last loss."""
    columns = {"accuracy": accuracy, "loss": 1 - accuracy + spike * (TIMES == 20), **columns}
    rows = folders.evals(points=len(TIMES)).assign(**{key: np.repeat(each, 2) for key, each in columns.items()})
    for seed in range(6):
        config = folders.config(name, seed, local={"name": "adam", "learning_rate": 0.123}, **dict(settings))
        config["evaluate"]["average"] = "polynomial"
        info = folders.info(seed=seed) | dict(facts)
        run = folders.write(folder / f"{name}{seed}", settings=config, facts=info, eval_rows=rows)
        pd.read_parquet(run / "commits.parquet").assign(bytes_up=bytes_up).to_parquet(run / "commits.parquet")


def make_record(folder, goal):
    """Return the record of a tuning whose final runs are those in a folder."""
    runs = [load(path) for path in sorted(folder.iterdir())]
    searches = []
    for name in dict.fromkeys(run.optimizer for run in runs):
        finals = tuple(goal.score(run) for run in runs if run.optimizer == name)
        searches.append(search(name, 1, final=finals).stored)
    return Record(folder, {"workers": "4", "launcher.name": "sim"}, goal, searches)


def compare_tuning(folder, goal):
    return compare_runs(gather([TuningResult(folder, [make_record(folder, goal)])]))


def list_findings(comparison, goal):
    (standings,) = comparison.rank(goal.target is not None).workloads
    return {(finding.kind, str(finding).partition("; repeat all")[0]) for finding in standings.findings}


#: the runs of a leader and of a rival, and what must be found at the target
SCENES = {
    "nothing": ({}, {}, None),
    "leak": ({"facts": {"warnings": [LEAK]}}, {"facts": {"warnings": [LEAK]}}, ("leak", LEAK)),
    "warning": ({}, {"facts": {"warnings": ["odd"]}}, ("warning", "adag: odd")),
    "diverged": ({}, {"facts": {"status": "diverged"}}, ("unstable", "adag: 6 of 6 runs diverged")),
    "interrupted": ({}, {"facts": {"status": "interrupted"}}, ("unfinished", "adag: 6 of 6 runs did not finish")),
    "relapse": ({}, {"spike": 9}, ("unhealthy", "adag: 6 of 6 runs became unstable")),
    "explosion": (
        {},
        {"accuracy": np.where(TIMES < 19, rise(8), 0.2), "spike": 9},
        ("unstable", "adag: 6 of 6 runs became unstable and missed the target"),
    ),
    "nothing learnt": ({}, {"accuracy": rise(8, 0.1)}, ("unhealthy", "adag: it learnt nothing")),
    "late": (
        {"accuracy": rise(14)},
        {"accuracy": rise(19.5)},
        ("budget", "agn: the budget ends soon after the target, so the time may be too low"),
    ),
    "easier": (
        {"accuracy": rise(8)},
        {"accuracy": np.interp(TIMES, [0, 1, 13], [0.1, 0.7, 0.81])},
        ("order", "the order changes: adag leads at the easier target 0.46; rank by it with target=0.46"),
    ),
    "harder": (
        {"accuracy": np.interp(TIMES, [0, 1, 13], [0.1, 0.8, 0.9])},
        {"accuracy": rise(6, 0.95)},
        ("order", "the order changes: adag leads at the harder target 0.9; rank by it with target=0.9"),
    ),
    "bytes": (
        {"settings": {"compression": {"name": "none"}}, "bytes_up": 10**5},
        {"settings": {"compression": {"name": "int8"}}},
        ("order", "by bytes, adag leads; rank by them with cost=bytes"),
    ),
    "averaged": (
        {"average_accuracy": rise(4)},
        {"average_accuracy": rise(2)},
        (
            "averaged",
            "with averaged weights, adag leads; rank by them with evaluate.average=polynomial metric=average_accuracy",
        ),
    ),
    "replicas of the leader": (
        {"facts": GOSSIP, "mean_replica_accuracy": rise(12)},
        {},
        ("replicas", "by the workers' own models, agn takes 1.5 times as long as adag"),
    ),
    "replicas of a tied rival": (
        {},
        {"accuracy": rise(4), "facts": GOSSIP, "mean_replica_accuracy": rise(8)},
        ("replicas", "by the workers' own models, adag takes 2 times as long as agn"),
    ),
    "replicas of a slow rival": ({}, {"facts": GOSSIP, "mean_replica_accuracy": rise(12)}, None),
}


def write_scene(folder, scene):
    leader, rival, expected = SCENES[scene]
    write_runs(folder, "agn", **{"accuracy": rise(4), **leader})
    write_runs(folder, "adag", **{"accuracy": rise(8), **rival})
    return expected


@pytest.mark.slow
@pytest.mark.parametrize("scene", SCENES)
def test_the_same_runs_give_the_same_findings_through_a_sweep_and_a_tuning(tmp_path, scene):
    expected = write_scene(tmp_path, scene)
    swept = compare_runs(gather([tmp_path]), target=0.8)
    for goal in (GOAL, FINAL):
        of_tuning = list_findings(compare_tuning(tmp_path, goal), goal)
        of_sweep = {(kind, words.replace(" compression=int8", "")) for kind, words in list_findings(swept, goal)}
        of_sweep = {found for found in of_sweep if found[0] != "untuned"}
        if goal is GOAL:
            assert of_tuning == ({expected} if expected else set())
            of_sweep = {found for found in of_sweep if not SET_BY_SEARCH.search(found[1])}
        assert of_sweep == of_tuning


@pytest.mark.slow
@pytest.mark.parametrize(
    ("scene", "statement"),
    [
        ("nothing", "AGN wins. Behind: ADAG takes 2.0 times as long."),
        ("leak", "AGN leads. Behind: ADAG takes 2.0 times as long. But a caveat voids this ranking."),
        (
            "replicas of a tied rival",
            "are tied. But that holds for the average of the workers' models",
        ),
    ],
)
def test_no_verdict_stands_unqualified_beside_a_finding_that_contradicts_it(tmp_path, scene, statement):
    write_scene(tmp_path, scene)
    screen = " ".join(render_screen(compare_tuning(tmp_path, GOAL), []).split())
    assert statement in screen
    assert ("But" in screen) == (scene != "nothing")


@pytest.mark.slow
def test_the_workers_own_models_may_lose_to_a_special_case_of_their_method(tmp_path):
    write_runs(tmp_path, "dpsgd", rise(4, 0.9), GOSSIP, mean_replica_accuracy=rise(4, 0.3))
    write_runs(tmp_path, "averaging", rise(4, 0.8))
    record = make_record(tmp_path, FINAL)
    simple, general = record.searches
    record = replace(record, searches=[simple, general._replace(included={"averaging": simple.chosen})])
    (finding,) = record.audit_runs({path: load(path) for path in tmp_path.iterdir()})
    assert finding.words == "by the workers' own models, averaging is ahead of dpsgd, ending at 0.8 against 0.3"


@pytest.mark.parametrize(
    ("kind", "about", "rival_s", "is_said"),
    [
        ("edge", "a", 20, False),  # it leads anyway
        ("edge", "a", 11, True),
        ("edge", "b", 20, True),
        ("edge", "b", 50, False),
        ("rounds", "b", 20, False),  # it has held the target in these rounds
        ("rounds", "b", np.inf, True),
    ],
)
def test_that_a_contender_might_do_better_is_said_only_where_it_can_change_a_verdict(kind, about, rival_s, is_said):
    finding = Finding(kind, about, "")
    standings = rank_searches([search("a", *[10] * 6), search("b", *[rival_s] * 6)], TIME, [finding])
    assert (finding in standings.findings) == is_said


def test_failures_are_counted_over_the_added_runs_and_without_folders():
    tuned = search("a", 10, 10, added=(score(10.0), score(np.inf, unstable=True)))
    assert list(map(str, rank_searches([tuned], TIME).findings)) == [
        "a: 1 of 4 runs became unstable and missed the target"
    ]


def test_the_findings_of_an_old_tuning_keep_their_words_and_their_effect(tmp_path):
    old = [
        ["target", None, "the order changes: b leads at the easier target 0.4; tune for it with target=0.4"],
        ["warning", "a", LEAK],
        ["relapse", "a", "1 of 2 final runs are unstable, although they end at the target (a-7)"],
        ["shift", None, "the final runs cost 0.44 times as much as the trials that chose their settings"],
        *([kind, "a", kind] for kind in ("bytes", "late", "unsearched", "consensus", "scoring")),
    ]
    tuned = search("a", 10, final=(score(10.0), score(10.0, unstable=True)))
    records.write(Record(tmp_path, {"workers": "4", "launcher.name": "sim"}, TIME, [tuned]))
    (stored,) = json.loads((tmp_path / records.NAME).read_text())["tunings"]
    del stored["labels"]  # as up to 0.11
    (tmp_path / records.NAME).write_text(json.dumps({"tunings": [stored | {"findings": old}]}))
    (record,) = records.read(tmp_path)
    assert [finding[:3] for finding in record.findings] == upgrade_findings(old)
    findings = record.standings.findings
    assert len(findings) == len(old)
    assert [finding.kind for finding in findings if finding.kind not in KINDS] == ["shift"]
    assert [finding.kind for finding in record.standings.objections] == ["leak", "shift"]
    assert findings[0].words.endswith("; rank by it with target=0.4")
    assert str(findings[-1]) == "a: 1 of 2 runs became unstable"


@pytest.mark.slow
def test_a_finding_that_is_stored_is_not_said_again(tmp_path):
    expected = write_scene(tmp_path, "easier")
    record, runs = make_record(tmp_path, GOAL), {path: load(path) for path in tmp_path.iterdir()}
    findings = record.audit_runs(runs)
    assert [(finding.kind, str(finding)) for finding in findings] == [expected]
    assert replace(record, findings=findings).audit_runs(runs) == []


@pytest.mark.parametrize(
    ("overrides", "targets", "expected"),
    [
        ("optimizer=a,b seed=range(6) output=out name=x hydra/launcher=joblib", [0.9], "optimizer=a,b target=0.9"),
        ("optimizer=a,b target=0.90 +model.seed=1", [0.9], "optimizer=a,b target=0.90 +model.seed=1"),
        ("optimizer=a,b local.learning_rate=0.02 local.b1=0.8", [None], "optimizer=a,b local.b1=0.8"),
        ("optimizer=a,b seeds=[0,1] metric=loss", [None], "optimizer=a,b metric=loss"),
        ("optimizer=a,b dataset=digits,mnist", [0.9, 0.8], "optimizer=a,b dataset=digits,mnist"),
    ],
)
def test_the_offered_tuning_has_the_settings_and_the_goal_of_the_sweep(overrides, targets, expected):
    goals = [GOAL._replace(target=target) for target in targets]
    assert spell_tuning([], overrides.split(), goals) == ["distopt", "tune", *expected.split()]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("more", "is_offered"),
    [
        ("workers=2,4 cluster=wan,stragglers seed=range(3) output=out", True),
        ("workers=2,4 cluster=wan,stragglers epochs=1,2", False),
        ("launcher=sim,ray", False),
        ("--config-name mine", False),
    ],
)
def test_no_tuning_is_offered_that_would_be_refused(tmp_path, more, is_offered):
    write_run(tmp_path, "agn")
    arguments = ["-m", "optimizer=agn,adag", *more.split()]
    assert bool(_suggest_tuning(arguments, compare_runs(gather([tmp_path])))) == is_offered


@pytest.mark.slow
@pytest.mark.parametrize(("last_s", "is_said"), [(6, True), (13, False)])
def test_another_order_is_not_said_if_the_seeds_leave_it_open(tmp_path, last_s, is_said):
    steep_then_slow = np.interp(TIMES, [0, 1, 12], [0.1, 0.8, 0.9])
    for seed, rival_s in enumerate([6] * 5 + [last_s]):
        for name, accuracy in (("agn", steep_then_slow), ("adag", rise(rival_s, 0.9))):
            rows = folders.evals(points=len(TIMES)).assign(accuracy=np.repeat(accuracy, 2))
            folders.write(tmp_path / f"{name}{seed}", settings=folders.config(name, seed), eval_rows=rows)
    assert ("order" in read_caveats(tmp_path, target=0.8)) == is_said


@pytest.mark.slow
def test_an_untuned_sweep_begins_with_a_tuning_that_warns_of_a_leak_before_its_trials(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    a, noise = np.random.default_rng(0).normal(size=(2, 400))
    pd.DataFrame({"a": a, "outcome": noise + a, "y": (noise + a > 0).astype(int)}).to_csv("rows.csv", index=False)
    sweep = "run -m launcher=sim model=logistic dataset.file=rows.csv dataset.label=y optimizer=averaging,agn"
    screen = run_here(f"{sweep} workers=2 epochs=4 seed=0,1 evaluate.points=5 processes=1".split(), ".").stdout
    first, *lines = [line for line in screen.replace("\\\n", "").splitlines() if not line.startswith("results: ")]
    assert first.startswith("Nothing was tuned")
    assert screen.count("was tuned") == 1
    command = shlex.split(lines[0])
    assert command[:2] == ["distopt", "tune"]

    ended = run_here([*command[1:], "trials=1", "seeds=1", "final_seeds=1"], ".")
    assert "warning: dataset.file: column outcome alone determines the label" in ended.stderr
    assert "Caveats" in ended.stdout
    assert "column outcome" in ended.stdout.partition("Caveats")[2].splitlines()[1]
    assert "column outcome" in Path("tuning/answer.md").read_text()
