"""The page of the Python API, which begins with what the author of an optimizer needs."""

import ast
import re
from collections.abc import Iterator
from functools import cache

from scripts.references.markdown import CODE_WIDTH, capitalize, escape, join_code, render_docstring
from scripts.references.source import Definition, find_definition, list_public_names, read_string_after
from scripts.tools.manual import DOCS, read

INTRODUCTION = """\
# Python API

This page begins with the interface of optimizers. To run experiments from Python, go to [`distopt`](#distopt).
It describes the functions and methods that this manual and its examples use. Python's `help()` describes the others.

## Writing an optimizer

You write a *factory*: a function that takes hyperparameters and returns a `DistributedOptimizer`.
[The tutorial](../tutorials/new-optimizer.md) has an example. An optimizer consists of two *rules*, which are pure
JAX functions with an explicit state, as in optax. One round goes like this:

1. A worker takes local steps with the inner optimizer, such as Adam. A [`Window`](#window) describes them.
2. The [`WorkerRule`](#workerrule) turns that window into a message, called a *commit*.
3. The server collects one commit, or as many as [`Synchrony`](#synchrony) says, in [`Commits`](#commits).
4. The [`ServerRule`](#serverrule) returns an [`Update`](#update) of the *center*, which is the global model.
5. The worker rule *adopts* the reply, which usually means that the worker continues from the center.

Import these types from `distopt.rules`. In their fields, `Params`, `Message`, `Reply` and `State` are pytrees:
nested containers of arrays. Most methods need only one new rule, and take the other from
[the ready-made parts](#distoptoptimizersparts).

### What a rule cannot do

- **Choose clients.** distopt [samples them](../federated.md#client-sampling) from the seed. A rule can weight or ignore
  their commits, but cannot select the next ones, for example by their loss.
- **Add a loss on the model's outputs.** A rule sees parameters, gradients and loss values, but no batch, activations or
  logits. That excludes contrastive or distillation terms between the local and the global model. A penalty on the
  parameters works, through [`Steps.correct`](#steps), and a fixed loss belongs [to the model](../extending.md#models).
- **Vary the size of its messages freely.** Shapes are fixed at compilation, and traffic is counted from them, so zeros
  save no bytes. A part of a message can be sent every few rounds, with [`Periodic`](#periodic)."""
FIRST = ("DistributedOptimizer", "WorkerRule", "Window", "ServerRule", "Commits", "Update", "Synchrony")
#: modules with the names to document; empty: all public ones
MODULES = {
    "distopt.optimizers.parts": "",
    "distopt.testing": "check",
    "distopt": "",
    "distopt.config": "compose",
    "distopt.runs.results": "Run load load_all",
    "distopt.trained.run": "TrainedRun",
    "distopt.report.comparison.compare": "compare",
    "distopt.report.figures.plots": "figures",
    "distopt.errors": "DistoptError ConfigError DataError ResultsError",
    "distopt.adapters": "make_task",
    "distopt.adapters.linen": "linen_task",
    "distopt.adapters.nnx": "nnx_task",
    "distopt.adapters.equinox": "equinox_task",
    "distopt.adapters.plain": "plain_task",
    "distopt.models.dense": "Dense",
    "distopt.tasks": "Task",
    "distopt.records": "Metric",
    "distopt.rules": "",
    "distopt.rules.layout": "",
    "distopt.optimizers.compression": "Compressor",
    "distopt.optimizers.robust": "Fold Attack",
    "distopt.declarations": "elementwise",
    "distopt.settings": "require_number require_whole require_flag require_choice",
    "distopt.topologies": "build Topology from_edges",
    **{f"distopt.metrics.{name}": "" for name in ("convergence", "efficiency", "staleness", "statistics", "edges")},
}


def render_page() -> Iterator[str]:
    """Yield the blocks of the page."""
    yield INTRODUCTION
    first = [find_definition("distopt.rules", name) for name in FIRST]
    for name, definition in zip(FIRST, first, strict=True):
        yield from _render_definition(name, definition)
    for module, names in MODULES.items():
        yield f"## {module}"
        shown = list_shown_names(module)
        if others := [name for name in names.split() or list_public_names(module) if name not in shown]:
            yield f"Not described here: {join_code(others)}."
        for name in shown:
            if (definition := find_definition(module, name)) not in first:
                yield from _render_definition(name, definition)


def list_shown_names(module: str) -> list[str]:
    """Return the names of a module that get a section."""
    return MODULES[module].split() or [name for name in list_public_names(module) if name in find_used_names()]


