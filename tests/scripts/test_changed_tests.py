"""Which test files count as near a change."""

import subprocess
from pathlib import Path

import pytest

from scripts.changed_tests import list_changed_files, select_tests

SOURCES = {
    "runs/test_health.py": "",
    "runs/test_results.py": "from tests.runs.helper import check",
    "report/test_table.py": "def test():\n    from distopt.runs import health",
    "config/test_files.py": "import distopt.runs.healthy",
    "scripts/test_make.py": "NAME = 'Makefile'",
    "test_docs.py": "",
}


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for name, source in SOURCES.items():
        Path("tests", name).parent.mkdir(parents=True, exist_ok=True)
        Path("tests", name).write_text(source)


@pytest.mark.parametrize(
    ("changed", "expected"),
    [
        ("distopt/runs/health.py", "health table"),
        ("distopt/runs/__init__.py", "table"),
        ("distopt/runs/deep/unimported.py", "health results"),
        ("distopt/report/page/page.js", "table"),
        ("scripts/unimported.py", "make"),
        ("tests/runs/helper.py", "results"),
        ("tests/runs/test_health.py", "health"),
        ("tests/runs/test_deleted.py", ""),
        ("conf/optimizer/adag.yaml", "files"),
        ("README.md", "docs"),
        ("Makefile", "make"),
    ],
)
def test_the_tests_near_a_file(changed, expected):
    assert sorted(test.stem.removeprefix("test_") for test in select_tests([Path(changed)])) == expected.split()


def test_edited_new_and_unpushed_files_have_changed():
    def git(command):
        identity = ["-c", "user.name=test", "-c", "user.email=test@localhost", "-c", "commit.gpgsign=false"]
        subprocess.run(["git", *identity, *command.split()], check=True, capture_output=True)

    for command in ("init", "add .", "commit -m first", "branch pushed", "rm tests/test_docs.py", "commit -m second"):
        git(command)
    uncommitted = {Path("tests/runs/test_health.py"), Path("new file.py")}
    for path in uncommitted:
        path.write_text("x = 1")
    assert set(list_changed_files(None)) == uncommitted
    git("branch --set-upstream-to=pushed")
    assert set(list_changed_files(None)) == uncommitted | {Path("tests/test_docs.py")}
    assert set(list_changed_files("HEAD")) == uncommitted
