"""A page for each optimizer, and their index.

The docstring of an optimizer's module has a summary, the update rule, and then the sections `Family:`, `Use:` and, if
they apply, `Example:`, `Source:` and `Differences:`. The `Args:` of its factory say what its settings mean.
`Example:` has overrides of the page's command, which otherwise trains with plain SGD, as most papers do.
"""

import ast
import json
import re
import textwrap
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from distopt.schema.choices import aliases, descriptions, read_presets, read_titles
from scripts import evidence
from scripts.references.config_files import read_config_file, render_search_space
from scripts.references.markdown import (
    CODE_WIDTH,
    capitalize,
    escape,
    join_code,
    render_docstring,
    render_table,
    split_items,
)
from scripts.references.source import find_definition, parse_module


class Family(NamedTuple):
    """A section of the index."""

    description: str
    example: str = ""  # overrides of the command on its methods' pages


RESULTS = Path(__file__).with_name("examples.jsonl")
PARAMETERS = 4810  # of the MLP that the pages' commands train
MODEL_BYTES = 4 * PARAMETERS
STRAGGLERS = "cluster=stragglers"
FAMILIES = {
    "synchronous": Family("Workers send gradients and wait for each other. The server takes the steps."),
    "local steps": Family("Workers take several steps of their own between two synchronous exchanges.", "cluster=wan"),
    "federated": Family(
        "Rounds of local steps, designed for [clients with non-IID data](../federated.md).",
        "dataset.partition=dirichlet",
    ),
    "asynchronous": Family("The server applies each commit as it arrives.", STRAGGLERS),
    "staleness-aware": Family("Asynchronous methods that damp, correct or drop stale commits.", STRAGGLERS),
    "buffered": Family(
        "The server collects several commits for each *move* of the center, but no worker waits. Every commit counts "
        "as an update, so compare with other methods by samples. A partly filled buffer is applied when training "
        "ends, with the usual weight for each commit.",
        STRAGGLERS,
    ),
    "asynchronous on non-IID data": Family(
        "These remove [the bias towards the data of fast workers](../federated.md#non-iid-data).",
        "dataset.partition=dirichlet stop.updates=1000",
    ),
    "decentralized": Family("There is no server: workers [gossip with their neighbours](../decentralized.md)."),
    "hierarchical": Family("Each region has [a server](../decentralized.md), below a global one.", "cluster=regions"),
    "baselines": Family("No worker learns from another."),
}
INTRODUCTION = f"""\
Each has a page with its use, equations, settings, source, and known differences from the paper and other code.
[Concepts](../concepts.md) explains center, window, commit and staleness, and
[Choosing an optimizer](../choosing.md) translates common names such as DDP.
Override a setting as in `optimizer.window=20`; the files in `conf/optimizer/` give the reasons for the defaults.
The pages' commands train an MLP of {PARAMETERS:,} parameters on the digits, on different clusters, so their results are
no ranking. Unless a page says otherwise, a commit sends and receives {MODEL_BYTES:,} bytes, the size of that model.

The last column is the strongest evidence that a method is the published one. Tests of *its equations* find
mistakes in the code, but not a misreading of the paper. A *published result* may also have been missed:
[the reproductions]({evidence.PAGE}) show both values."""
NOTATION = """\
## Notation

| symbol | meaning |
|---|---|
| θ̃ | the center, which is the global model |
| θᵏ, Δθᵏ | the parameters of worker k, and their change during a window |
| uᵏ | in gossip, the same as Δθᵏ: the sum of the window's steps U |
| n, nₖ | the number of workers, and of worker k's samples |
| λ | the window: the number of local steps between two commits |
| τ | a commit's staleness: the number of updates since its worker pulled the center |
| L, fᵏ, g | the loss, the loss on worker k's data, and a mini-batch gradient |
| U(θ, g) | a step of the inner optimizer, which is −η g for plain SGD |
| η, ηₛ | the learning rates of the inner optimizer and of the server |
| W | the mixing matrix of a gossip topology |
| h | in stability bounds, the curvature of a quadratic loss |
| ⊙ | the elementwise product |

*Hermans 2017*, or *the thesis*, is [J. Hermans's thesis](../../README.md#citing), and dist-keras is its library."""
OUTSIDE_CODE = """\
## Outside code

Where a page says that whole runs agree with outside code, both minimized six quadratics of dimension 12, with the same
hyperparameters and commit order. The page names any change to that code, apart from its networking, model and data.
The relative distance of the final weights is at most 6e-7, for the settings in `tests/data/outside_results.json`."""
LEGEND = "[Notation](../optimizers.md#notation):"


class Method(NamedTuple):
    """An optimizer, as its module's docstring describes it."""

    name: str
    summary: str
    rule: str
    family: str
    use: str
    source: str = ""
    differences: str = ""
    example: str = ""

    @property
    def overrides(self) -> str:
        """Those of its page's command."""
        example = f"{FAMILIES[self.family].example} {self.example}"
        budget = "" if "stop.updates" in example else "epochs=40"
        overrides = f"launcher=sim optimizer={self.name} local=sgd {budget} {example}"
        return " ".join({each.partition("=")[0]: each for each in overrides.split()}.values())


class Result(NamedTuple):
    """What a page's command gives; bytes are the mean of a commit."""

    accuracy: float
    seconds: float
    bytes_up: int
    bytes_down: int
    parameters: int


def read_results() -> dict[str, Result]:
    """Return the stored results by their overrides."""
    rows = map(json.loads, RESULTS.read_text("utf-8").splitlines())
    return {row.pop("overrides"): Result(**row) for row in rows}


