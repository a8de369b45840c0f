"""Keeps the user's PyTorch code on the CPU, whatever device it asks for; only a run moves an eager module elsewhere.

This module imports no torch: the user's code may need none, or may import it halfway through a block. A PyTorch
that is too old for models is left alone, so that it does not disturb runs of JAX models.
"""

import sys
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from importlib.abc import MetaPathFinder
from importlib.machinery import ModuleSpec
from pkgutil import resolve_name
from types import ModuleType
from typing import Any

from distopt.system.torch_version import describe_outdated_torch

_thread = threading.local()  # `waiting`: the outermost open block that began before torch was imported


@contextmanager
def keep_on_cpu() -> Iterator[None]:
    """Within the block and in this thread, PyTorch finds no GPU, and `cuda` and `mps` mean the CPU."""
    with ExitStack() as block:
        if "torch" in sys.modules:
            _redirect(block)
        elif getattr(_thread, "waiting", None) is None:
            if _WATCHER not in sys.meta_path:  # it stays, since other threads may be iterating over the finders
                sys.meta_path.insert(0, _WATCHER)
            _thread.waiting = block
            block.callback(setattr, _thread, "waiting", None)
        yield


def _redirect(block: ExitStack) -> None:
    if sys.modules["torch"] is not None and not describe_outdated_torch():  # None forbids its import
        redirect_to_cpu = resolve_name("distopt.pytorch.redirection:redirect_to_cpu")
        block.enter_context(redirect_to_cpu())


class _TorchWatcher(MetaPathFinder):
    """Begins the redirection of a waiting block as soon as torch is imported in it."""

    def find_spec(self, fullname: str, path: Any = None, target: ModuleType | None = None) -> ModuleSpec | None:
        if fullname != "torch" or getattr(_thread, "waiting", None) is None:
            return None
        specs = (finder.find_spec(fullname, path, target) for finder in sys.meta_path if finder is not self)
        spec = next(filter(None, specs), None)
        if spec is None or spec.loader is None:
            return None
        loader: Any = spec.loader
        execute = loader.exec_module

        def execute_and_redirect(module: ModuleType) -> None:
            del loader.exec_module
            execute(module)
            if (block := getattr(_thread, "waiting", None)) is not None:
                _redirect(block)

        loader.exec_module = execute_and_redirect
        return spec


_WATCHER = _TorchWatcher()
