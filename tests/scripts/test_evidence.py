"""The optimizer reference says what every optimizer was checked against, and each such check exists."""

import ast
import json
import re
from pathlib import Path

import pytest

from distopt.config import compose
from distopt.schema.choices import descriptions
from scripts import evidence, flower
from scripts.reproduce.published import CONFIG_DIR, REPRODUCTIONS
from tests.clients import test_flower

ROOT = Path(__file__).parents[2]


def test_every_optimizer_has_evidence_and_nothing_else_has():
    assert [name for name in descriptions("optimizer") if evidence.find_level(name) is None] == []
    named = {name for entry in evidence.EVIDENCE for name in entry.optimizers}
    named |= {name for tests in evidence.EQUATIONS.values() for names in tests.values() for name in names.split()}
    assert named == set(descriptions("optimizer"))


@pytest.mark.parametrize(
    ("name", "level"),
    [
        ("fedavg", evidence.PUBLISHED),
        ("fedprox", evidence.IMPLEMENTATION),
        ("gem", evidence.IMPLEMENTATION),
        ("ssp", evidence.EQUATIONS_ONLY),
    ],
)
def test_the_strongest_evidence_counts(name, level):
    assert evidence.describe_evidence(name).startswith(f"**Checked against {level}.**")


def test_the_readme_counts_the_methods_with_outside_evidence() -> None:
    levels = [evidence.find_level(name) for name in descriptions("optimizer")]
    count = levels.count(evidence.PUBLISHED) + levels.count(evidence.IMPLEMENTATION)
    readme = " ".join((ROOT / "README.md").read_text("utf-8").split())
    plain = re.sub(r"\]\(.*?\)|[\[*]", "", readme)  # without links and emphasis
    claims = re.findall(r"(\d+) of the (\d+) methods were checked against outside code or a published result", plain)
    assert claims == [(str(count), str(len(levels)))]


def test_a_page_credits_the_outside_code_and_says_how_it_was_aligned() -> None:
    rows = {row["name"]: row for row in evidence.OUTSIDE["runs"]}
    assert f"{rows['easgd']['source']}. {rows['easgd']['alignment']}" in evidence.describe_evidence("easgd")
    assert rows["delay_adaptive_notebook"]["source"] not in evidence.describe_evidence("delay_adaptive")  # it differs


@pytest.mark.parametrize("file", evidence.EQUATIONS)
def test_the_tests_of_equations_exist_and_use_their_optimizers(file):
    tree = ast.parse((ROOT / file).read_text("utf-8"))
    functions = {node.name: node for node in tree.body if isinstance(node, ast.FunctionDef)}
    for test, names in evidence.EQUATIONS[file].items():
        used = {node.id for node in ast.walk(functions[test]) if isinstance(node, ast.Name)}
        parts = [functions[test], *(functions[helper] for helper in used & functions.keys())]
        code = "\n".join(ast.unparse(node) for part in parts for node in (*part.decorator_list, *part.body))
        assert [name for name in names.split() if not re.search(rf"\b{name}\b", code, re.IGNORECASE)] == [], test


def read_optimizers(source):
    """Return the optimizers that a source of evidence has really run."""
    if source == "tests/clients/test_flower.py":
        overrides = [test_flower.FEDOPT, *(test_flower.OURS[strategy] for strategy in flower.STRATEGIES)]
        return {re.search(r"optimizer=(\w+)", each)[1] for each in overrides}
    if source.startswith("tests/pytorch/"):  # which cannot be imported without PyTorch
        return set(re.findall(r"optimizer=(\w+)", (ROOT / source).read_text("utf-8")))
    stored = "thesis/runs/table" if source == "thesis" else f"reproductions/runs/{source}"
    summaries = [
        json.loads(line)
        for line in (ROOT / "results" / "published" / f"{stored}.jsonl").read_text("utf-8").splitlines()
    ]
    if source == "thesis":
        return {summary["optimizer"] for summary in summaries}
    assert len(summaries) == len(REPRODUCTIONS[source].plan())
    commands = {summary["cell"]: summary["command"].split() for summary in summaries}
    return {compose(command, str(ROOT / CONFIG_DIR)).optimizer.name for command in commands.values()}


@pytest.mark.slow
@pytest.mark.parametrize(
    "entry", [entry for entry in evidence.EVIDENCE if entry.source], ids=lambda entry: entry.source
)
def test_results_and_implementations_cover_the_optimizers_that_cite_them(entry):
    assert set(entry.optimizers) == read_optimizers(entry.source)
