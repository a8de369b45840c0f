"""The manual builds and is fresh, its links resolve, and its commands work."""

import argparse
import doctest
import re
import shlex
import subprocess
import sys
import zipfile
from pathlib import Path

import numpy as np
import optax
import pytest

import distopt
from distopt.advice.benchmark.definition import read_benchmark
from distopt.advice.benchmark.request import read_request
from distopt.advice.search.question import ask
from distopt.cli import import_command, main
from distopt.config import combine, validate
from distopt.models.arguments import CONTEXT, INPUTS, OUTPUTS, RANDOM
from distopt.runner.resources import Resources
from distopt.schema.choices import descriptions
from distopt.schema.overrides import Overrides
from distopt.search.study.file import split_name
from distopt.search.tune import build_workloads, plan_study
from scripts import references
from scripts.images.__main__ import NAMES
from scripts.images.examples import EXAMPLES, TRAINING
from scripts.tools import browser
from scripts.tools.manual import BLOCK, DOCS, blocks, commands, read, write_sources

ROOT = DOCS.parent
README, QUICKSTART = ROOT / "README.md", DOCS / "quickstart.md"
TUTORIALS, GUIDES, REFERENCE = (sorted(DOCS.glob(f"{folder}*.md")) for folder in ("tutorials/", "", "reference/"))
PAGES = [README, *TUTORIALS, *GUIDES, *REFERENCE, ROOT / "CHANGELOG.md", ROOT / "CONTRIBUTING.md"]
METHODS = sorted(DOCS.glob("reference/optimizers/*.md"))
OWN, PAPER = DOCS / "own-model.md", DOCS / "paper.md"
#: the commands of the other pages are run, here or in the tests of the tutorials
COMPOSED = [page for page in (README, *GUIDES, *REFERENCE) if commands(page) and page not in (OWN, PAPER, QUICKSTART)]
NO_OVERRIDES = ("resume", *Resources._fields)
NUMBER = re.compile(r"\d+\.\d+")


def named(page):
    return page.relative_to(ROOT).as_posix()


def is_printed(shown, printed):
    """Tell whether a line is in an output, up to rounding on another machine; `...` stands for the rest of the line."""
    start = " ".join(shown.removesuffix("...").split())
    pattern = f"({NUMBER.pattern})".join(map(re.escape, NUMBER.split(start)))
    numbers = pytest.approx([*map(float, NUMBER.findall(start))], rel=0.15, abs=0.01)
    return any([*map(float, each.groups())] == numbers for each in re.finditer(pattern, " ".join(printed.split())))


def test_the_references_are_fresh():
    stale = [path.name for path, text in references.pages().items() if read(path) != text]
    assert not stale, "run `python -m scripts.references`"


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    folder = tmp_path_factory.mktemp("site")
    built = subprocess.run(
        [sys.executable, "-m", "sphinx", "-W", "-q", "-c", DOCS, ROOT, folder], capture_output=True, text=True
    )
    assert built.returncode == 0, built.stderr
    return folder


@pytest.mark.slow
def test_the_site_builds_without_a_warning_and_links_every_page(site):
    sidebar = read(site / "docs" / "security.html")
    assert [page.stem for page in (*PAGES, *METHODS) if f'{page.stem}.html"' not in sidebar] == ["security"]


@pytest.mark.slow
def test_the_site_loads_nothing_from_other_hosts(site):
    remote = re.compile(r'<(script|link|img|iframe)\b[^>]*(src|href)="(https?:)?//')
    assert [file.name for file in site.rglob("*.html") if remote.search(read(file))] == []


