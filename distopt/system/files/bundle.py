"""A user's Python file with the modules that it imports and that are not installed, held in memory.

A bundle is imported without `sys.path`, the same on every node, whatever happens to the files meanwhile.
"""

import ast
import hashlib
import importlib
import math
import multiprocessing
import os
import sys
from collections.abc import Callable, Mapping, Sequence
from functools import lru_cache
from importlib.abc import MetaPathFinder, SourceLoader
from importlib.machinery import ModuleSpec, PathFinder
from importlib.util import find_spec, spec_from_loader
from pathlib import Path
from types import ModuleType
from typing import NamedTuple

from distopt.system.files import reads
from distopt.system.files.reads import installed as installed
from distopt.system.files.untrusted import regular
from distopt.system.torch_devices import keep_on_cpu

FOLDER = "code"  # of the copy in a run's folder
ALIAS = "distopt_file_"  # before the module name of a file outside any package, which might shadow an installed one
MOST_FILES = 200  # that a module imports from its own project; one with more counts as a library

_first_read: dict[Path, tuple[ModuleSpec, bytes]] = {}  # the sources of modules that a plain `import` has run


class Bundle(NamedTuple):
    """Sources by their paths below a root."""

    root: str
    entry: str
    files: Mapping[str, bytes]
    module: str | None = None  # by which the user named the entry; None: by its path
    checksum: str | None = None  # of a pickled entry, whose bytes differ from process to process
    problem: str | None = None  # why the entry could not be pickled
    other_roots: Mapping[str, str] = {}  # of the top-level modules that lie elsewhere, by their names

    def find_root(self, file: str) -> str:
        """Return the folder below which one of its files or packages lies."""
        return self.other_roots.get(_name_top_module(file), self.root)

    def locate(self, file: str) -> Path:
        """Return the path of one of them."""
        return Path(self.find_root(file), file)

    @property
    def paths(self) -> set[str]:
        """Those of its files."""
        return {str(self.locate(file)) for file in self.files}

    @property
    def libraries(self) -> set[str]:
        """The top-level modules that it may import."""
        sources = (source for file, source in self.files.items() if file.endswith(".py"))
        return {parts[0] for source in sources for parts in _imports(source, ("",))}

    @property
    def digest(self) -> str:
        """A hash that changes with the code, and not with its folder."""
        return self.checksum or hashlib.sha256(b"\0".join(self.files.values())).hexdigest()


def of(path: Path, root: Path | None = None) -> Bundle:
    """Return the bundle of a file; by default its root is above its packages. Raises one of `untrusted.BROKEN`."""
    root = root or next((each for each in path.parents if not (each / "__init__.py").is_file()), path.parents[-1])
    files: dict[str, bytes] = {}
    wanted = _collect_files(root, [regular(path), *_modules(root, path.parent.relative_to(root).parts)], files)
    other_roots: dict[str, str] = {}
    while wanted:
        parts = wanted.pop()
        if other := _find_root(parts[0]):
            found = dict(files)
            more = _collect_files(other, _modules(other, parts), found, most=len(files) + MOST_FILES)
            if len(files) < len(found) <= len(files) + MOST_FILES:
                other_roots |= dict.fromkeys(map(_name_top_module, found.keys() - files), str(other))
                files = found
                wanted += more
    entry = path.relative_to(root).as_posix()
    return Bundle(str(root), entry, dict(sorted(files.items())), other_roots=dict(sorted(other_roots.items())))


def _collect_files(
    root: Path, waiting: list[Path], files: dict[str, bytes], most: float = math.inf
) -> list[tuple[str, ...]]:
    """Add some files and those below their root that they import to `files`; return the other imported names."""
    others = set()
    while waiting and len(files) <= most:
        file = waiting.pop()
        if (name := file.relative_to(root).as_posix()) not in files:
            files[name] = _read_source(file, name)
            for parts in _imports(files[name], file.parent.relative_to(root).parts):
                if found := _modules(root, parts):
                    waiting += found
                elif parts:
                    others.add(parts)
    return sorted(others)


def _read_source(file: Path, name: str) -> bytes:
    """Return a file's text. If a plain `import` has run it, an edit counts only once it is reloaded."""
    spec = getattr(sys.modules.get(_name_module(name)), "__spec__", None)
    if spec is None or isinstance(spec.loader, _Importer) or os.path.abspath(str(spec.origin)) != str(file):
        return file.read_bytes()
    if file not in _first_read or _first_read[file][0] is not spec:
        _first_read[file] = spec, file.read_bytes()
    return _first_read[file][1]


def _find_root(module: str) -> Path | None:
    """Return the folder from which Python imports a top-level module; None if it is installed or missing."""
    try:
        spec = None if module == "__main__" else find_spec(module)
    except ImportError, ValueError:  # it has no specification, or is blocked
        return None
    if spec is None:
        return None
    places = spec.submodule_search_locations or ([str(spec.origin)] if spec.has_location else [])
    paths = (Path(os.path.abspath(place)) for place in places)
    return next((path.parent for path in paths if not installed(path)), None)


def of_module(module: str) -> Bundle | None:
    """Return the bundle of a module on `sys.path`, without importing it; None if it is installed or missing."""
    parts = module.split(".")
    spec = None if parts[0] in ("", "distopt", "__main__") else PathFinder.find_spec(parts[0])
    for place in (spec.submodule_search_locations or [str(spec.origin)]) if spec else ():
        root = Path(place).absolute().parent
        for file in (root.joinpath(*parts, "__init__.py"), root.joinpath(*parts).with_suffix(".py")):
            if not installed(file) and file.is_file():
                found = of(file, root)
                return found._replace(module=module) if len(found.files) <= MOST_FILES else None
    return None


