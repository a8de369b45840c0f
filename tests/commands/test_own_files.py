"""No command replaces a file of the user's with a table or a page, and each replaces its own."""

from pathlib import Path

import pytest

from distopt.cli import main
from distopt.system.files.generated import LOG
from scripts.tools import folders

BOOTH = "model=booth dataset=none local=sgd local.learning_rate=0.05 workers=2 steps=12 launcher.width=1"
SWEEP = f"run -m launcher=sim {BOOTH} evaluate.points=2 output=out"
SEARCH = "trials=1 final_seeds=1 output=out"
STUDY = f"optimizers: [agn, averaging]\nworkloads:\n  booth: launcher=sim {BOOTH} optimizer.window=2 target=9\n"
BENCHMARK = """\
version: 1
workloads:
  booth: model=booth dataset=none local=sgd target=5 final_seeds=1
settings: workers=2 steps=100 launcher.width=1
optimizers: [averaging]
searches: 1
windows: [2]
trials: 2
ratios: [1]
clusters:
  equal: cluster=homogeneous
"""
#: commands that write, and then those that read what they wrote
COMMANDS = {
    "sweep": [f"{SWEEP} optimizer=dpsgd", "plot out", "report out", "report out --archive"],
    "tune": [f"tune launcher=sim {BOOTH} optimizer=agn,averaging optimizer.window=2 seeds=1 {SEARCH}", "plot out"],
    "study": [f"tune study.yaml seeds=1 {SEARCH}", "report out"],
    "advise": [f"advise {BOOTH} optimizer=averaging optimizer.window=2 compression=none target=9 {SEARCH}"],
    "benchmark": ["benchmark bowl.yaml output=out processes=1", "report out"],
}
PATTERNS = ("*.csv", "*.md", "*.tex", "*.html", "*.zip", "advice*.json", "benchmark*.json")


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("study.yaml").write_text(STUDY)
    Path("bowl.yaml").write_text(BENCHMARK)


def run_commands(commands):
    """Return the tables and pages that are there after some commands."""
    for command in commands:
        assert main(command.split()) == 0, command
    return {path for pattern in PATTERNS for path in Path("out").rglob(pattern)}


def forget_checksums():
    """Leave the folder as a release up to 0.6 would have."""
    for log in Path("out").rglob(LOG):
        log.unlink()


@pytest.mark.parametrize("name", COMMANDS)
def test_a_command_replaces_only_its_own_tables_and_pages(name):
    paths = run_commands(COMMANDS[name])
    assert len(paths) >= 2
    forget_checksums()
    assert run_commands(COMMANDS[name]) == paths

    forget_checksums()
    for path in paths:
        path.write_text("my notes\n")
    assert run_commands(COMMANDS[name]) - paths == {path.with_suffix(f".distopt{path.suffix}") for path in paths}
    assert {path.read_text() for path in paths} == {"my notes\n"}


@pytest.mark.slow
@pytest.mark.parametrize("notes", ["# Draft\n\n{table}", "{table}\nAGN looks best.\n"])
def test_notes_around_the_table_of_an_earlier_release_stay(notes):
    run_commands([f"{SWEEP} optimizer=agn"])
    forget_checksums()
    path = Path("out/comparison.md")
    edited = notes.format(table=path.read_text())
    path.write_text(edited)
    run_commands([f"{SWEEP} optimizer=agn"])
    assert path.read_text() == edited


def test_a_sweep_prints_its_own_runs_and_saves_the_whole_folders_table(capsys):
    folders.sweep(Path("out"), ["dynsgd"])
    Path("out/damaged").mkdir()
    Path("out/damaged/run.json").write_text("{")
    run_commands([f"{SWEEP} optimizer=agn"])
    printed = capsys.readouterr()
    assert "dynsgd" not in printed.out
    assert "1 skipped, 2 in the saved table" in printed.err
    main(["compare", "out", "--format", "csv"])
    assert Path("out/comparison.csv").read_text() == capsys.readouterr().out


@pytest.mark.slow
def test_a_file_that_the_user_names_is_replaced():
    folders.sweep(Path("out"), ["agn"])
    Path("out/report.html").write_text("my notes")
    assert run_commands(["report out --output out/report.html"]) == {Path("out/report.html")}
    assert "distopt" in Path("out/report.html").read_text()
