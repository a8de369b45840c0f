"""The manual builds and is fresh, its links resolve, and its commands work."""

import argparse
import importlib
import re
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

from distopt.choices import descriptions
from distopt.cli import main
from distopt.config import combine, validate
from distopt.models.arguments import CONTEXT, INPUTS, OUTPUTS, RANDOM
from distopt.study.tune import workloads
from scripts import references
from tests.marks import slow

ROOT = Path(__file__).parent.parent
DOCS = ROOT / "docs"
MANUAL = [ROOT / "README.md", *sorted(DOCS.glob("*.md"))]
PAGES = [*MANUAL, *sorted(DOCS.glob("reference/*.md")), ROOT / "CHANGELOG.md", ROOT / "CONTRIBUTING.md"]
OWN = DOCS / "own-model.md"  # whose commands are run
BLOCK = re.compile(r"^```\w*\n(.*?)^```", re.MULTILINE | re.DOTALL)


def read(page):
    return page.read_text(encoding="utf-8")


def commands(page):
    """Return the arguments of each `distopt` command in the code blocks of a page."""
    text = "".join(BLOCK.findall(read(page))).replace("\\\n", " ")
    lines = re.findall(r"(?:^| )distopt (?!import)([^|\n]+)", text, re.MULTILINE)
    return [shlex.split(line, comments=True) for line in lines]


def test_the_references_are_fresh():
    stale = [path.name for path, text in references.pages().items() if read(path) != text]
    assert not stale, "run `python -m scripts.references`"


@pytest.mark.thorough
def test_the_site_builds_without_a_warning_and_links_every_page(tmp_path):
    built = subprocess.run(
        [sys.executable, "-m", "sphinx", "-W", "-q", "-c", DOCS, ROOT, tmp_path], capture_output=True, text=True
    )
    assert built.returncode == 0, built.stderr
    sidebar = read(tmp_path / "docs" / "security.html")
    assert [page.stem for page in PAGES[1:] if f'{page.stem}.html"' not in sidebar] == ["security"]


@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.name)
def test_pages_work_on_a_git_host(page):
    assert not re.search(r"^```\{|^\(\S+\)=$", read(page), re.MULTILINE), "a Sphinx directive"
    for link in re.findall(r"\]\((?!http)([^)\s]+)\)", re.sub(r"`[^`]*`", "", BLOCK.sub("", read(page)))):
        name, _, anchor = link.partition("#")
        target = page.parent / name if name else page
        assert target.exists(), link
        if anchor:
            headings = re.findall(r"^#+ (.*)", BLOCK.sub("", read(target)), re.MULTILINE)
            assert anchor in [re.sub(r"[^\w -]", "", each).lower().replace(" ", "-") for each in headings], link


def test_the_guide_names_every_optimizer():
    assert [name for name in descriptions("optimizer") if f"`{name}`" not in read(DOCS / "choosing.md")] == []


@pytest.fixture
def own(tmp_path):
    """A `--config-dir` with the files that the manual has its reader write or generate."""
    files = dict(re.findall(r"^# myconf/(\S+)\n(.*?)^```", read(DOCS / "extending.md"), re.MULTILINE | re.DOTALL))
    files |= {f"cluster/{name}.yaml": "defaults: [homogeneous]" for name in ("calibrated", "network")}
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(text)
    return str(tmp_path)


@pytest.mark.thorough
@pytest.mark.parametrize(
    "page", [page for page in MANUAL if commands(page) and page != OWN], ids=lambda page: page.name
)
def test_commands_parse_and_compose(page, own, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for file in ("iris.data", "titanic.csv"):  # whose content picks the reader
        Path(file).write_text("x,label\n1.5,a\n2.5,b\n")
    for name, *words in commands(page):
        parser = argparse.ArgumentParser(allow_abbrev=False)
        importlib.import_module(f"distopt.commands.{name}").add_arguments(parser)
        args = parser.parse_intermixed_args(words[: words.index(">")] if ">" in words else words)
        if name == "tune":
            assert workloads(args.overrides)
        elif name in ("run", "predict", "advise"):
            overrides = [word for word in args.overrides if not word.startswith("resume=")]
            several = name == "advise" or "-m" in words
            runs = combine(overrides, args.config_dir and own, multirun=several, launchers=name == "run")
            assert runs
            for run in runs if not args.config_dir else ():  # the reader's modules do not exist
                validate(run.config)


@pytest.mark.thorough
def test_the_quickstart_ends_with_a_figure_and_a_table(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    for words in commands(DOCS / "quickstart.md"):
        redirected = ">" in words
        assert main(words[:-2] if redirected else words) == 0, words
        printed = capsys.readouterr().out
        if redirected:
            Path(words[-1]).write_text(printed, encoding="utf-8")
    assert Path("paper/convergence_time.pdf").read_bytes().startswith(b"%PDF")
    rows = re.findall(r"^(.+?) & 0\.\d+ \$\\pm", read(Path("paper/table.tex")), re.MULTILINE)
    assert rows == ["ADAG", "Local SGD", "DiLoCo"]


@pytest.mark.thorough
def test_a_model_in_a_file_is_trained_used_exported_and_trained_on(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    model, use = re.findall(r"^```python\n(.*?)^```", read(OWN), re.MULTILINE | re.DOTALL)
    Path("model.py").write_text(model)
    for words in commands(OWN):
        assert main(words) == 0, words
    capsys.readouterr()
    exec(use, {})
    assert capsys.readouterr().out == "[0 1 2] (64, 64)\n"
    assert Path("results/first/model.safetensors").is_file()


def test_the_manual_lists_the_arguments_that_a_module_gets():
    assert [name for name in (*OUTPUTS, *INPUTS, *CONTEXT, *RANDOM) if f"`{name}`" not in read(OWN)] == []


PREDICTIONS = [block.split("\n\n") for block in BLOCK.findall(read(DOCS / "simulation.md")) if "\n\n" in block]


@pytest.mark.parametrize(("command", "shown"), [slow(*PREDICTIONS[0]), *PREDICTIONS[1:]])
def test_predictions_are_what_the_command_prints(capsys, command, shown):
    assert main(shlex.split(command.replace("\\\n", " "))[1:]) == 0
    printed = capsys.readouterr().out.splitlines()
    assert [line for line in shown.splitlines() if line not in printed] == []


def test_the_readme_is_short():
    assert len(read(ROOT / "README.md").split()) <= 900