def importable(bundle: Bundle) -> bool:
    """Return whether a plain `import` is to be preferred to a module's bundle: it is done, or gives the same."""
    if bundle.module is None:
        return False
    if module := sys.modules.get(bundle.module):
        return not isinstance(module.__loader__, _Importer)
    if found := of_module(bundle.module):
        return found.files == bundle.files
    spec = PathFinder.find_spec(bundle.module.partition(".")[0])
    return bool(spec and spec.origin and installed(Path(spec.origin)))


@lru_cache(maxsize=1024)
def _imports(source: bytes, package: tuple[str, ...]) -> set[tuple[str, ...]]:
    """Return the dotted names that a source may import, also inside functions."""
    found: set[tuple[str, ...]] = set()
    try:
        tree = ast.parse(source)
    except SyntaxError, ValueError:  # importing it tells where
        return found
    for node in ast.walk(tree):
        if isinstance(node, ast.Import):
            found |= {tuple(alias.name.split(".")) for alias in node.names}
        elif isinstance(node, ast.ImportFrom):
            base = package[: len(package) + 1 - node.level] if node.level else ()
            found |= {(*base, *filter(None, (node.module or "").split(".")), alias.name) for alias in node.names}
    return found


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
        self.files = {_module(bundle, file): file for file in bundle.files if file.endswith(".py")}

    def clashes(self, other: "_Importer") -> bool:
        """Return whether the two have different modules of one name."""
        return any(self._source(name) != other._source(name) for name in self.files.keys() & other.files)

    def _source(self, name: str) -> tuple[str, bytes]:
        return self.get_filename(name), self.bundle.files[self.files[name]]

    def find_spec(self, fullname: str, path: object = None, target: object = None) -> ModuleSpec | None:
        if fullname in self.files:
            return spec_from_loader(fullname, self)
        if not any(name.startswith(f"{fullname}.") for name in self.files):
            return None
        spec = ModuleSpec(fullname, None, is_package=True)  # a folder without __init__.py
        spec.submodule_search_locations = [str(self.bundle.locate(fullname.replace(".", "/")))]
        return spec

    def exec_module(self, module: ModuleType) -> None:
        watching = reads.watching([self.get_filename(module.__name__)], self.bundle.root)
        with keep_on_cpu(), watching:  # also where unpickling imports it
            super().exec_module(module)

    def get_filename(self, fullname: str) -> str:
        return str(self.bundle.locate(self.files[fullname]))

    def get_data(self, path: str) -> bytes:
        name = next((file for file in self.bundle.files if self.bundle.locate(file) == Path(path)), None)
        return Path(path).read_bytes() if name is None else self.bundle.files[name]


def _module(bundle: Bundle, file: str) -> str:
    """Return the name under which a file of a bundle is imported."""
    if file == bundle.entry and "/" not in file and not bundle.module:
        return ALIAS + file.removesuffix(".py").replace(".", "_")
    return _name_module(file)


def _name_top_module(file: str) -> str:
    return _name_module(file).partition(".")[0]


def _name_module(file: str) -> str:
    return file.removesuffix(".py").replace("/", ".").removesuffix(".__init__")


def _importers() -> list[_Importer]:
    return [finder for finder in sys.meta_path if isinstance(finder, _Importer)]


def activate(bundle: Bundle) -> None:
    """Make a bundle's modules importable. Bundles share equal modules; one with others of their names is forgotten."""
    if all(each.bundle != bundle for each in _importers()):
        importer = _Importer(bundle)
        for each in filter(importer.clashes, _importers()):
            forget(each.bundle)
        sys.meta_path.insert(0, importer)
        multiprocessing.current_process()._config[__name__] = _ActiveBundles()  # type: ignore[attr-defined]


class _ActiveBundles:
    """Activates this process's bundles in a child of `multiprocessing`, which unpickles it before its target."""

    def __reduce__(self) -> tuple[Callable[..., None], tuple[Bundle, ...]]:
        return _activate_all, tuple(importer.bundle for importer in reversed(_importers()))


def _activate_all(*bundles: Bundle) -> None:
    for bundle in bundles:
        activate(bundle)


def forget(bundle: Bundle) -> None:
    """Undo `activate`, and drop the modules that no other bundle has."""
    for importer in [each for each in _importers() if each.bundle == bundle]:
        sys.meta_path.remove(importer)
        for name in set(importer.files).difference(*(each.files for each in _importers())):
            if isinstance(getattr(sys.modules.get(name), "__loader__", None), _Importer):
                parent, _, last = name.rpartition(".")
                if getattr(sys.modules.get(parent), last, None) is sys.modules.pop(name):
                    delattr(sys.modules[parent], last)  # `from package import module` looks there first


def forget_outdated() -> None:
    """Forget the bundles that read a file during their import which has changed since."""
    changed = reads.forget_changed()
    for importer in _importers():
        if importer.bundle.paths & changed:
            forget(importer.bundle)


def imported(bundle: Bundle) -> ModuleType:
    """Import a bundle's file."""
    activate(bundle)
    return importlib.import_module(_module(bundle, bundle.entry))


def stored(folder: Path, path: Path) -> Path | None:
    """Return the copy of a file in a run's folder, if there is one."""
    copies = (folder.absolute().joinpath(FOLDER, *path.parts[n:]) for n in range(1, len(path.parts)))
    return next((copy for copy in copies if copy.is_file()), None)