@cache
def find_used_names() -> set[str]:
    """Return the names that the code of the manual and its examples uses; the page takes all others for internal.

    To show a function or a member, write `module.name`, `Class.name` or `name=` on a page that is not generated.
    """
    pages = [text for page in DOCS.rglob("*.md") if not (text := read(page)).startswith("<!-- Generated")]
    pieces = [piece for page in pages for piece in re.findall(r"```py.*?```|(?<!`)`[^`\n]+`", page, re.DOTALL)]
    code = "\n".join([*pieces, *map(read, DOCS.glob("examples/**/*.py"))])
    imported = re.findall(r"\w+", " ".join(re.findall(r"^from distopt\S* import (\([^)]*|.*)", code, re.MULTILINE)))
    return {*imported, *re.findall(r"(?<=\.)\w+|\w+(?=[=(])|(?<=`)[A-Z]\w+", code)}


def _render_definition(name: str, definition: Definition) -> Iterator[str]:
    node = definition.node
    yield f"### `{name}`"
    if isinstance(node, ast.FunctionDef):
        yield f"```python\n{_format_signature(node)}\n```"
    if isinstance(node, ast.ClassDef):
        bases = ", ".join(map(ast.unparse, node.bases))
        yield f"```python\nclass {name}{bases and f'({bases})'}\n```"
        yield from _render_class(node, definition)
    else:
        yield from render_docstring(definition.docstring)


def _format_signature(function: ast.FunctionDef) -> str:
    """Return a signature on one line if it fits, or else with a line for each parameter."""
    arguments = function.args
    defaults = [None] * (len(arguments.args) - len(arguments.defaults)) + arguments.defaults
    parameters = list(map(_format_parameter, arguments.args, defaults, strict=True))
    if arguments.vararg or arguments.kwonlyargs:
        parameters.append(f"*{ast.unparse(arguments.vararg)}" if arguments.vararg else "*")
    parameters += map(_format_parameter, arguments.kwonlyargs, arguments.kw_defaults, strict=True)
    if arguments.kwarg:
        parameters.append(f"**{ast.unparse(arguments.kwarg)}")
    start, end = f"def {function.name}(", f") -> {ast.unparse(function.returns)}" if function.returns else ")"
    line = start + ", ".join(parameters) + end
    return (
        line if len(line) <= CODE_WIDTH else "\n".join([start, *(f"    {parameter}," for parameter in parameters), end])
    )


def _format_parameter(parameter: ast.AST, default: ast.expr | None) -> str:
    return ast.unparse(parameter) + (f" = {ast.unparse(default)}" if default else "")


def _render_class(node: ast.ClassDef, definition: Definition) -> Iterator[str]:
    """Yield the docstring and the members. A field that users set is also shown if it is required or has a comment."""
    docstring, lines, used = definition.docstring, definition.source.splitlines(), find_used_names()
    fields, methods = [], []
    for member in node.body:
        if isinstance(member, ast.AnnAssign):
            name = ast.unparse(member.target)
            comment = read_string_after(member, node.body) or lines[member.lineno - 1].partition("  # ")[2]
            if (name in used or comment or not member.value) and not comment.lower().startswith("set by"):
                fields.append(_render_field(member, " ".join(comment.split())))
            else:
                docstring = re.sub(rf"\n- `{name}\b.*(\n  .*)*", "", docstring)  # its item in a list of the fields
        elif isinstance(member, ast.FunctionDef) and member.name in used and not member.name.startswith("_"):
            methods.append(_render_method(member))
    yield from render_docstring(docstring)
    for title, items in (("Fields:", fields), ("Methods and properties:", methods)):
        if items:
            yield from (title, "\n".join(items))


def _render_field(field: ast.AnnAssign, comment: str) -> str:
    item = f"- **{ast.unparse(field.target)}** (`{_format_parameter(field.annotation, field.value)}`)"
    return f"{item}: {escape(capitalize(comment)).removesuffix('.')}." if comment else item


def _render_method(node: ast.FunctionDef) -> str:
    is_property = any("property" in ast.unparse(decorator) for decorator in node.decorator_list)
    names = [argument.arg for argument in (*node.args.args, *node.args.kwonlyargs)]
    arguments = "" if is_property else f"({', '.join(name for name in names if name not in ('self', 'cls'))})"
    summary = (ast.get_docstring(node) or "").partition("\n")[0]
    return f"- `{node.name}{arguments}`: {escape(summary)}"
