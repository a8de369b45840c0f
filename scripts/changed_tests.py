"""Run the test files near what has changed since a commit.

    python -m scripts.changed_tests [--list] [BASE]

These are the edited test files, and those that import a changed module or are named after it. For a module without any,
they are the files of its folder under `tests/`.
"""

import argparse
import ast
import importlib.util
import subprocess
import sys
from collections.abc import Iterable
from pathlib import Path

TESTS = Path("tests")


def list_changed_files(base: str | None) -> list[Path]:
    """Return the files that are new or differ from `base`, which by default is the last commit that was pushed."""
    if base is None:
        upstream = subprocess.run(["git", "merge-base", "HEAD", "@{upstream}"], capture_output=True, text=True)
        base = upstream.stdout.strip() or "HEAD"
    names = subprocess.check_output(["git", "diff", "-z", "--name-only", "--no-renames", base, "--"], text=True)
    names += subprocess.check_output(["git", "ls-files", "-z", "--others", "--exclude-standard"], text=True)
    return [Path(name) for name in names.split("\0") if name]


def list_imports(path: Path) -> set[str]:
    """Return the dotted names that a file imports, with both `a` and `a.b` for `from a import b`."""
    names: set[str] = set()
    for node in ast.walk(ast.parse(path.read_bytes(), path)):
        if isinstance(node, ast.Import):
            names.update(alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom) and node.module:
            names.add(node.module)
            names.update(f"{node.module}.{alias.name}" for alias in node.names)
    return names


def select_tests(changed_files: Iterable[Path]) -> list[Path]:
    """Return the test files near any of the changed files."""
    imports = {path: list_imports(path) for path in TESTS.rglob("test_*.py")}
    selected: set[Path] = set()
    for path in changed_files:
        if path.match("test_*.py") and path.is_relative_to(TESTS):
            selected.add(path)
        elif path.suffix == ".md" or path.is_relative_to("docs"):
            selected.add(TESTS / "test_docs.py")
        elif path.is_relative_to("conf"):
            selected.update((TESTS / "config").glob("test_*.py"))
        elif len(path.parts) == 1:  # such as the Makefile
            selected.update(test for test in imports if path.name in test.read_text(encoding="utf-8"))
        elif path.parts[0] in ("distopt", "scripts", "tests"):
            selected.update(_select_by_module(path, imports) or _select_by_folder(path))
    return sorted(selected & imports.keys())


def _select_by_module(path: Path, imports: dict[Path, set[str]]) -> list[Path]:
    module = path.parent if path.stem == "__init__" else path.with_suffix("")
    dotted_name = ".".join(module.parts)
    return [test for test, names in imports.items() if dotted_name in names or test.stem == f"test_{module.name}"]


def _select_by_folder(path: Path) -> list[Path]:
    """Return the test files of the nearest folder that mirrors a file's own."""
    mirrored = TESTS / path if path.is_relative_to("scripts") else TESTS.joinpath(*path.parts[1:])
    for folder in mirrored.parents:
        if tests := list(folder.glob("test_*.py")):
            return tests
    return []


def main() -> int:
    """Print the selected files and run them; return pytest's exit code."""
    parser = argparse.ArgumentParser(prog="python -m scripts.changed_tests", description=__doc__)
    parser.add_argument("base", nargs="?", help="default: the last commit that was pushed, or else HEAD")
    parser.add_argument("--list", action="store_true", help="only print the files")
    args = parser.parse_args()
    try:
        tests = select_tests(list_changed_files(args.base))
    except subprocess.CalledProcessError:
        parser.error(f"BASE={args.base}: git cannot compare with it; name a commit, such as HEAD~3")
    pytorch_tests = [test for test in tests if test.is_relative_to(TESTS / "pytorch")]
    if pytorch_tests and not importlib.util.find_spec("transformers"):
        print(f"{len(pytorch_tests)} files need PyTorch and are left out; `make .venv/.extras` installs it")
        tests = [test for test in tests if test not in pytorch_tests]
    if not tests:
        print("no test is near a change; BASE=HEAD~3 also counts the last three commits")
        return 0
    print(*tests, sep="\n", flush=True)
    if args.list:
        return 0
    return subprocess.run([sys.executable, "-m", "pytest", "-n", "2", *tests]).returncode


if __name__ == "__main__":
    sys.exit(main())
