"""Runs record their commands, and an archive repeats them elsewhere without naming its author."""

import getpass
import io
import json
import platform
import re
import shlex
import shutil
import subprocess
import zipfile
from pathlib import Path

import pandas as pd
import pytest

import distopt
from distopt.cli import main
from distopt.config import compose, validate
from distopt.report.archive.places import Places
from distopt.runs import code, commands, environment
from distopt.system.files import bundle
from scripts.tools import folders

METHOD = """\
import jax
from steps import SCALE

from distopt.optimizers.parts import DELTA, mean, stateless
from distopt.rules import BARRIER, DistributedOptimizer, ServerRule, Update


def mine(*, factor=1.0):
    def update(commits, state, center):
        return Update(jax.tree.map(lambda c, d: c + SCALE * factor * d, center, mean(commits.message)), state)

    return DistributedOptimizer(DELTA, ServerRule(stateless, update), BARRIER)
"""
BOOTH = "launcher=sim model=booth dataset=none local=sgd epochs=null steps=20 workers=2 evaluate.points=2"
USER, HOST = "ada-lovelace", "engine7"


@pytest.fixture
def home(tmp_path, monkeypatch):
    """The home of a user whose working folder is `project`, and whose method lies elsewhere, in `methods`."""
    home = tmp_path / USER
    for folder in ("project", "methods", "conf/cluster"):
        (home / folder).mkdir(parents=True)
    (home / "methods/mine.py").write_text(METHOD)
    (home / "methods/steps.py").write_text("SCALE = 1.0\n")
    (home / "conf/cluster/lab.yaml").write_text("defaults: [homogeneous, _self_]\nstep: {seconds: 0.5}\n")
    monkeypatch.chdir(home / "project")
    monkeypatch.setattr(getpass, "getuser", lambda: USER)
    monkeypatch.setattr(platform, "node", lambda: HOST)
    return home


def read_archive(path):
    with zipfile.ZipFile(path) as archive:
        return {name: archive.read(name).decode() for name in archive.namelist()}


def assert_anonymous(files, home):
    for name, text in files.items():
        assert [secret for secret in (USER, HOST, str(home.parent)) if secret in name + text] == [], name