def read_methods() -> list[Method]:
    """Return all packaged optimizers."""
    trees = {name: parse_module(f"distopt.optimizers.{name}")[0] for name in descriptions("optimizer")}
    return [parse_method(name, ast.get_docstring(tree) or "") for name, tree in trees.items()]


def parse_method(name: str, docstring: str) -> Method:
    """Split a docstring into its sections; raise ValueError if the method could not be listed."""
    start, *parts = re.split(r"^(Family|Use|Example|Source|Differences): ", docstring, flags=re.MULTILINE)
    sections = {title.lower(): text.strip() for title, text in zip(parts[::2], parts[1::2], strict=True)}
    family = sections.pop("family", "").removesuffix(".")
    if family not in FAMILIES or "use" not in sections:
        raise ValueError(f"the docstring of {name} needs `Use:`, and `Family:` with one of: {', '.join(FAMILIES)}")
    summary, _, rule = start.rstrip().partition("\n\n")
    return Method(name, summary, rule, family, **sections)


def render_index(methods: Sequence[Method]) -> Iterator[str]:
    """Yield the blocks of the index."""
    yield from ("# Optimizer reference", f"distopt has {len(methods)} methods.\n{INTRODUCTION}")
    for title, family in FAMILIES.items():
        rows = [_list_cells(method.name) for method in methods if method.family == title]
        yield from (f"## {capitalize(title)}", family.description)
        yield render_table(("`optimizer=`", "method", "checked against"), rows)
    yield from (NOTATION, OUTSIDE_CODE, "## Compression and aggregation")
    yield "Compressors and aggregation rules that are not listed here were checked against their equations only."
    parts = [(f"`{setting}`", *map(_link_papers, texts)) for setting, *texts in evidence.PARTS]
    yield render_table(("setting", "method", "checked against", "differences from the authors' code"), parts)


def _list_cells(name: str) -> tuple[str, str, str]:
    return f"[`{name}`](optimizers/{name}.md)", escape(descriptions("optimizer")[name]), evidence.find_level(name) or ""


def render_page(method: Method) -> Iterator[str]:
    """Yield the blocks of a method's page."""
    for block in _render_sections(method):
        yield block if block.startswith("```") else _link_methods(block, method.name)


def _render_sections(method: Method) -> Iterator[str]:
    title = read_titles("optimizer")[method.name]
    lines = textwrap.wrap(f"distopt run {method.overrides}", CODE_WIDTH)
    yield from (f"# {capitalize(title)}", escape(method.summary), f"**Use.** {escape(method.use)}")
    yield "\n".join(["```", " \\\n    ".join(lines), "```"])
    yield _describe_result(method)
    family = f"Family: [{method.family}](../optimizers.md#{method.family.lower().replace(' ', '-')})."
    other_names = ", ".join(aliases("optimizer")[method.name])
    yield f"{family} Aliases: {other_names}." if other_names else family
    yield from ("## Update rule", LEGEND, *render_docstring(method.rule))
    yield from ("## Settings", *_render_settings(method.name))
    if method.source:
        yield from ("## Source", _link_papers(escape(method.source)))
    if method.differences:
        yield from ("## Known differences", _link_papers(escape(capitalize(method.differences))))
    yield "## Evidence"
    yield evidence.describe_evidence(method.name).replace("](", "](../")  # its links are relative to the index


def _describe_result(method: Method) -> str:
    """Return what the command gives; raise ValueError if it has not been run, or with another model."""
    result = read_results().get(method.overrides)
    if result is None:
        raise ValueError(f"the command of {method.name} has no result; run `python -m scripts.references.examples`")
    if result.parameters != PARAMETERS:
        raise ValueError(f"the command of {method.name} trains another model than the index names")
    text = f"Untuned, this reaches {100 * result.accuracy:.1f} % accuracy in {result.seconds:g} simulated seconds."
    if result.bytes_up == result.bytes_down == MODEL_BYTES:
        return text
    return f"{text} A commit sends {result.bytes_up:,} bytes and receives {result.bytes_down:,}."


def _render_settings(name: str) -> Iterator[str]:
    file = read_config_file(f"optimizer/{name}")
    arguments = find_definition(f"distopt.optimizers.{name}", name).docstring.partition("Args:\n")[2]
    meanings = {"window": "λ, mini-batches per commit"}
    for item in split_items(arguments.partition("\n\n")[0]):
        key, _, meaning = item.partition(": ")
        meanings[key] = escape(meaning.removesuffix(".").replace("None", "null").replace("False", "false"))
    rows = []
    for setting in file.settings:
        key, default, notes = setting.cells
        rows.append((key, default, meanings.get(setting.key, notes)))
    yield render_table(("key", "default", "meaning"), rows)
    plain = read_presets("sequential")
    if presets := [f"{key}={value}" for key, value in read_presets(name).items() if value != plain.get(key)]:
        overrides = [re.sub(r"^/(\w+)@", r"\1@optimizer.", preset) for preset in presets]  # a group within the method
        yield f"It also selects {join_code(overrides)}."
    yield from render_search_space(file, "optimizer.")


def _link_papers(text: str) -> str:
    text = re.sub(r"\((https://([^/]+)[^)]*)\)", r"([\2](\1))", text)
    return re.sub(r"arXiv:(\d+\.\d+)", r"[\g<0>](https://arxiv.org/abs/\1)", text)


def _link_methods(text: str, own_name: str) -> str:
    """Link the names of other optimizers to their pages, except in a table's first column, which has keys."""
    others = "|".join(name for name in descriptions("optimizer") if name != own_name)
    return re.sub(rf"(?<!^\| )`({others})`", r"[`\1`](\1.md)", text, flags=re.MULTILINE)
