"""Release 0.10 is neither the number 0.1 nor release 0.1, and it comes after 0.9."""

import csv
import io
import json
import re
import shlex

import numpy as np
import pytest
import yaml

import distopt
from distopt.cli import main
from distopt.compat.corrections import read_release
from distopt.config import combine, compose, from_plain, python, validate
from distopt.config.request import compose_request
from distopt.config.spaces import space
from distopt.errors import ConfigError
from distopt.runs.commands import read_commands
from distopt.schema.overrides import Overrides
from distopt.search.study import file as study_file
from distopt.system.files.untrusted import read_mapping

GLOBAL = "# @package _global_\n"
RUN = "launcher=sim model=logistic model.precision=bf16 workers=2 steps=10 evaluate.points=2"


def list_releases(*arguments, **options):
    return [validate(run.config)["release"] for run in combine(*arguments, **options)]


def write(folder, name, text):
    (folder / name).parent.mkdir(exist_ok=True)
    (folder / name).write_text(text)
    return str(folder)


@pytest.mark.parametrize("word", ["release=0.10", "release='0.10'", "++release=0.10"])
def test_an_override(word):
    assert compose([word]).release == "0.10"


@pytest.mark.parametrize("sweep", ["0.9,0.10", "choice(0.9, 0.10)", "sort(0.10,0.9)", "sort(choice(0.10,0.9))"])
def test_a_sweep_and_a_search_space(sweep):
    assert list_releases([f"release={sweep}"]) == ["0.9", "0.10"]
    values = space(Overrides({"release": sweep}), compose())["release"].values
    assert [compose_request(Overrides({"release": value})).release for value in values] == ["0.9", "0.10"]


@pytest.mark.parametrize("value", ["str(0.10)", "float(0.9,0.10)", "tag(a,choice(0.9,0.10))", "range(0.10,0.3,0.1)"])
def test_a_function_that_reads_numbers_is_refused(value):
    with pytest.raises(ConfigError, match=r"reads 0\.10 as a number; list the versions"):
        combine([f"release={value}"])


@pytest.mark.parametrize("release", ["0.1", "0.9", "0.10"])
@pytest.mark.parametrize(
    ("name", "text", "options"),
    [
        ("experiment/mine.yaml", GLOBAL + "release: {}", {}),
        ("experiment/mine.yaml", GLOBAL + "hydra:\n  sweeper:\n    params:\n      release: {}", {}),
        ("experiment/mine.yaml", GLOBAL + "hydra: {{sweeper: {{params: {{++release: {}}}}}}}", {}),
        ("mine.yaml", "defaults: [config, _self_]\nrelease: {}", {"name": "mine"}),
    ],
)
def test_a_configuration_file_needs_no_quotes(tmp_path, release, name, text, options):
    folder = write(tmp_path, name, text.format(release))
    assert list_releases([] if options else ["experiment=mine"], folder, **options) == [release]


def test_another_setting_of_that_name_stays_a_number(tmp_path):
    folder = write(tmp_path, "model/mine.yaml", "name: mlp\nrelease: 0.10")
    assert compose(["model=mine"], folder).model.release == 0.1
    write(tmp_path, "stored.yaml", "model: {release: 0.10}")
    assert read_mapping(tmp_path / "stored.yaml") == {"model": {"release": 0.1}}


def test_a_study_file(tmp_path):
    text = "optimizers: [agn]\nsettings: release=0.10\nworkloads:\n  new: workers=2\n  old: release=0.1"
    write(tmp_path, "study.yaml", text)
    workloads = study_file.read(str(tmp_path / "study.yaml")).workloads
    assert [compose_request(each).release for each in workloads.values()] == ["0.10", "0.1"]
    write(tmp_path, "study.yaml", f"{text}\nrelease: 0.10")
    with pytest.raises(ConfigError, match="release"):
        study_file.read(str(tmp_path / "study.yaml"))


@pytest.mark.parametrize("value", [0.10, np.float64(0.10), [0.9, 0.10]])
def test_an_ambiguous_python_number_is_the_earlier_release(value):
    with pytest.warns(UserWarning, match=r'taken as "0\.1"; for "0\.10", give that text'):
        assert list_releases(*python.command([{"release": value}], several=True))[-1] == "0.1"


def test_other_python_values():
    assert list_releases(*python.command([{"release": ["0.1", 0.9, "0.10"]}], several=True)) == ["0.1", "0.9", "0.10"]
    with pytest.warns(UserWarning, match="is taken as"):
        assert validate(from_plain(validate(compose()) | {"release": 0.10}))["release"] == "0.1"


@pytest.mark.parametrize("text", ["release: 0.10\nseed: 0", "{release: 0.10, seed: 0}"])
def test_a_stored_configuration_that_has_lost_its_quotes(tmp_path, text):
    write(tmp_path, "config.yaml", text)
    assert read_release(read_mapping(tmp_path / "config.yaml")) == "0.10"


def test_a_single_run_names_the_releases_as_they_were_given():
    with pytest.raises(ConfigError, match=r"release=0\.9,0\.10 must be one of"):
        validate(compose(["release=0.9,0.10"]))


def test_a_printed_configuration(capsys):
    assert main(["run", "release=0.10", "--cfg", "job"]) == 0
    assert yaml.safe_load(capsys.readouterr().out)["release"] == "0.10"


@pytest.fixture(scope="module")
def swept(tmp_path_factory):
    folder = tmp_path_factory.mktemp("releases")
    return folder, distopt.sweep(f"{RUN} release=0.10,0.9,0.8 output={folder}", progress=False)


def test_stored_runs(swept):
    stored = [yaml.safe_load((run.folder / "config.yaml").read_text())["release"] for run in swept[1]]
    assert stored == [run.config["release"] for run in swept[1]] == ["0.10", "0.9", "0.8"]


def test_a_recorded_command_repeats_the_sweep(swept):
    (command,) = read_commands(swept[1][0].folder)
    assert list_releases(shlex.split(command.line)[3:]) == ["0.10", "0.9", "0.8"]


@pytest.mark.parametrize("format", ["csv", "json"])
def test_tables(swept, capsys, format):
    assert main(["compare", str(swept[0]), "--format", format]) == 0
    printed = capsys.readouterr().out
    rows = json.loads(printed)["rows"] if format == "json" else list(csv.DictReader(io.StringIO(printed)))
    assert [row["release"] for row in rows] == ["0.8", "0.9", "0.10"]
    assert [row["configuration"].split("=")[-1] for row in rows] == ["0.8", "0.9", "0.10"]


def test_a_figure_over_releases(swept):
    (figure,) = distopt.plot(swept[0], x="release").values()
    assert [label.get_text() for label in figure.axes[0].get_xticklabels()] == ["0.8", "0.9", "0.10"]


def test_the_report(swept):
    assert main(["report", str(swept[0])]) == 0
    page = (swept[0] / "report.html").read_text()
    assert re.search(r'"facets": ?\{"release": ?\["0.8", ?"0.9", ?"0.10"\]\}, ?"versions": ?\["release"\]', page)
    assert not re.search(r"release=0\.1\b", page)