@pytest.mark.slow
def test_no_answer_equation_or_signature_is_clipped_in_a_browser(site):
    if not (executable := browser.executable()):
        pytest.skip(f"no browser: none of {', '.join(browser.NAMES)} is installed")
    pages = [read((site / named(page)).with_suffix(".html")) for page in (README, QUICKSTART, *METHODS)]
    articles = "".join(re.search(r"<article.*?>(.*)</article>", html, re.DOTALL)[1] for html in pages)
    with browser.launched(executable) as chromium:
        tab = chromium.new_page(viewport={"width": 1400, "height": 900}, offline=True)
        tab.set_default_timeout(browser.TIMEOUT_MS)
        tab.goto((site / "docs" / "reference" / "api.html").as_uri())
        # All pages have the same column, and loading each would take a second.
        tab.locator("article").evaluate("(article, html) => article.insertAdjacentHTML('beforeend', html)", articles)
        boxes = tab.locator("article pre, article .table-wrapper")
        overflows = boxes.evaluate_all("boxes => boxes.map(box => [box.innerText, box.scrollWidth - box.clientWidth])")
    assert sum("←" in text for text, _ in overflows) >= len(METHODS) > 0
    assert [text for text, pixels in overflows if pixels > 0] == []


@pytest.mark.parametrize("page", PAGES, ids=named)
def test_pages_work_on_a_git_host(page):
    assert not re.search(r"^```\{|^\(\S+\)=$", read(page), re.MULTILINE), "a Sphinx directive"
    for link in re.findall(r"\]\((?!http)([^)\s]+)\)", re.sub(r"`[^`]*`", "", BLOCK.sub("", read(page)))):
        name, _, anchor = link.partition("#")
        target = page.parent / name if name else page
        assert target.exists(), link
        if anchor:
            headings = re.findall(r"^#+ (.*)", BLOCK.sub("", read(target)), re.MULTILINE)
            assert anchor in [re.sub(r"[^\w -]", "", each).lower().replace(" ", "-") for each in headings], link


def test_commands_have_no_comments_which_zsh_would_take_for_arguments():
    pages = [*PAGES, *DOCS.glob("examples/*/*.md"), ROOT / "results" / "published" / "thesis" / "claims.md"]
    lines = [line for page in pages for block in blocks(page) for line in block.splitlines()]
    assert [line for line in lines if re.search(r"(^| )# ", line)] == []


@pytest.fixture
def own(tmp_path):
    """A `--config-dir` with the files that the manual has its reader write or generate."""
    text = read(DOCS / "extending.md") + read(DOCS / "reference" / "extending.md")
    files = dict(re.findall(r"^# myconf/(\S+)\n(.*?)^```", text, re.MULTILINE | re.DOTALL))
    files |= {f"cluster/{name}.yaml": "defaults: [homogeneous]" for name in ("calibrated", "network")}
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(text)
    return str(tmp_path)


