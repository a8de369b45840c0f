"""The tunings and studies that earlier releases stored open with their results."""

import json
import shutil
from dataclasses import replace
from pathlib import Path

import pandas as pd
import pytest

import distopt
from distopt.analysis.comparison.sources import gather
from distopt.analysis.tuning import record
from distopt.analysis.tuning.record import Record, workload_of
from distopt.analysis.tuning.stored_study import read_study
from distopt.analysis.tuning.tuned import Tuned
from distopt.cli import main
from distopt.config import compose, validate
from distopt.migrations.former_values import find_former_value
from distopt.migrations.labels import parse_label
from distopt.schema import SETTINGS

STORED = Path(__file__).with_name("searches")
FORMER_DEFAULTS = (
    "budget=per_worker clients.weighting=equal cluster.step.seconds=0.01 cluster.network.collective=server"
)
#: made the stored tunings
TUNE = (
    "tune launcher=sim model=booth dataset=none local.learning_rate=0.01 epochs=null workers=1 steps=20 optimizer=agn "
    f"trials=2 seeds=1 final_seeds=1 output=tuning {FORMER_DEFAULTS}"
)


@pytest.fixture
def stored(request, tmp_path, monkeypatch):
    """A copy of a release's files as the working folder."""
    monkeypatch.chdir(shutil.copytree(STORED / request.param, tmp_path / request.param))
    return Path.cwd()


def read_files(folder):
    return {path: path.read_bytes() for path in folder.rglob("*") if path.is_file()}


@pytest.mark.parametrize("stored", ["0.4", "0.10"], indirect=True)
def test_a_tuning_opens_with_its_stored_result(stored):
    (row,) = distopt.compare(["tuning"]).to_dict("records")
    assert (row["configuration"], row["final"]) == ("agn", pd.read_csv("tuning/table.csv")["final"].item())


@pytest.mark.slow
@pytest.mark.parametrize("stored", ["0.2", "0.10"], indirect=True)
def test_a_repeated_tuning_searches_anew_says_so_once_and_keeps_the_old_runs(stored, capsys):
    runs = {path: content for path, content in read_files(stored).items() if path.parent.name != "tuning"}
    for count in (1, 0):
        assert main(TUNE.split()) == 0
        assert capsys.readouterr().err.count("has a tuning of another release; searching anew") == count
    assert runs.items() <= read_files(stored).items()
    (replaced,) = record.read(stored / "tuning")
    assert not {folder / "run.json" for folder in replaced.finals("agn")} & runs.keys()
    assert main(["compare", "tuning"]) == 0
    assert "release" not in capsys.readouterr().out


@pytest.mark.slow
@pytest.mark.parametrize("stored", ["0.10"], indirect=True)
def test_a_contender_that_is_added_to_an_old_tuning_joins_its_table_with_a_caveat(stored, capsys):
    (old,) = record.read(stored / "tuning")
    (run,) = stored.glob("tuning/*/")
    run.rename(*old.finals("agn"))  # it stands for the final run
    assert main(TUNE.replace("=agn", "=adag").split()) == 0
    rows = distopt.compare(["tuning"])
    assert (sorted(rows["configuration"]), rows["group"].nunique()) == (["adag", "agn"], 1)
    capsys.readouterr()
    assert main(["compare", "tuning"]) == 0
    assert capsys.readouterr().out.count("several releases (0.10, ") == 1
    assert main(TUNE.split()) == 0
    assert "searching anew" in capsys.readouterr().err


@pytest.mark.parametrize("stored", ["0.11"], indirect=True)
def test_a_study_without_runs_opens_with_the_values_and_findings_of_its_tables(stored):
    was = pd.read_csv("study/workloads.csv").set_index(["workload", "optimizer"])
    records = {record.title: record for tuning in gather(["study"]).whole().tunings for record in tuning.records}
    assert records.keys() == {"booth_wan", "bytes", "final"}, "the unreported one stays hidden"
    for name, column in {"booth_wan": "time_to_target_s", "bytes": "bytes_to_hold", "final": "final"}.items():
        now = records[name].table.set_index("optimizer")
        assert now[column].to_dict() == pytest.approx(was.loc[name, column].to_dict(), rel=1e-5)
    assert (records["booth_wan"].cluster, records["booth_wan"].workers) == ("wan", 2)
    assert records["final"].goal.measure == "train loss"
    assert [finding[:2] for finding in records["final"].findings][1:] == [("rounds", "averaging"), ("averaged", None)]
    assert records["final"].standings.places[0].name.settings == {"optimizer.window": "2"}


@pytest.mark.parametrize("stored", ["0.11"], indirect=True)
def test_a_workload_has_its_last_stage_unless_it_was_searched_again(stored):
    def count_samples():
        return read_study(stored / "study")[0].searches[0].samples

    stages = [stored / "study" / "searches" / stage / "booth_wan.json" for stage in ("final", "transfer", "")]
    for samples, path in enumerate(stages):
        content = json.loads(path.read_text())
        content["searches"][0][Tuned._fields.index("samples")] = samples
        path.write_text(json.dumps(content))
    for samples, path in enumerate(stages):
        assert count_samples() == samples
        path.write_text(json.dumps(json.loads(path.read_text()) | {"asked": str(samples)}))