def repeat_elsewhere(archive, home, monkeypatch, capsys):
    """Run an archive's script where its author's files are gone; return its table and the repeated one.

    The shell runs the script, but hands each `distopt` to this process, which has imported JAX already.
    """
    place = home.parent / "reviewer"
    shutil.unpack_archive(archive, place)
    monkeypatch.chdir(place)
    shutil.rmtree(home)
    relay = (
        'distopt() { for word in "$PWD" "$@"; do printf "%s\\t" "$word"; done >&2; echo >&2; read -r c; return $c; }'
    )
    script = f"{relay}\n{(place / 'project/commands.sh').read_text()}"
    command = ["sh", "-c", script, "project/commands.sh"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as shell:
        for line in shell.stderr:
            folder, *arguments = line.split("\t")[:-1]
            monkeypatch.chdir(folder)
            capsys.readouterr()
            print(main(arguments), file=shell.stdin, flush=True)
    assert shell.returncode == 0
    return pd.read_csv(place / "tables/table.csv"), pd.read_csv(io.StringIO(capsys.readouterr().out))


@pytest.mark.slow
def test_the_archive_of_sweeps_gives_the_same_table_elsewhere(home, monkeypatch, capsys):
    shared = [*BOOTH.split(), "--config-dir", "../conf", "cluster=lab", f"output={home}/out", "optimizer.factor=0.5,1"]
    assert main(["run", "-m", *shared, f"optimizer={home}/methods/mine.py,averaging"]) == 0
    (home / "methods/steps.py").write_text("SCALE = 0.25\n")
    distopt.sweep(shared[:-1], {"optimizer": "../methods/mine.py", "optimizer.factor": [3]}, progress=False)
    (home / "methods/steps.py").write_text("SCALE = 'edited after the last run'\n")
    for folder in ("out", "methods"):
        shutil.move(home / folder, Path("moved", folder))
    capsys.readouterr()
    assert main(["report", "moved/out", "--archive", "--reference", "averaging", "--target", "30"]) == 0
    assert capsys.readouterr() == ("moved/out/archive.zip\n", "")
    files = read_archive("moved/out/archive.zip")
    assert_anonymous(files, home)
    assert files["project/external/code/steps.py"] == "SCALE = 0.25\n"
    assert re.search(r"^jax==\d", files["requirements.txt"], re.MULTILINE)
    assert "<pre>distopt run -m launcher=sim" in files["report.html"]
    table, repeated = repeat_elsewhere(Path("moved/out/archive.zip"), home, monkeypatch, capsys)
    assert table["final"].nunique() == 3  # a factor of 1 is averaging
    pd.testing.assert_frame_equal(repeated, table)


@pytest.mark.slow
def test_the_archive_of_a_tuning_gives_the_same_table_elsewhere(home, monkeypatch, capsys):
    search = f"optimizer=../methods/mine.py optimizer.window=10 seeds=1 final_seeds=2 trials=2 output={home}/tuned"
    assert main(["tune", *BOOTH.replace("workers=2", "workers=2,3").split(), *search.split()]) == 0
    assert main(["report", f"{home}/tuned", "--archive", "--output", "paper.zip"]) == 0
    assert_anonymous(read_archive("paper.zip"), home)
    table, repeated = repeat_elsewhere(Path("paper.zip"), home, monkeypatch, capsys)
    assert table["workers"].tolist() == [2, 3]
    pd.testing.assert_frame_equal(repeated, table)


def write_recorded(folder, line, facts=None, **settings):
    """Write a run that a command made, without training it."""
    folders.write(Path(folder), settings=folders.config(**settings), facts=folders.info(**(facts or {})))
    with commands.recording(shlex.split(line)):
        commands.record(Path(folder))


@pytest.mark.slow
def test_machines_and_the_places_of_data_are_left_out(home):
    data = f"{home}/my data/rows.csv"
    facts = {
        "host": {"name": HOST, "cpu": "Difference Engine"},
        "placement": [HOST],
        "contents": {"dataset.file": "abc123"},
        "warnings": [f"{data}: a column is constant (on the node {HOST})", f"see {home}/notes/a.txt"],
    }
    settings = {
        "dataset": {"name": "csv", "file": data, "more": "/data/Univ of X/more.csv"},
        "launcher": {"name": "ray", "address": f"{HOST}:6379"},
    }
    write_recorded("results/a", f"run 'dataset.file={data}' launcher.address={HOST}:6379", facts, **settings)
    assert main(["report", "results", "--archive"]) == 0
    files = read_archive("results/archive.zip")
    assert_anonymous(files, home)
    assert "\n# made by: distopt run dataset.file=external/rows.csv\n" in files["project/commands.sh"]
    assert "  file: external/rows.csv\n" in files["settings/1-a.yaml"]
    assert "Univ" not in str(files)
    assert files["data.csv"].splitlines()[1:] == [
        "dataset.file,external/rows.csv,abc123",
        "dataset.more,external/more.csv,",
    ]
    assert "Difference Engine" in files["report.html"]


@pytest.mark.slow
def test_what_an_archive_lacks_or_gives_away_is_said(home, capsys):
    Path("study.yaml").write_text(f"# by {USER.title()}\nsettings: dataset.root=/mnt/lab/data\n")
    with commands.recording(["tune", "study.yaml"]):
        for seed in (0, 1):
            commands.record(folders.write(Path(f"study/one/{seed}"), settings=folders.config(seed=seed)))
    folders.write(Path("old"), settings=folders.config("__main__:damped"), facts=folders.info(status="failed"))
    assert main(["report", "study/one/0", "old", "--archive"]) == 0
    warnings = capsys.readouterr().err
    for expected in (
        "1 of 2 runs failed or were interrupted",
        "the script repeats a whole search",
        "no source file is included for damped",
        f"name {USER} occurs in project/study.yaml",
        "an absolute path occurs in your project/study.yaml",
    ):
        assert expected in warnings
    assert "1 of 2 runs failed or were interrupted" in read_archive("archive.zip")["README.md"]
    assert main(["report", "old", "--archive", "--output", "page.html"]) == 1


@pytest.mark.slow
def test_a_run_that_was_trained_for_longer_is_repeated_too(home, monkeypatch, capsys):
    first = distopt.run(BOOTH, "optimizer=averaging optimizer.window=5 checkpoint.every=1")
    longer = distopt.run(resume=str(first.folder), steps=40)
    assert main(["report", str(longer.folder), "--archive"]) == 0
    assert f"cannot resume {first.folder.name}" in capsys.readouterr().err
    assert main(["report", "results", "--archive"]) == 0
    table, repeated = repeat_elsewhere(Path("results/archive.zip"), home, monkeypatch, capsys)
    assert table["steps"].tolist() == [20, 40]
    pd.testing.assert_frame_equal(repeated, table)


@pytest.mark.slow
def test_the_script_keeps_working_folders_and_modules_but_not_the_authors_cluster(home, monkeypatch, capsys):
    line = "run -m optimizer=mine:mine hydra/launcher=submitit_slurm hydra.launcher.account=lab trackers=[wandb]"
    write_recorded("results/a", line, {"versions": {"jax": "1.0"}, "started": "1"}, optimizer="mine:mine")
    sources = bundle.Bundle(str(home / "methods"), "mine.py", {"mine.py": b"pass"}, module="mine")
    code.store({"mine:mine": sources}, Path("results/a"))
    Path("2nd try").mkdir()
    monkeypatch.chdir("2nd try")
    write_recorded("results/b", "run --config-dir ../../conf", {"versions": {"jax": "2.0"}, "started": "2"})
    assert main(["report", "results", "../results", "--archive"]) == 0
    assert "several versions of jax (1.0 and 2.0)" in capsys.readouterr().err.replace(",", " and")
    files = read_archive("archive.zip")
    assert files["requirements.txt"] == "jax==2.0\n"
    assert [line.partition(" || ")[0] for line in files["project/commands.sh"].splitlines()[3:-1]] == [
        'export PYTHONPATH="$PWD"/external/code"${PYTHONPATH:+:$PYTHONPATH}"',
        "# made by: distopt run -m optimizer=mine:mine",
        "distopt run -m --config-dir ../settings --config-name 1-a",
        "# made by: distopt run --config-dir ../external/config",
        "(mkdir -p ./'2nd try' && cd ./'2nd try' && distopt run -m --config-dir ../../settings --config-name 2-b)",
        "distopt compare './2nd try/results' ./results --format csv > reproduced.csv",
    ]
    fails_first = 'distopt() { echo "$6"; test "$6" != 1-a; }\n' + files["project/commands.sh"]
    ended = subprocess.run(["sh", "-c", fails_first], capture_output=True, text=True)
    assert (ended.returncode, ended.stdout, ended.stderr) == (1, "1-a\n2-b\n", "failed steps: 1\n")


@pytest.mark.slow
def test_the_script_makes_the_runs_that_are_there_also_from_anothers_weights(home, monkeypatch, capsys):
    first, deleted, diverged = distopt.sweep(BOOTH, "local.learning_rate=0.01,0.02,1e9", progress=False)
    shutil.rmtree(deleted.folder)
    second = distopt.run(BOOTH, "optimizer=averaging", init_from=str(first.folder))
    assert main(["report", str(second.folder), "--archive"]) == 0
    assert "does not make init_from=" in capsys.readouterr().err
    assert main(["report", "results", "--archive"]) == 0
    assert (diverged.status, capsys.readouterr().err) == ("diverged", "")
    table, repeated = repeat_elsewhere(Path("results/archive.zip"), home, monkeypatch, capsys)
    assert len(table) == 3
    pd.testing.assert_frame_equal(repeated, table)


@pytest.mark.slow
def test_text_from_the_environment_reaches_neither_archive_nor_report(home, monkeypatch, capsys):
    source = METHOD.replace("factor=1.0", "factor=1.0, token='', header=''").replace("SCALE *", "1 / len(token) *")
    (home / "methods/mine.py").write_text("import PIL\n" + source)
    secret = ["optimizer.token=${oc.env:TOKEN}", "optimizer.header=key-${optimizer.token}", "output=${oc.env:OUT}"]
    monkeypatch.setenv("OUT", "zq7out")
    for token in ("zq7one", "zq7other"):
        monkeypatch.setenv("TOKEN", token)
        distopt.run(BOOTH, "optimizer=../methods/mine.py", secret)
    shutil.move("zq7out", "results")
    assert main(["report", "results"]) == main(["report", "results", "--archive"]) == 0
    assert "environment variables TOKEN, TOKEN_2" in capsys.readouterr().err.replace(" and", ",")
    files = read_archive("results/archive.zip") | {"page": Path("results/report.html").read_text()}
    assert [name for name, text in files.items() if "zq7o" in text] == []
    assert "\npillow==" in files["requirements.txt"].lower()
    monkeypatch.setenv("TOKEN", "zq7one")
    monkeypatch.setenv("TOKEN_2", "zq7other")
    table, repeated = repeat_elsewhere(Path("results/archive.zip"), home, monkeypatch, capsys)
    assert table["final"].nunique() == 2
    pd.testing.assert_frame_equal(repeated, table)


@pytest.mark.slow
def test_a_number_or_a_choice_among_names_is_no_secret(monkeypatch):
    for variable, value in {"ROOT": "data", "PART": "test", "COUNT": "3"}.items():
        monkeypatch.setenv(variable, value)
    overrides = ["dataset.root=${oc.env:ROOT}", "held_out=${oc.env:PART}", "workers=${oc.decode:${oc.env:COUNT}}"]
    config = validate(compose(["launcher=sim", "dataset=mnist", *overrides]))
    assert environment.read_expressions(config) == {"dataset.root": "${oc.env:ROOT}"}


@pytest.mark.slow
def test_the_secret_of_an_earlier_release_is_known_by_its_command(home):
    settings = {"dataset": {"name": "object", "arguments": {"token": "zq7one"}}, "release": "0.5"}
    write_recorded("results/a", "run 'dataset.token=${oc.env:TOKEN}'", {"warnings": ["zq7one has expired"]}, **settings)
    assert main(["report", "results"]) == 0
    page = Path("results/report.html").read_text()
    assert ("zq7one" in page, "${oc.env:TOKEN} has expired" in page) == (False, True)


def test_yaml_files_that_nothing_names_are_not_recorded(tmp_path):
    texts = {"primary": "defaults: [base]", "base": "workers: 2", "secrets": "token: x", "cluster/lab": "name: lab"}
    (tmp_path / "cluster").mkdir()
    for name, text in texts.items():
        (tmp_path / f"{name}.yaml").write_text(text)
    with commands.recording(["run", "--config-dir", str(tmp_path), "--config-name", "primary"]):
        commands.record(tmp_path)
    (command,) = commands.read_commands(tmp_path)
    assert sorted(Path(path).stem for path in command.files) == ["base", "lab", "primary"]


@pytest.mark.slow
def test_a_run_keeps_its_first_command_and_the_report_shows_it(home):
    write_recorded("results/a", "run 'name=<b>'")
    with commands.recording(["run", "-m", "seed=0,1"]):
        commands.record(Path("results/a"), reused=True)
    with commands.recording(["run", "resume=results/a"]):
        commands.record(Path("results/a"))
    lines = [command.line for command in commands.read_commands(Path("results/a"))]
    assert lines == ["distopt run 'name=<b>'", "distopt run resume=results/a"]
    assert main(["report", "results"]) == 0
    assert "<pre>distopt run &#39;name=&lt;b&gt;&#39;</pre>" in Path("results/report.html").read_text()


@pytest.mark.parametrize("entry", [5, {}, {"arguments": [1], "folder": "/", "started": "", "files": {}}])
def test_a_damaged_record_counts_as_none(tmp_path, entry):
    (tmp_path / commands.FILE).write_text(json.dumps({"commands": [entry]}))
    assert commands.read_commands(tmp_path) == []


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (
            "optimizer=/home/me/work/a.py:f,~/lib/b.py,../lib/c.py",
            "optimizer=./a.py:f,external/code/b.py,external/code/c.py",
        ),
        ("/home/me/library/d.py", "d.py"),
        ("~local.b1 samples/s 1/2 https://example.org/a/b ./a/b.py", None),
    ],
)
def test_every_spelling_of_a_path_gets_its_place(monkeypatch, text, expected):
    monkeypatch.setenv("HOME", "/home/me")
    places = Places("/home/me/work")
    places.add("/home/me/lib", "code")
    assert places.anonymize(text, "/home/me/work") == (expected or text)
