"""The files of a project that the user's code reads, such as a model's `settings.json`, seen through an audit hook.

A *scope* is a set of texts that says what ran: the path of a module that was imported, or the name and the textual
arguments of a factory that was called. Its files are remembered for as long as the process keeps what it made.
"""

import hashlib
import os
import sys
import sysconfig
import time
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from functools import cache
from importlib.machinery import SourceFileLoader
from pathlib import Path
from typing import Any

MOST_FILES, MOST_BYTES = 100, 2**26  # of a scope, and of a file; beyond them are samples or weights, which are hashed
CACHES = ("XDG_CACHE_HOME", "JAX_COMPILATION_CACHE_DIR", "HF_HOME", "TORCH_HOME")  # which may lie inside a project

_openers: ContextVar[dict[str, str] | None] = ContextVar("the source file that opened each file", default=None)
_hashes: dict[frozenset[str], dict[str, str]] = {}  # by scope and absolute path, from when the file was read
_written: set[str] = set()
generation = 0  # grows when files have changed; caches of what the code has made have it in their keys


def installed(path: Path) -> bool:
    """Return whether a file belongs to Python, to distopt or to an installed library."""
    homes = Path(sysconfig.get_path("stdlib")), Path(__file__).parents[2]
    return bool({"site-packages", "dist-packages"} & {*path.parts}) or any(map(path.is_relative_to, homes))


@contextmanager
def watching(scope: Iterable[str], root: str) -> Iterator[None]:
    """Remember the files that a block reads below the code's root, the working folder, or a path of its scope."""
    _add_hook()
    scope, openers, started = frozenset(scope), dict[str, str](), time.time()
    imported = set(sys.modules)
    token = _openers.set(openers)
    try:
        yield
    finally:
        _openers.reset(token)
    folders = [os.path.abspath(folder) for folder in (root, ".", *scope)]
    hashes = _hashes.setdefault(scope, {})
    for path, opener in openers.items():
        # Python itself opens sources, to import them or to show a line.
        is_internal = path.endswith((".py", ".pyc")) and not _is_in_project(opener, folders)
        if len(hashes) < MOST_FILES and path not in hashes and not is_internal and _is_in_project(path, folders):
            if (content := _hash_file(path)) and started <= os.path.getmtime(path) <= time.time():
                _written.add(path)  # by a library that does not open files through Python
            elif content:
                hashes[path] = content
    for path in _list_own_modules(sys.modules.keys() - imported)[:MOST_FILES]:
        if content := _hash_file(path):
            hashes.setdefault(path, content)


def _list_own_modules(names: Iterable[str]) -> list[str]:
    """Return the files of the modules that are neither installed nor in a bundle, as `import_module` may find them."""
    specs = (getattr(sys.modules.get(name), "__spec__", None) for name in sorted(names))
    files = (spec.origin for spec in specs if spec and type(spec.loader) is SourceFileLoader)
    return [os.path.abspath(file) for file in files if not installed(Path(file))]


def list_read(texts: set[str]) -> dict[str, str]:
    """Return the hash of each file that was read in a scope within some texts, and that the code has not written."""
    within = [hashes for scope, hashes in [*_hashes.items()] if scope <= texts]
    return {path: content for hashes in within for path, content in hashes.items() if path not in _written}


def forget_changed() -> set[str]:
    """Forget the scopes with a file that has changed since they read it; return their texts."""
    global generation
    texts: set[str] = set()
    for scope, hashes in [*_hashes.items()]:
        if any(_hash_file(path) != content for path, content in hashes.items() if path not in _written):
            del _hashes[scope]
            texts |= scope
            generation += 1
    return texts


@cache
def _add_hook() -> None:
    sys.addaudithook(_note_event)


def _note_event(event: str, arguments: tuple[Any, ...]) -> None:
    if event != "open" or (openers := _openers.get()) is None or isinstance(arguments[0], int):
        return
    path = os.path.abspath(os.fsdecode(arguments[0]))
    if arguments[2] & (os.O_WRONLY | os.O_RDWR):
        _written.add(path)
    else:
        openers.setdefault(path, sys._getframe(1).f_code.co_filename)


def _is_in_project(name: str, folders: Iterable[str]) -> bool:
    """Return whether a file lies below one of some folders, and is neither hidden there, installed nor cached."""
    path = Path(name)
    caches = [os.path.abspath(folder) for variable in CACHES if (folder := os.environ.get(variable))]
    below = [path.relative_to(folder).parts for folder in folders if folder != "/" and path.is_relative_to(folder)]
    is_visible = any(not any(part.startswith(".") for part in parts) for parts in below)
    return is_visible and not installed(path) and not any(map(path.is_relative_to, caches))


def _hash_file(path: str) -> str | None:
    with suppress(OSError):
        if os.path.isfile(path) and os.path.getsize(path) <= MOST_BYTES:
            return hashlib.blake2b(Path(path).read_bytes()).hexdigest()
    return None
