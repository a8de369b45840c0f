"""A study from its file to its page, on functions in virtual time."""

import shutil
from pathlib import Path

import pandas as pd
import pytest
from rich.console import Console

from distopt.analysis.comparison.sources import gather
from distopt.cli import main
from distopt.search.study.agenda import plan_agenda
from distopt.search.study.carry_out import carry_out
from distopt.search.study.file import CHECKS, read
from distopt.search.study.plan import Study, plan
from distopt.search.study.summary import collect_study
from distopt.search.tune import plan_study, run_study

FILE = """\
# who is first?
optimizers: [synchronous, agn local.learning_rate=0.01]
trials: 1
seeds: 1
final_seeds: 2
settings: launcher=sim dataset=none local=sgd workers=2 optimizer.window=2 stop.updates=6 evaluate.points=6
workloads:
  booth: model=booth target=9
  bowl: model=quadratic target=5
"""


@pytest.fixture
def study(tmp_path: Path) -> Path:
    file = tmp_path / "mine.yaml"
    file.write_text(FILE)
    return file


@pytest.mark.slow
def test_a_study_ends_with_an_answer_and_goes_on_where_it_stopped(
    capsys: pytest.CaptureFixture[str], study: Path, tmp_path: Path
) -> None:
    output = tmp_path / "out"
    study.write_text(FILE.replace("  booth: model=booth target=9\n", ""))
    assert main(["tune", str(study), f"output={output}"]) == 0
    printed, errors = capsys.readouterr()
    assert errors.startswith("2 optimizers on bowl: about 6 runs; the first ones will tell how long they take\n")
    assert str(output / "report.html") in printed
    assert (output / "study.html").read_bytes() == (output / "report.html").read_bytes()
    assert main(["compare", str(output), "--table", "best", "--format", "csv"]) == 0
    table = capsys.readouterr().out
    page = (output / "study.md").read_text(encoding="utf-8")
    assert page.startswith("# Who is first?")
    assert "Too few seeds for a verdict" in page
    rows = pd.read_csv(output / "workloads.csv")
    assert sorted(rows["optimizer"]) == ["agn local.learning_rate=0.01", "synchronous"]
    assert rows["target"].tolist() == [5, 5]
    assert main(["tune", str(study), f"output={output}", "--cost"]) == 0
    assert capsys.readouterr().out.endswith(" for all; its folder has 7\n")
    shutil.rmtree(output / "bowl")  # the study opens and resumes without its runs
    assert main(["compare", str(output), "--table", "best", "--format", "csv"]) == 0
    assert capsys.readouterr().out == table
    assert main(["tune", str(study), f"output={output}"]) == 0
    pd.testing.assert_frame_equal(pd.read_csv(output / "workloads.csv"), rows)
    assert not (output / "bowl").exists()


@pytest.mark.slow
def test_a_study_opens_with_what_its_file_now_reports(study: Path, tmp_path: Path) -> None:
    output, quiet = tmp_path / "out", Console(quiet=True)

    def open_after(text: str) -> list[str]:
        study.write_text(text)
        run_study(plan_study(str(study), [f"output={output}", "processes=1"], None), quiet)
        found = gather([output]).whole()
        assert not found.runs
        return sorted(record.title for tuning in found.tunings for record in tuning.records)

    assert open_after(FILE) == ["booth", "bowl"]
    assert open_after(FILE + "unreported: [booth]\n") == ["bowl"]
    assert open_after(FILE.replace("  bowl: model=quadratic target=5\n", "")) == ["booth"]

    study.write_text(FILE)
    planned = plan_study(str(study), [f"output={output}", "processes=1"], None)
    first, second = carry_out(agenda := plan_agenda(planned), quiet)
    assert "unfinished: 1 of 2 workloads are done" in collect_study(planned, agenda, [first]).notes[-1]
    assert "unfinished" not in str(collect_study(planned, agenda, [first, second]).notes)


def test_there_is_no_advice_for_a_run_to_resume(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["advise", "resume=results/run"]) == 1
    assert "resume=results/run: advice is for runs that have not begun" in capsys.readouterr().err


