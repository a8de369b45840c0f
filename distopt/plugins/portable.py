"""Pickles of a notebook's objects that any version of Python can load, since they have source text for bytecode.

A function keeps what cloudpickle stores of it, and only its code is compiled again. A class is defined again, since
dataclasses and Flax give it methods that have no source.
"""

import __future__

import ast
import builtins
import dis
import inspect
import io
import linecache
import pickle
import sys
from collections.abc import Iterator
from types import CodeType
from typing import Any, NamedTuple

import cloudpickle

Definition = ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef | ast.Lambda
PADDING = ("PUSH_NULL", "EXTENDED_ARG")  # instructions that depend on whether a called name is an import
PLAIN = (bool, int, float, str, tuple, type(None))  # the types of a class's attributes that are checked


class Source(NamedTuple):
    """One definition, on the lines where it stood. The rest of its cell may hold anything, and is left out."""

    text: str
    file: str
    is_deferred: bool  # its annotations are texts, by an import from `__future__`

    def compile(self) -> CodeType:
        """Return its code as a module."""
        flags = __future__.annotations.compiler_flag if self.is_deferred else 0
        return compile(self.text, self.file, "exec", flags, dont_inherit=True)


def dump_portably(made: Any) -> bytes:
    """Return the pickle of an object; raises pickle.PicklingError if some of its code has no source."""
    content = io.BytesIO()
    _Pickler(content).dump(made)
    return content.getvalue()


class _Pickler(cloudpickle.Pickler):
    def reducer_override(self, obj: Any) -> Any:
        if isinstance(obj, CodeType):
            return _reduce_code(obj)
        if isinstance(obj, type) and obj.__module__ == "__main__":
            return _reduce_class(obj)
        return super().reducer_override(obj)


def _reduce_code(code: CodeType) -> tuple[Any, ...]:
    for source, _ in _find_definitions(code.co_filename, code.co_firstlineno):
        for place, candidate in enumerate(_list_codes(source, code.co_qualname)):
            if _describe_code(candidate) == _describe_code(code):
                return compile_code, (source, code.co_qualname, place)
    raise pickle.PicklingError(f"the source of {code.co_qualname} is gone, or has changed")


def compile_code(source: Source, name: str, place: int) -> CodeType:
    """Return one of the code objects of a name in a definition. Stored pickles name this function."""
    return _list_codes(source, name)[place]


def _list_codes(source: Source, name: str) -> list[CodeType]:
    return [code for code in _walk_code(source.compile()) if code.co_qualname == name]


def _walk_code(code: CodeType) -> Iterator[CodeType]:
    yield code
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from _walk_code(constant)


def _describe_code(code: CodeType) -> object:
    """Return what stays the same if a definition is compiled without the imports of its cell."""
    instructions = []
    for each in dis.get_instructions(code):
        if each.opname not in PADDING:
            is_placed = each.jump_target is not None or isinstance(each.argval, CodeType)
            instructions.append((each.opname, None if is_placed else each.argval))
    return code.co_firstlineno, code.co_varnames, code.co_freevars, instructions


def _reduce_class(made: type) -> tuple[Any, ...]:
    """Define a class with the variables that its statement reads. Those of its methods may refer to it, and follow."""
    methods = [inspect.unwrap(each) for each in vars(made).values() if inspect.isfunction(each)]
    variables = vars(sys.modules["__main__"])
    files = [method.__code__.co_filename for method in methods if method.__globals__ is variables]
    for file in [*files, *reversed(linecache.cache), variables.get("__file__", "")]:
        for source, node in _find_definitions(file, vars(made).get("__firstlineno__", 0)):
            if isinstance(node, ast.ClassDef) and node.name == made.__qualname__:
                names = {each.id for each in ast.walk(node) if isinstance(each, ast.Name)}
                later = {name: variables[name] for name in names & variables.keys() if name != node.name}
                namespace = {name: later.pop(name) for name in _list_early_names(node) & later.keys()}
                state = namespace, later, _select_plain(made)
                return define_class, (source, node.name, namespace), state, None, None, complete_class
    raise pickle.PicklingError(f"the source of {made.__qualname__} is gone")


def _list_early_names(node: ast.AST) -> set[str]:
    """Return the names that a statement reads outside the bodies of its functions."""
    if isinstance(node, ast.Name):
        return {node.id}
    parts: list[ast.AST] = list(ast.iter_child_nodes(node))
    if isinstance(node, ast.FunctionDef):
        parts = [part for part in parts if part not in node.body]
    return set[str]().union(*map(_list_early_names, parts))


def _select_plain(made: type) -> dict[str, Any]:
    return {name: repr(value) for name, value in vars(made).items() if name[0] != "_" and type(value) in PLAIN}


def define_class(source: Source, name: str, namespace: dict[str, Any]) -> type:
    """Run a class's statement. Stored pickles name this function."""
    namespace |= {"__name__": "__main__", "__builtins__": builtins}
    exec(source.compile(), namespace)
    made: type = namespace[name]
    return made


def complete_class(made: type, state: tuple[dict[str, Any], ...]) -> None:
    """Give the methods of a class their variables, and check its attributes. Stored pickles name this function."""
    namespace, later, attributes = state
    namespace |= later
    if _select_plain(made) != attributes:
        raise pickle.UnpicklingError(f"the attributes of {made.__name__} were not those that its source gives")


def _find_definitions(file: str, line: int) -> Iterator[tuple[Source, Definition]]:
    """Yield the outermost definitions around a line of a cell or a script."""
    lines = linecache.getlines(file)
    try:
        tree = ast.parse("".join(lines))
    except SyntaxError, ValueError:
        return
    imports = [node for node in tree.body if isinstance(node, ast.ImportFrom) and node.module == "__future__"]
    for node in _list_outermost(tree):
        first = min(part.lineno for part in (node, *getattr(node, "decorator_list", ())))
        if not first <= line <= (node.end_lineno or first):
            continue
        before, text = "\n" * (first - 1), "".join(lines[first - 1 : node.end_lineno])
        if isinstance(node, ast.Lambda):
            text = f"({ast.get_source_segment(''.join(lines), node)})"
        elif node.col_offset:
            before = "if True:" + before
        yield Source(before + text, file, bool(imports)), node


def _list_outermost(node: ast.AST) -> Iterator[Definition]:
    for part in ast.iter_child_nodes(node):
        if isinstance(part, Definition):
            yield part
        else:
            yield from _list_outermost(part)