@pytest.mark.parametrize("stored", ["0.11"], indirect=True)
def test_a_study_keeps_its_special_cases_and_says_if_its_findings_are_lost(stored):
    rows = pd.read_csv("study/workloads.csv")
    rows.assign(special_case="agn in 2 and downpour in 1 of 3 searches").to_csv("study/workloads.csv", index=False)
    Path("study/findings.csv").unlink()
    first, *_ = read_study(stored / "study")
    assert first.special["averaging"] == {"agn": 2, "downpour": 1}
    assert "findings.csv is missing" in first.standings.objections[0].words


@pytest.mark.slow
@pytest.mark.parametrize("stored", ["0.10"], indirect=True)
@pytest.mark.parametrize(("kind", "command"), [("tuning", TUNE), ("study", "tune study.yaml")])
def test_a_newer_format_is_refused_by_name_and_left_as_it_is(stored, capsys, kind, command):
    (stored / kind / f"{kind}.format.json").write_text('{"format": 99}')
    before = read_files(stored)
    assert main(command.split()) == 1
    assert "format=99 is a" in capsys.readouterr().err
    assert read_files(stored) == before


@pytest.mark.parametrize("stored", ["0.11"], indirect=True)
@pytest.mark.parametrize("metric", ["validation loss", "test loss"])
def test_a_study_keeps_the_samples_that_report_it_and_its_transfer(stored, metric):
    pd.read_csv("study/workloads.csv").assign(metric=metric).to_csv("study/workloads.csv", index=False)
    shutil.copy("study/searches/bytes.json", "study/searches/transfer")
    records = read_study(stored / "study")
    assert {record.goal.measure for record in records} == {metric}
    assert [record.study.sources for record in records] == [("bytes",), ("booth_wan",), ()]


@pytest.mark.parametrize("stored", ["0.11"], indirect=True)
def test_the_record_beside_the_runs_of_a_study_takes_precedence_over_its_tables(stored):
    rebuilt, *_ = read_study(stored / "study")
    first, *_ = read_study(stored / "study", [replace(rebuilt, notes=("beside the runs",), study=None)])
    assert (first.title, first.notes) == ("booth_wan", ("beside the runs",))


@pytest.mark.parametrize("stored", ["0.11"], indirect=True)
def test_a_damaged_table_of_a_study_is_named_and_skipped(stored):
    pd.read_csv("study/workloads.csv").assign(overrides="my notes").to_csv("study/workloads.csv", index=False)
    (problem,) = gather(["study"]).problems
    assert "searches: its result cannot be read (my: cannot be parsed" in problem


@pytest.mark.parametrize("stored", ["0.11"], indirect=True)
def test_a_study_of_a_newer_format_is_not_opened(stored, capsys):
    (stored / "study" / "study.format.json").write_text('{"format": 99}')
    assert main(["compare", "study"]) == 1
    assert "format=99 is a" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("key", "optimizer", "settings", "remark"),
    [
        ("adag", "adag", {}, ""),
        ("one worker", "one worker", {}, ""),
        ("workers=8 cluster=my slow one", "", {"workers": "8", "cluster": "my slow one"}, ""),
        ("/my work/a.py:f model.hidden=[1, 2]", "/my work/a.py:f", {"model.hidden": "[1, 2]"}, ""),
        ("agn  fold@fold.of=krum (yours)", "agn", {"fold@fold.of": "krum"}, " (yours)"),
        ("local=sgd agn fold=krum", "agn", {"local": "sgd", "fold": "krum"}, ""),
    ],
)
def test_a_stored_text_gives_its_fields_and_stays_the_key(key, optimizer, settings, remark):
    assert parse_label(key) == {
        "text": key,
        "optimizer": optimizer,
        "settings": settings,
        "names": {},
        "remark": remark,
    }


@pytest.mark.parametrize("stored", ["0.10"], indirect=True)
def test_a_finding_loses_its_guessed_remedy(stored):
    content = json.loads((path := stored / "tuning" / record.NAME).read_text())
    content["tunings"][0]["findings"] = [["repeats", "agn", "its searches disagree; add trials"]]
    path.write_text(json.dumps(content))
    assert [finding.words for finding in record.read(path.parent)[0].findings] == ["its searches disagree"]


def identify(workload):
    return Record(Path(), workload, None, []).identity


def test_a_newer_setting_counts_only_where_it_is_changed():
    workload = workload_of([validate(compose(["launcher=sim"]))])
    newer = [key for key in workload if key in SETTINGS and workload[key] == str(find_former_value(key, workload))]
    assert {"adapter.threads", "dataset.normalize", "fragments.count"} <= {*newer}
    for key in newer:
        older = {other: value for other, value in workload.items() if other != key}
        assert identify(workload) == identify(older) != identify(workload | {key: "changed"})
