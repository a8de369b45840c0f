"""A user's Python file with the modules beside it that it imports, held in memory.

A bundle is imported without `sys.path`, the same on every node, whatever happens to the files meanwhile.
"""

import ast
import importlib
import shutil
import sys
from collections.abc import Iterator, Mapping, Sequence
from importlib.abc import MetaPathFinder, SourceLoader
from importlib.machinery import ModuleSpec
from importlib.util import spec_from_loader
from pathlib import Path, PurePosixPath
from types import ModuleType
from typing import NamedTuple

from distopt.files.atomic import write_atomically
from distopt.files.untrusted import regular

FOLDER = "code"  # of the copy in a run's folder
ALIAS = "distopt_file_"  # before the module name of a file outside any package, which might shadow an installed one


class Bundle(NamedTuple):
    """Sources by their paths below a root."""

    root: str
    entry: str
    files: Mapping[str, bytes]


_pinned: dict[Path, Bundle] = {}


def of(path: Path) -> Bundle:
    """Return the bundle of a file: the pinned one, or what is on disk. Raises one of `untrusted.BROKEN`."""
    if path in _pinned:
        return _pinned[path]
    root = path.parent
    while (root / "__init__.py").is_file() and root != root.parent:
        root = root.parent
    files: dict[str, bytes] = {}
    waiting = [regular(path), *_modules(root, path.parent.relative_to(root).parts)]
    while waiting:
        file = waiting.pop()
        if (name := file.relative_to(root).as_posix()) not in files:
            files[name] = file.read_bytes()
            package = file.parent.relative_to(root).parts
            waiting += [found for parts in _imports(files[name], package) for found in _modules(root, parts)]
    return Bundle(str(root), path.relative_to(root).as_posix(), dict(sorted(files.items())))


def pin(bundle: Bundle) -> None:
    """Let a bundle stand for its file in this process, which may be on a node without it."""
    _pinned[Path(bundle.root, bundle.entry)] = bundle


def _imports(source: bytes, package: tuple[str, ...]) -> Iterator[tuple[str, ...]]:
    """Yield the dotted names that a source may import, also inside functions."""
    try:
        tree = ast.parse(source)
    except (SyntaxError, ValueError):  # importing it tells where
        return
    for node in ast.walk(tree):
        if isinstance(node, ast.Import):
            yield from (tuple(alias.name.split(".")) for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            base = package[: len(package) + 1 - node.level] if node.level else ()
            yield from ((*base, *filter(None, (node.module or "").split(".")), alias.name) for alias in node.names)


def _modules(root: Path, parts: Sequence[str]) -> list[Path]:
    """Return the files below a root that importing a dotted name runs."""
    if not parts or parts[0] == "distopt":
        return []
    places = [root.joinpath(*parts[: n + 1]) for n in range(len(parts))]
    return [file for place in places for file in (place / "__init__.py", place.with_suffix(".py")) if file.is_file()]


class _Importer(MetaPathFinder, SourceLoader):  # type: ignore[misc]
    """Imports the modules of one bundle."""

    def __init__(self, bundle: Bundle) -> None:
        self.bundle = bundle
        dotted = {".".join(PurePosixPath(file).with_suffix("").parts): file for file in bundle.files}
        self._files = {name.removesuffix(".__init__"): file for name, file in dotted.items()}
        self.entry = next(name for name, file in self._files.items() if file == bundle.entry)
        if "/" not in bundle.entry:
            self._files.pop(self.entry)
            self.entry = ALIAS + self.entry.replace(".", "_")
            self._files[self.entry] = bundle.entry

    def find_spec(self, fullname: str, path: object = None, target: object = None) -> ModuleSpec | None:
        if fullname in self._files:
            return spec_from_loader(fullname, self)
        if any(name.startswith(f"{fullname}.") for name in self._files):  # a folder without __init__.py
            return ModuleSpec(fullname, None, is_package=True)
        return None

    def get_filename(self, fullname: str) -> str:
        return str(Path(self.bundle.root, self._files[fullname]))

    def get_data(self, path: str) -> bytes:
        name = Path(path).relative_to(self.bundle.root).as_posix()
        return self.bundle.files[name] if name in self.bundle.files else Path(path).read_bytes()


def imported(bundle: Bundle) -> ModuleType:
    """Import a bundle's file; the modules of the bundle before, which may have the same names, are forgotten."""
    before = next((finder for finder in sys.meta_path if isinstance(finder, _Importer)), None)
    if before and before.bundle == bundle:
        return importlib.import_module(before.entry)
    if before:
        sys.meta_path.remove(before)
        for name in [name for name, module in sys.modules.items() if getattr(module, "__loader__", None) is before]:
            del sys.modules[name]
    sys.meta_path.insert(0, importer := _Importer(bundle))
    return importlib.import_module(importer.entry)


def store(bundle: Bundle, folder: Path) -> None:
    """Copy a bundle into a run's folder, in place of an earlier one."""
    if (folder / FOLDER).is_symlink():  # in a foreign folder it could point to any of the user's files
        (folder / FOLDER).unlink()
    shutil.rmtree(folder / FOLDER, ignore_errors=True)
    for name, source in bundle.files.items():
        (path := folder / FOLDER / name).parent.mkdir(parents=True, exist_ok=True)
        write_atomically(path, source)


def stored(folder: Path, path: Path) -> Path | None:
    """Return the copy of a file in a run's folder, if there is one."""
    copies = (folder.absolute().joinpath(FOLDER, *path.parts[n:]) for n in range(1, len(path.parts)))
    return next((copy for copy in copies if copy.is_file()), None)