@pytest.mark.slow
def test_the_reference_of_a_study_need_not_be_its_first_optimizer(
    capsys: pytest.CaptureFixture[str], study: Path, tmp_path: Path
) -> None:
    words = ["optimizer=agn,synchronous", "reference=synchronous", f"output={tmp_path / 'out'}"]
    assert main(["tune", str(study), *words, "--cost"]) == 0
    assert "2 optimizers on booth, bowl: about 12 runs" in capsys.readouterr().out


@pytest.mark.slow
def test_optimizers_are_chosen_one_by_one(capsys: pytest.CaptureFixture[str], study: Path, tmp_path: Path) -> None:
    run = ["tune", str(study), f"output={tmp_path / 'out'}"]
    assert main([*run, "optimizer=agn local=choice(sgd,adam) optimizer.window=choice(5,10)", "--cost"]) == 0
    assert capsys.readouterr().out.startswith("1 optimizer on booth, bowl: about 12 runs")
    assert main([*run, "optimizer=agn,agn", "--cost"]) == 1
    assert "a list of different ones" in capsys.readouterr().err


def test_keys_of_the_file_alone_are_no_words_of_the_command(capsys: pytest.CaptureFixture[str], study: Path) -> None:
    assert main(["tune", str(study), "optimizers=agn", "--cost"]) == 1
    assert capsys.readouterr().err.startswith("distopt: optimizers=agn: only the file has this key; give optimizer=")


@pytest.mark.slow
def test_who_cannot_run_on_a_workload_is_not_tuned_there(study: Path, tmp_path: Path) -> None:
    workload = Study(read(str(study), ["launcher.exchange=allreduce", f"output={tmp_path}"])).workload("booth")
    assert [each.label for each in workload.contenders] == ["synchronous"]


@pytest.mark.slow
def test_settings_that_some_optimizers_have_are_for_those(study: Path, tmp_path: Path) -> None:
    asked = read(str(study), ["optimizer=adag,agn", "optimizer.gamma=0.001", f"output={tmp_path}"])
    (one, other), unfit = (workload := plan(asked).workload("booth")).contenders, workload.unfit
    assert (one.config().optimizer.gamma, other.label, unfit) == (0.001, "agn", {})


@pytest.mark.slow
@pytest.mark.parametrize(
    ("old", "new", "told"),
    [
        ("trials: 1", "trails: 1", "mine.yaml: trails: no such key; did you mean trials? There are: "),
        ("  bowl:", "  booth:", "{folder}/mine.yaml: cannot be read (it has the key booth twice"),
        ("seeds: 1", "trials: 1", "{folder}/mine.yaml: cannot be read (it has the key trials twice"),
        ("trials: 1", "trials: 0", "mine.yaml: trials=0 must be a whole number >= 1"),
        (
            "workloads:\n  booth: model=booth target=9\n  bowl: model=quadratic target=5",
            "",
            "mine.yaml: workloads: there are none",
        ),
        (
            "agn local",
            "nagn local",
            "optimizers: nagn local.learning_rate=0.01 suits no workload: optimizer=nagn: no such",
        ),
        ("model=booth", "model=boot", "workloads.booth: model=boot: no such choice; did you mean booth?"),
        (
            "model=booth",
            "model=booth metric=accuracy",
            "workloads.booth: metric=accuracy: no such metric; choose from loss",
        ),
        ("model=booth", "model=booth 'seeds=1", "model=booth 'seeds=1 target=9: cannot be split into overrides (No"),
        (
            "model=booth",
            "model=booth optimizer.gama=1",
            "workloads.booth: optimizer.gama=1: none of the optimizers has this setting",
        ),
    ],
)
def test_what_is_no_study_is_refused_in_a_line(
    capsys: pytest.CaptureFixture[str], study: Path, tmp_path: Path, old: str, new: str, told: str
) -> None:
    study.write_text(FILE.replace(old, new))
    assert main(["tune", str(study), f"output={tmp_path / 'out'}"]) == 1
    assert capsys.readouterr().err.startswith(f"distopt: {told.format(folder=tmp_path)}")
    assert not (tmp_path / "out").exists()


@pytest.mark.slow
def test_every_key_of_a_study_is_explained() -> None:
    page = (Path(__file__).parents[3] / "docs" / "reference" / "tuning.md").read_text(encoding="utf-8")
    assert [key for key in CHECKS if f"`{key}`" not in page] == []
