"""Definitions in the package's source. It is parsed, not imported, so pages do not depend on library versions."""

import ast
from functools import cache
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).parents[2]


class Definition(NamedTuple):
    """A function, a class, or a constant that has a docstring."""

    node: ast.FunctionDef | ast.ClassDef | ast.Assign
    docstring: str
    source: str  # of its whole module


@cache
def parse_module(module: str) -> tuple[ast.Module, str]:
    """Return a module's syntax tree and source."""
    path = ROOT.joinpath(*module.split("."))
    source = (path / "__init__.py" if path.is_dir() else path.with_suffix(".py")).read_text(encoding="utf-8")
    return ast.parse(source), source


def list_public_names(module: str) -> list[str]:
    """Return the names in `__all__` that have a `Definition`, or else the public functions and classes."""
    tree, _ = parse_module(module)
    for node in tree.body:
        if isinstance(node, ast.Assign) and ast.unparse(node.targets[0]) == "__all__":
            return [name for name in ast.literal_eval(node.value) if _search_definition(module, name)]
    names = [node.name for node in tree.body if isinstance(node, ast.FunctionDef | ast.ClassDef)]
    return [name for name in names if not name.startswith("_")]


def find_definition(module: str, name: str) -> Definition:
    """Return the definition of a name, following imports."""
    if not (definition := _search_definition(module, name)):
        raise LookupError(f"{module} has no function, class or documented constant {name}")
    return definition


def read_string_after(node: ast.stmt, body: list[ast.stmt]) -> str:
    """Return the docstring of an assignment, which is the string that follows it; empty if there is none."""
    return ast.get_docstring(ast.Module(body[body.index(node) + 1 :], [])) or ""


def _search_definition(module: str, name: str) -> Definition | None:
    tree, source = parse_module(module)
    body = [*tree.body, *(inner for block in tree.body if isinstance(block, ast.If) for inner in block.body)]
    for node in body:
        if isinstance(node, ast.FunctionDef | ast.ClassDef) and node.name == name:
            return Definition(node, ast.get_docstring(node) or "", source)
        if isinstance(node, ast.Assign) and ast.unparse(node.targets[0]) == name:
            docstring = read_string_after(node, body)
            return Definition(node, docstring, source) if docstring else None
        if isinstance(node, ast.ImportFrom) and node.module and any(alias.name == name for alias in node.names):
            return _search_definition(node.module, name) if node.module != module else None
    return None
