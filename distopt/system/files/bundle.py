"""A user's Python file with the modules beside it that it imports, held in memory.

A bundle is imported without `sys.path`, the same on every node, whatever happens to the files meanwhile.
"""

import ast
import hashlib
import importlib
import multiprocessing
import sys
from collections.abc import Callable, Mapping, Sequence
from functools import lru_cache
from importlib.abc import MetaPathFinder, SourceLoader
from importlib.machinery import ModuleSpec, PathFinder
from importlib.util import spec_from_loader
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


class Bundle(NamedTuple):
    """Sources by their paths below a root."""

    root: str
    entry: str
    files: Mapping[str, bytes]
    module: str | None = None  # by which the user named the entry; None: by its path
    checksum: str | None = None  # of a pickled entry, whose bytes differ from process to process
    problem: str | None = None  # why the entry could not be pickled

    @property
    def paths(self) -> set[str]:
        """Those of its files."""
        return {str(Path(self.root, file)) for file in self.files}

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
    waiting = [regular(path), *_modules(root, path.parent.relative_to(root).parts)]
    while waiting:
        file = waiting.pop()
        if (name := file.relative_to(root).as_posix()) not in files:
            files[name] = file.read_bytes()
            package = file.parent.relative_to(root).parts
            waiting += [found for parts in _imports(files[name], package) for found in _modules(root, parts)]
    return Bundle(str(root), path.relative_to(root).as_posix(), dict(sorted(files.items())))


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
        spec.submodule_search_locations = [str(Path(self.bundle.root, *fullname.split(".")))]
        return spec

    def exec_module(self, module: ModuleType) -> None:
        watching = reads.watching([self.get_filename(module.__name__)], self.bundle.root)
        with keep_on_cpu(), watching:  # also where unpickling imports it
            super().exec_module(module)

    def get_filename(self, fullname: str) -> str:
        return str(Path(self.bundle.root, self.files[fullname]))

    def get_data(self, path: str) -> bytes:
        name = Path(path).relative_to(self.bundle.root).as_posix()
        return self.bundle.files[name] if name in self.bundle.files else Path(path).read_bytes()


def _module(bundle: Bundle, file: str) -> str:
    """Return the name under which a file of a bundle is imported."""
    if file == bundle.entry and "/" not in file and not bundle.module:
        return ALIAS + file.removesuffix(".py").replace(".", "_")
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
