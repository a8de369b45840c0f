"""`make` refuses a Python that does not suit, recovers from an environment that one has left, and spares the user's."""

import shutil
import subprocess
import time
import tomllib
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
FILES = ("Makefile", ".python-version", "pyproject.toml", "constraints.txt")
VERSION = (ROOT / ".python-version").read_text().strip()
#: a stand-in for an interpreter, which notes what it installs, and copies itself into an environment
PYTHON = f"""#!/bin/sh
case "$*" in
  -V) if [ {{version}} = old ]; then echo Python 3.11.2; else echo Python {VERSION}.{{version}}; fi ;;
  *"venv --clear"*) rm -rf .venv; mkdir -p .venv/bin; cp "$0" .venv/bin/python; touch .venv/pyvenv.cfg ;;
  "-c import pip") test {{version}} != without-pip ;;
  *--editable*) echo {{version}} > installed; echo "$*" >> log ;;
esac
"""


def test_the_package_requires_the_python_that_make_takes():
    required = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["requires-python"]
    assert required == f">={VERSION},<3.{int(VERSION.removeprefix('3.')) + 1}"


@pytest.mark.parametrize("python", ["./old", "./absent"])
def test_another_python_is_refused_with_the_remedy(tmp_path, python):
    write_python(tmp_path / "old", "old")
    ended = make_in(tmp_path, "run", f"PYTHON={python}")
    assert ended.returncode != 0
    assert f"PYTHON={python} is missing, or is not Python {VERSION}, " in ended.stderr
    assert f"uv python install {VERSION}" in ended.stderr
    assert not (tmp_path / ".venv").exists()


@pytest.mark.parametrize(
    ("existing", "default", "named", "used"),
    [
        ("old", "old", "new", "new"),
        ("old", "new", None, "new"),
        ("other", "old", "new", "new"),
        ("other", "new", None, "other"),
        ("other", "old", None, "other"),
        ("other", "new", "old", None),
    ],
)
def test_an_environment_is_replaced_only_if_its_python_is_wrong(tmp_path, existing, default, named, used):
    for name in FILES:
        shutil.copy(ROOT / name, tmp_path)
    (tmp_path / ".venv" / "bin").mkdir(parents=True)
    (tmp_path / ".venv" / ".created-by-make").touch()
    for name, version in {".venv/bin/python": existing, f"python{VERSION}": default, "named": named}.items():
        (tmp_path / name).write_text(PYTHON.format(version=version))
        (tmp_path / name).chmod(0o755)
    command = [shutil.which("make"), ".venv/.ready", *(["PYTHON=./named"] if named else [])]
    ended = subprocess.run(command, cwd=tmp_path, env={"PATH": f"{tmp_path}:/usr/bin:/bin"}, capture_output=True)
    assert (ended.returncode == 0) == (used is not None), ended.stderr
    assert [file.read_text().strip() for file in tmp_path.glob("installed")] == ([used] if used else [])
    assert (tmp_path / ".venv" / "bin" / "python").read_text() == PYTHON.format(version=used or existing)


def test_a_run_installs_no_extra_and_again_only_for_another_python(tmp_path):
    def install(python):
        subprocess.run(
            [shutil.which("make"), ".venv/.runtime", f"PYTHON=./{python}"],
            cwd=tmp_path,
            env={"PATH": "/usr/bin:/bin"},
            check=True,
        )
        return [line.split()[-1] for line in (tmp_path / "log").read_text().splitlines()]

    for name in FILES:
        shutil.copy2(ROOT / name, tmp_path)
    for name in ("first", "second"):
        (tmp_path / name).write_text(PYTHON.format(version=name))
        (tmp_path / name).chmod(0o755)
    assert install("first") == install("first") == ["."]
    time.sleep(1)  # some versions of make compare whole seconds
    assert install("second") == [".", "."]


def make_in(folder, *arguments):
    for name in FILES:
        shutil.copy2(ROOT / name, folder)
    write_python(folder / f"python{VERSION}", "new")
    command = [shutil.which("make"), *arguments]
    return subprocess.run(command, cwd=folder, env={"PATH": f"{folder}:/usr/bin:/bin"}, capture_output=True, text=True)


def write_python(path, version):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(PYTHON.format(version=version))
    path.chmod(0o755)


@pytest.mark.parametrize(
    ("existing", "arguments", "is_used"),
    [("other", [], True), ("without-pip", [], True), ("old", [], False), ("other", [f"PYTHON=python{VERSION}"], False)],
)
def test_the_users_environment_is_neither_cleared_nor_pinned(tmp_path, existing, arguments, is_used):
    write_python(tmp_path / ".venv/bin/python", existing)
    write_python(tmp_path / "uv", "uv")
    ended = make_in(tmp_path, ".venv/.ready", *arguments)
    assert (ended.returncode == 0) == is_used
    if is_used:
        assert "--constraint" not in (tmp_path / "log").read_text()
        assert (tmp_path / "installed").read_text().strip() == ("uv" if existing == "without-pip" else existing)
    else:
        assert "name another folder" in ended.stderr
    assert make_in(tmp_path, "clean").returncode == 0
    assert (tmp_path / ".venv/bin/python").read_text() == PYTHON.format(version=existing)


def test_nothing_is_installed_where_the_user_has_installed_distopt(tmp_path):
    for name in ("python", "distopt"):
        write_python(tmp_path / ".venv/bin" / name, "other")
    assert make_in(tmp_path, "run").returncode == 0
    assert not (tmp_path / "log").exists()


def test_its_own_environment_is_pinned_and_cleaned(tmp_path):
    for target in (".venv/.runtime", ".venv/.ready", "clean"):
        assert make_in(tmp_path, target).returncode == 0
    assert (tmp_path / "log").read_text().count("--constraint constraints.txt") == 2
    assert not (tmp_path / ".venv").exists()
