"""The wheel: everything is in it, and it works away from the checkout."""

import json
import os
import re
import shutil
import subprocess
import sys
import zipfile
from pathlib import Path

import pytest

import distopt
from distopt.pytorch.hf import jobs
from scripts.tools.processes import LIMIT_S

ROOT = Path(__file__).parent.parent
SOURCES = ("pyproject.toml", "README.md", "LICENSE", "distopt", "conf")


def python(*arguments: str, cwd: Path, path: str = "") -> str:
    environment = os.environ | {"PYTHONPATH": path, "PIP_DISABLE_PIP_VERSION_CHECK": "1", "PIP_NO_INDEX": "1"}
    command = [sys.executable, *arguments]
    ended = subprocess.run(command, cwd=cwd, env=environment, capture_output=True, text=True, timeout=LIMIT_S)
    assert ended.returncode == 0, ended.stdout + ended.stderr
    return ended.stdout


@pytest.fixture(scope="module")
def wheel(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("package")
    source = folder / "source"
    source.mkdir()
    for name in SOURCES:
        if (ROOT / name).is_dir():
            shutil.copytree(ROOT / name, source / name, symlinks=True, ignore=shutil.ignore_patterns("__pycache__"))
        else:
            shutil.copy(ROOT / name, source)
    (source / "distopt" / "conf").unlink()
    (source / "distopt" / "conf").write_text("../conf")  # as Git for Windows checks a link out
    python("-m", "pip", "wheel", "./source", "--no-deps", "--no-build-isolation", "-w", ".", cwd=folder)
    (built,) = folder.glob("*.whl")
    return built


def test_a_checkout_without_links_finds_its_configuration(wheel):
    program = "from distopt import conf, config; print(config.compose('optimizer=agn').optimizer.name, conf.__file__)"
    source = wheel.with_name("source")
    assert python("-c", program, cwd=source).strip() == f"agn {source / 'conf' / '__init__.py'}"


def test_every_module_and_every_configuration_is_in_the_wheel(wheel: Path) -> None:
    packed = set(zipfile.ZipFile(wheel).namelist())
    wanted = {f"distopt/{path.relative_to(ROOT / 'distopt')}" for path in (ROOT / "distopt").rglob("*.py")}
    page = ROOT / "distopt" / "report" / "page"
    wanted |= {f"distopt/report/page/{path.name}" for path in page.iterdir() if path.suffix in (".html", ".css", ".js")}
    wanted |= {f"distopt/conf/{path.relative_to(ROOT / 'conf')}" for path in (ROOT / "conf").rglob("*.yaml")}
    wanted |= {f"distopt/conf/{path.relative_to(ROOT / 'conf')}" for path in (ROOT / "conf").rglob("*.json")}
    assert len(wanted) > 60
    assert wanted | {"distopt/py.typed"} <= packed
    assert not [name for name in packed if name.startswith(("tests/", "conf/")) or name.endswith(".pyc")]


def test_the_installed_wheel_composes_and_validates_away_from_the_checkout(wheel: Path, tmp_path: Path) -> None:
    target = tmp_path / "site"
    python("-m", "pip", "install", str(wheel), "--no-deps", "--target", str(target), cwd=tmp_path)
    program = (
        "import distopt, distopt.config as c, distopt.cli\n"
        "print(distopt.__file__)\n"
        "print(c.validate(c.compose(['optimizer=agn', 'launcher=sim']))['optimizer']['name'])\n"
        "print(distopt.cli.main(['list', 'optimizers']))\n"
    )
    lines = python("-P", "-c", program, cwd=tmp_path, path=str(target)).splitlines()
    assert Path(lines[0]).is_relative_to(target)
    assert lines[1] == "agn"
    assert lines[-1] == "0"
    rows = json.loads(python("-P", "-m", "distopt", "benchmark", "--format", "json", cwd=tmp_path, path=str(target)))
    assert {(row["workload"], row["optimizer"]) for row in rows} >= {("mnist", "diloco"), ("text", "adag")}


@pytest.mark.slow
def test_importing_the_package_is_light(tmp_path: Path) -> None:
    program = (
        "import sys, distopt, distopt.cli; print(sorted({'jax', 'ray', 'pandas', 'matplotlib'} & set(sys.modules)))"
    )
    assert python("-c", program, cwd=tmp_path).strip() == "[]"


def test_windows_gets_one_sentence():
    # From Python 3.12 on, shutil would ask for a module that only the real Windows has.
    program = "import shutil, sys; sys.platform = 'win32'; import distopt.cli"
    (line,) = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True).stderr.splitlines()
    assert "WSL" in line


def test_each_module_and_name_that_the_code_finds_by_name_exists():
    package = Path(distopt.__file__).parent
    references = set()
    for source in package.rglob("*.py"):
        references.update(re.findall(r'"(distopt(?:\.\w+){2,})(?::(\w+))?"', source.read_text()))
    assert len(references) > 30
    for module, name in references:
        path = package.parent.joinpath(*module.split("."))
        text = (path / "__init__.py" if path.is_dir() else path.with_suffix(".py")).read_text()
        assert re.search(rf"^(def|class) {name}\b", text, re.MULTILINE) or not name, (module, name)


def test_cached_conversions_depend_on_the_code_that_makes_them():
    package = Path(distopt.__file__).parent
    hashed = {path for pattern in jobs.CODE for path in package.glob(pattern)}
    assert {package / "pytorch/export.py", package / "pytorch/hf/loading.py", package / "adapters/layouts.py"} <= hashed


@pytest.mark.slow
def test_a_simulated_run_imports_no_feature_and_no_tuning(tmp_path):
    program = "import sys, distopt.cli; distopt.cli.main(['run', 'launcher=sim', 'steps=20']); print(*sys.modules)"
    modules = python("-c", program, cwd=tmp_path).splitlines()[-1].split()
    unused = "pytorch", "readers", "advice", "launchers.ray", "search", "analysis.tuning"
    assert "distopt.report.figures.run_plots" in modules
    assert [name for name in modules if name.removeprefix("distopt.").startswith(unused)] == []