@pytest.mark.slow
@pytest.mark.parametrize("page", COMPOSED, ids=named)
def test_commands_parse_and_compose(page, own, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for file in ("iris.data", "titanic.csv"):  # whose content picks the reader
        Path(file).write_text("x,label\n1.5,a\n2.5,b\n")
    Path("mine.yaml").write_text(*blocks(DOCS / "tuning.md", "yaml"))
    for name, *words in commands(page):
        parser = argparse.ArgumentParser(allow_abbrev=False)
        import_command(name).add_arguments(parser)
        args = parser.parse_intermixed_args(words[: words.index(">")] if ">" in words else words)
        if name == "tune":
            study, overrides = split_name(args.overrides)
            assert plan_study(study, overrides, None) if study else build_workloads(Overrides.parse(overrides))
        elif name == "advise":
            assert ask(args.overrides).methods
        elif name == "benchmark":
            write_sources(DOCS / "tutorials" / "new-optimizer.md")
            Path("large.yaml").write_text(read(read_benchmark().path))
            assert read_request(args.overrides).workloads
        elif name in ("run", "predict"):
            overrides = [word for word in args.overrides if word.partition("=")[0] not in NO_OVERRIDES]
            several = "-m" in words
            runs = combine(overrides, args.config_dir and own, multirun=several, launchers=name == "run")
            assert runs
            for run in runs if not args.config_dir else ():  # the reader's modules do not exist
                validate(run.config)


@pytest.mark.slow
@pytest.mark.figures
def test_the_quickstart_ends_with_a_figure_and_a_table(tmp_path, monkeypatch, capsys, shipped_epochs):
    monkeypatch.chdir(tmp_path)
    printed = ""
    for words in commands(QUICKSTART):
        assert main([*words, "processes=1"] if "-m" in words else words) == 0, words
        out, err = capsys.readouterr()
        printed += err + out
    shown = "".join(blocks(QUICKSTART, "text")).replace("─", "").splitlines()
    shown = [re.sub(r".*(may decide|as long)\. ", "", line) for line in shown]  # rounding decides a close race
    assert [line for line in shown if not is_printed(line.replace("*", ""), printed.replace("*", ""))] == []
    assert all(Path(each.file).is_file() for each in EXAMPLES.values() if each.page == "quickstart")
    assert Path("paper/convergence_time.pdf").read_bytes().startswith(b"%PDF")
    rows = re.findall(r"^([\w ]+) & .*0\.\d+ \$\\pm", read(Path("results/wan/answer.tex")), re.MULTILINE)
    assert sorted(rows) == ["DiLoCo", "Local SGD", "Synchronous SGD"]


@pytest.mark.slow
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


@pytest.mark.slow
@pytest.mark.figures
def test_a_method_goes_through_a_papers_experiments_to_its_archive(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write_sources(PAPER)
    smaller = ["model=logistic", "epochs=2", "seed=0", "evaluate.points=3", "processes=1"]
    shorter = ["epochs=2", "trials=1", "final_seeds=1", "compression.share=0.01,0.1", "processes=1"]
    for arguments in commands(PAPER):
        more = smaller if "-m" in arguments else shorter if arguments[0] == "tune" else []
        assert main([*arguments, *more]) == 0, arguments
    ablation = distopt.compare("results/ablation", metric="loss").set_index("configuration")["final"]
    assert len(ablation) == 5
    assert ablation["averaging"] == pytest.approx(ablation.filter(regex="(?=.*clip=null).*momentum=0( |$)").item())
    assert all(Path(example.file).is_file() for example in EXAMPLES.values() if example.page == "paper")
    assert Path("results/clip/plots/kept_norm_over_optimizer-clip.png").is_file()
    with zipfile.ZipFile("results/archive.zip") as archive:
        assert archive.read("project/clipped.py") == Path("clipped.py").read_bytes()
        script = archive.read("project/commands.sh")
    assert script.count(b"\n# made by: distopt run -m ") == 2
    assert b"distopt tune " in script
    fingerprints = {distopt.load(file.parent).info["fingerprint"] for file in Path("results").glob("*/*/run.json")}
    assert script.count(b"\ndistopt run -m ") == len(fingerprints)  # the sweeps have some runs in common


@pytest.mark.slow
def test_every_top_level_function_has_an_example_that_works(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    docstrings = [
        getattr(distopt, name).__doc__
        for name in ("run", "sweep", "tune", "tunable", "titled", "load", "compare", "plot")
    ]
    assert sum(">>>" in docstring for docstring in docstrings) == len(distopt.__all__)
    names = {"distopt": distopt, "numpy": np, "optax": optax}
    examples = doctest.DocTestParser().get_doctest("\n".join(docstrings), names, "distopt", None, 0)
    assert doctest.DocTestRunner().run(examples).failed == 0


def test_the_manual_lists_the_arguments_that_a_module_gets():
    page = read(DOCS / "reference" / "own-model.md")
    assert [name for name in (*OUTPUTS, *INPUTS, *CONTEXT, *RANDOM) if f"`{name}`" not in page] == []


PREDICTIONS = [block.split("\n\n") for block in BLOCK.findall(read(DOCS / "simulation.md")) if "\n\n" in block]


@pytest.mark.slow
@pytest.mark.parametrize(("command", "shown"), PREDICTIONS)
def test_predictions_are_what_the_command_prints(capsys, command, shown):
    assert main(shlex.split(command.replace("\\\n", " "))[1:]) == 0
    printed = capsys.readouterr().out.splitlines()
    assert [line for line in shown.splitlines() if line not in printed] == []


@pytest.mark.slow
def test_the_first_run_of_the_readme_has_its_accuracy(tmp_path, shipped_epochs):
    run = distopt.run([*commands(README)[0][1:], "launcher=sim", f"output={tmp_path}"])
    assert run.summary["validation_accuracy_final"] == pytest.approx(0.96, abs=0.01)


@pytest.mark.slow
def test_the_optimizer_of_the_readme_is_local_sgd_with_a_median(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write_sources(README)
    short = "launcher=sim model=logistic workers=5 steps=30"
    own, packaged = distopt.run(short, "optimizer=./median.py"), distopt.run(short, "optimizer=averaging fold=median")
    for name, array in packaged.params.items():
        np.testing.assert_allclose(own.params[name], array, atol=1e-5)


@pytest.mark.slow
def test_the_readme_counts_the_methods_and_the_citation_has_the_version():
    assert f"[{len(descriptions('optimizer'))} methods]" in read(README)
    version = re.search(r'^version = "(.*)"', read(ROOT / "pyproject.toml"), re.MULTILINE)[1]
    assert f"\nversion: {version}\n" in read(ROOT / "CITATION.cff")


def test_the_published_results_are_listed():
    folder = ROOT / "results" / "published"
    names = [path.name for path in folder.iterdir() if path.name != "README.md"]
    assert names
    assert [name for name in names if f"]({name}" not in read(folder / "README.md")] == []


@pytest.mark.parametrize(
    ("patterns", "most"),
    [(["docs/**/*.md", "CHANGELOG.md"], 110_000), (["docs/reference/**/*.md"], 75_000), (["README.md"], 1_000)],
    ids=["manual", "reference", "readme"],
)
def test_the_pages_keep_their_word_budgets(patterns, most):
    words = sum(len(read(page).split()) for pattern in patterns for page in ROOT.glob(pattern))  # as `wc -w` counts
    assert 0 < words <= most, "CONTRIBUTING.md says what to cut"


def test_the_index_lists_every_page():
    pages = [page.relative_to(DOCS).as_posix() for page in (*TUTORIALS, *GUIDES, *REFERENCE)]
    assert [page for page in pages if f"]({page})" not in read(DOCS / "index.md")] == ["index.md"]


def test_one_command_draws_every_image():
    shown = {name for page in PAGES for name in re.findall(r"images/(\w+)\.\w+\)", read(page))}
    assert {path.stem for path in (DOCS / "images").iterdir()} == shown == set(NAMES)
    assert all(example.commands()[0][0] in TRAINING for example in EXAMPLES.values())


@pytest.mark.slow
def test_the_study_and_the_experiment_of_the_guides_are_valid(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("mine.yaml").write_text(*blocks(DOCS / "tuning.md", "yaml"))
    assert main(next(command for command in commands(DOCS / "tuning.md") if "--cost" in command)) == 0
    Path("myconf/experiment").mkdir(parents=True)
    Path("myconf/experiment/mine.yaml").write_text(*blocks(DOCS / "sweeps.md", "yaml"))
    assert len(combine(["experiment=mine"], str(tmp_path / "myconf"), multirun=True)) == 2


def test_make_run_calls_the_first_command_of_the_readme():
    planned = subprocess.run(
        ["make", "--dry-run", "--no-print-directory", "run"], cwd=ROOT, capture_output=True, text=True, check=True
    ).stdout
    assert planned.splitlines()[-1].split()[1:] == commands(README)[0]
    assert blocks(README)[1].split("\n")[:2] == ["make run", "make test"]
