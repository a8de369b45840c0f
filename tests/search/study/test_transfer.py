"""Workloads of a study try each other's best settings."""

import shutil

import pandas as pd
import pytest
from rich.console import Console

from distopt.analysis.goal import Score
from distopt.analysis.tuning.stored_study import read_study
from distopt.analysis.tuning.tuned import Tuned
from distopt.cli import main
from distopt.errors import ConfigError
from distopt.schema.overrides import Overrides
from distopt.search.study.carry_out import carry_out, plan_agenda
from distopt.search.study.file import read
from distopt.search.study.plan import Study
from distopt.search.study.transfer import offered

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
  booth_stuck: optimizer.window=2 'local.learning_rate=interval(1e-6,2e-6)'
  booth_tuned: optimizer.window=2 'local.learning_rate=interval(0.02,0.021)'
"""
SETTING = Overrides.parse(["optimizer.window=4", "local.learning_rate=0.02"])
LENDER = Tuned("agn", 1, chosen=SETTING, final=(Score(1.0, "scored"),))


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

    study_of(tmp_path, f"transfer: [booth_*]\n{WORKLOADS}")
    assert main(command) == 0
    made = {name: len([*(output / name).glob("*/run.json")]) for name in before.index}
    assert made == {"booth_stuck": 2, "booth_tuned": 0}  # one trial and its final run
    after = rows_without_runs()
    assert after["setting"].tolist() == [before.loc["booth_tuned", "setting"]] * 2
    assert after.loc["booth_stuck", "time_to_target_s"] < 0.5
    pd.testing.assert_series_equal(after.loc["booth_tuned"], before.loc["booth_tuned"])
    assert after.loc["booth_stuck", "fixed"] == "local=sgd optimizer.window=2"
    assert [record.study.sources for record in read_study(output)] == [("booth_tuned",), ("booth_stuck",)]

    assert main(command) == 0
    assert not [*output.glob("booth_*")]
    pd.testing.assert_frame_equal(rows_without_runs(), after)


@pytest.mark.slow
def test_a_transfer_is_repeated_only_when_its_source_changes(tmp_path):
    def chosen(workloads):
        shutil.rmtree(tmp_path / "out" / "booth_stuck", ignore_errors=True)
        study = study_of(tmp_path, f"transfer: [booth_*]\n{workloads}")
        stuck, tuned = carry_out(plan_agenda(study), Console(quiet=True), any_code=True)
        assert stuck.tuned[0].chosen == tuned.tuned[0].chosen
        return stuck.tuned[0].chosen

    first = chosen(WORKLOADS)
    assert chosen(WORKLOADS) == first
    assert not (tmp_path / "out" / "booth_stuck").exists()
    assert chosen(WORKLOADS.replace("0.02,0.021", "0.03,0.031")) != first


@pytest.mark.slow
@pytest.mark.parametrize(
    ("own", "lender", "expected"),
    [
        ("cluster=wan", LENDER, {"b": SETTING}),
        ("optimizer.window=2,4", LENDER, {"b": SETTING}),
        ("optimizer.window=2,8", LENDER, {}),
        ("optimizer.window=2", LENDER, {}),
        ("batch_size=1,2", LENDER, {}),
        ("cluster=wan", LENDER._replace(search=0), {}),
        ("cluster=wan", Tuned("agn", 1), {}),
    ],
)
def test_only_the_same_repetition_lends_and_fixed_values_stay(tmp_path, own, lender, expected):
    study = study_of(tmp_path, f"workloads:\n  a: {own}\n  b: workers=3\n")
    assert offered(study.workload("a"), Tuned("agn", 1), [(study.workload("b"), [lender])]) == expected


@pytest.mark.parametrize(
    ("value", "message"),
    [
        ("true", "transfer=true must be .*a list of patterns"),
        ("[both_*]", r"both_\* matches no workload; give a pattern .* booth_stuck, booth_tuned"),
        ("[booth_stuck, booth_tuned]", "booth_stuck matches only booth_stuck"),
        ("[booth_*, '*']", r"\* and booth_\* both match booth_stuck"),
    ],
)
def test_wrong_groups_are_refused(tmp_path, value, message):
    with pytest.raises(ConfigError, match=message):
        study_of(tmp_path, f"transfer: {value}\n{WORKLOADS}")
