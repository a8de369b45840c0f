"""The functions of the user that a pass may run, and the names and numbers in them."""

import dis
import inspect
from collections import defaultdict
from collections.abc import Iterator
from types import CodeType, FunctionType
from typing import Any

from distopt import plugins
from distopt.adapters import lightning
from distopt.adapters.pytorch.modules import Wrapped

LIBRARIES = "torch.", "transformers.", "peft."  # whose global variables are registries and loggers
OTHERS = (*LIBRARIES, *lightning.PACKAGES, "distopt.")
ENTRIES = ("forward", "__call__", "train", *lightning.PREFIXES)


def list_functions(wrapped: Wrapped) -> list[FunctionType]:
    """Return the loss, the hooks and the methods that a pass calls, and all that they name, also through others."""
    by_name: dict[str, list[Any]] = defaultdict(list)
    pending = list(wrapped.beside)
    for layer in wrapped.module.modules():
        pending += [*layer._forward_pre_hooks.values(), *layer._forward_hooks.values()]
        for name, value in vars(layer).items():
            if inspect.isfunction(value):
                by_name[name].append(value)
    classes = dict.fromkeys(base for layer in wrapped.module.modules() for base in type(layer).__mro__)
    for base in classes:
        for name, value in () if base.__module__.startswith(OTHERS) else vars(base).items():
            by_name[name].append(value.fget if isinstance(value, property) else value)
    for name in ENTRIES:
        pending += by_name[name]

    functions: dict[FunctionType, None] = {}
    for value in pending:
        is_function = isinstance(value, FunctionType | staticmethod | classmethod)
        function = inspect.unwrap(value) if is_function else None
        if not isinstance(function, FunctionType) or function in functions:
            continue
        if (function.__module__ or "").startswith(OTHERS):
            continue
        functions[function] = None
        for name in list_names(function):
            pending += by_name.pop(name, [])
            if _is_helper(named := function.__globals__.get(name), function):
                pending.append(named)
    return list(functions)


def _is_helper(value: Any, caller: FunctionType) -> bool:
    """Return whether a value is a function of its caller's file, or of another file that is the user's."""
    if not inspect.isfunction(value):
        return False
    function = inspect.unwrap(value)
    if not inspect.isfunction(function):
        return False
    return function.__globals__ is caller.__globals__ or bool(plugins.line_at(function.__code__.co_filename, 1))


def list_names(*functions: FunctionType) -> list[str]:
    """Return the attributes and global variables that some functions name."""
    names: list[str] = []
    for code in _walk_code(*(function.__code__ for function in functions)):
        names += code.co_names
    return list(dict.fromkeys(names))


def may_write_to_data(*functions: FunctionType) -> bool:
    """Return whether some functions name `.data`, and also write to something in place."""
    names = list_names(*functions)
    if "data" not in names:
        return False
    for code in _walk_code(*(function.__code__ for function in functions)):
        for instruction in dis.get_instructions(code):
            is_assignment = instruction.opname == "STORE_ATTR" and instruction.argval == "data"
            if is_assignment or instruction.opname in ("STORE_SUBSCR", "STORE_SLICE"):
                return True
    return any(name.endswith("_") and not name.endswith("__") for name in names)


def list_constants(*functions: FunctionType) -> list[Any]:
    """Return the literals of some functions, and the defaults of their arguments."""
    constants: list[Any] = [function.__defaults__ for function in functions]
    for code in _walk_code(*(function.__code__ for function in functions)):
        constants += code.co_consts
    return constants


def _walk_code(*codes: CodeType) -> Iterator[CodeType]:
    for code in codes:
        yield code
        yield from _walk_code(*(constant for constant in code.co_consts if isinstance(constant, CodeType)))
