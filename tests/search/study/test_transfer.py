"""A workload of a study starts from the best settings of its neighbour."""

import shutil

import pandas as pd
import pytest
from rich.console import Console

from distopt.analysis.goal import Score
from distopt.analysis.tuning.stored_study import read_study
from distopt.analysis.tuning.tuned import Trial, Tuned
from distopt.cli import main
from distopt.errors import ConfigError
from distopt.schema.overrides import Overrides
from distopt.search.study.agenda import plan_agenda
from distopt.search.study.carry_out import Result, _collect_earlier, carry_out
from distopt.search.study.file import read
from distopt.search.study.plan import Study
from distopt.search.tuning.protocol import find_start
from distopt.search.tuning.scoring import Task

HEAD = """\
optimizers: [agn]
trials: 1
seeds: 1
final_seeds: 1
target: 5
settings: launcher=sim model=booth dataset=none local=sgd workers=2 epochs=null stop.seconds=0.5
"""
WORKLOADS = """\
workloads:
  booth_tuned: optimizer.window=2 'local.learning_rate=interval(0.02,0.021)'
  booth_stuck: optimizer.window=2 'local.learning_rate=interval(1e-6,2e-6)'
"""
SETTING = Overrides.parse(["optimizer.window=4", "local.learning_rate=0.02"])


def study_of(folder, text):
    (folder / "mine.yaml").write_text(f"{HEAD}output: {folder / 'out'}\n{text}")
    return Study(read(str(folder / "mine.yaml")))


@pytest.mark.slow
def test_a_stuck_search_takes_the_setting_of_a_related_workload(tmp_path):
    command, output = ["tune", str(tmp_path / "mine.yaml")], tmp_path / "out"

    def rows_without_runs():
        for folder in output.glob("booth_*"):
            shutil.rmtree(folder)
        return pd.read_csv(output / "workloads.csv", index_col="workload")

    study_of(tmp_path, WORKLOADS)
    assert main(command) == 0
    before = rows_without_runs()
    assert before.loc["booth_stuck", "time_to_target_s"] == float("inf")

    shutil.rmtree(output)
    study_of(tmp_path, f"transfer: [booth_*]\n{WORKLOADS}")
    assert main(command) == 0
    assert len([*(output / "booth_stuck").glob("*/run.json")]) == 2  # one trial and its final run
    after = rows_without_runs()
    assert after["setting"].tolist() == [before.loc["booth_tuned", "setting"]] * 2
    assert after.loc["booth_stuck", "time_to_target_s"] < 0.5
    pd.testing.assert_series_equal(after.loc["booth_tuned"], before.loc["booth_tuned"])
    assert after.loc["booth_stuck", "fixed"] == "local=sgd optimizer.window=2"
    assert [record.study.sources for record in read_study(output)] == [("booth_stuck",), ("booth_tuned",)]

    assert main(command) == 0
    assert not [*output.glob("booth_*")]
    pd.testing.assert_frame_equal(rows_without_runs(), after)


@pytest.mark.slow
def test_each_repetition_starts_from_its_own_choice(tmp_path):
    study = study_of(tmp_path, "transfer: ['*']\nsearches: 2\nworkloads:\n  a: workers=2\n  b: workers=3\n")
    workloads = {name: each.merge({"trials": 3, "target": "null"}) for name, each in study.asked.workloads.items()}
    first, second = carry_out(plan_agenda(Study(study.asked._replace(workloads=workloads))), Console(quiet=True))
    assert first.tuned[0].chosen != first.tuned[1].chosen
    assert [search.trials[0].setting for search in second.tuned] == [search.chosen for search in first.tuned]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("own", "is_taken"),
    [
        ("cluster=wan", True),
        ("optimizer.window=2,4", True),
        ("optimizer.window=2,8", False),
        ("optimizer.window=2", False),
        ("batch_size=1,2", False),
    ],
)
def test_a_start_has_all_searched_keys_and_leaves_fixed_values_alone(tmp_path, own, is_taken):
    workload = study_of(tmp_path, f"workloads:\n  a: {own}\n").workload("a")
    task = Task(workload.contenders[0], workload.settings, workload.goal)
    assert find_start(task, SETTING) == (SETTING if is_taken else None)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("optimizer", "own", "special", "is_lent"),
    [
        ("adag", "optimizer.gamma=0.01", "optimizer.gamma=1e30", False),
        ("fedprox", "optimizer.proximal=0.1", "optimizer.proximal=0", False),
        ("fednova", "local.learning_rate=0.1", "local.learning_rate=0.1 optimizer.dynamic=false", False),
        (
            "diloco",
            "optimizer.learning_rate=0.7 optimizer.momentum=0.9",
            "optimizer.learning_rate=1 optimizer.momentum=0",
            True,
        ),
    ],
)
def test_no_search_starts_at_a_special_case_that_it_cannot_leave(tmp_path, optimizer, own, special, is_lent):
    (tmp_path / "mine.yaml").write_text(HEAD.replace("agn", optimizer) + "workloads:\n  a: workers=2\n")
    workload = Study(read(str(tmp_path / "mine.yaml"))).workload("a")
    own, special = Overrides.parse(own), Overrides.parse(special)
    trials = Trial(own, (Score(0.4, "scored"),)), Trial(special, (Score(0.3, "scored"),))
    neighbour = Result(workload, workload.goal, [Tuned(optimizer, 0, trials, chosen=special)])
    starts = _collect_earlier(workload, "a", {"a": neighbour}).starts
    assert starts == {(optimizer, 0): special if is_lent else own}

    missed = Trial(own, (Score(float("inf"), "missed"),))
    neighbour = neighbour._replace(tuned=[Tuned(optimizer, 0, (missed, trials[1]), chosen=special)])
    assert bool(_collect_earlier(workload, "a", {"a": neighbour}).starts) == is_lent


@pytest.mark.parametrize(
    ("value", "message"),
    [
        ("true", "transfer=true must be .*a list of patterns"),
        ("[both_*]", r"both_\* matches no workload; give a pattern .* booth_tuned, booth_stuck"),
        ("[booth_stuck, booth_tuned]", "booth_stuck matches only booth_stuck"),
        ("[booth_*, '*']", r"\* and booth_\* both match booth_tuned"),
    ],
)
def test_wrong_groups_are_refused(tmp_path, value, message):
    with pytest.raises(ConfigError, match=message):
        study_of(tmp_path, f"transfer: {value}\n{WORKLOADS}")
