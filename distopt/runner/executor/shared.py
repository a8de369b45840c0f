"""One executor for all workloads of a command, so that its processes keep their imports and compiled programs."""

from collections.abc import Hashable, Mapping, Sequence
from contextlib import ExitStack
from typing import Any

from rich.console import Console

from distopt import plugins
from distopt.launchers.interface import is_virtual
from distopt.runner.core_plan import CorePlan
from distopt.runner.executor.interface import Executor
from distopt.runner.placement import count_devices
from distopt.runner.preparation import ensure_validated
from distopt.runner.resources import Resources


class SharedExecutor(ExitStack):
    """A context manager that opens an executor when one is needed, and replaces it only if runs need another kind."""

    def __init__(self, console: Console) -> None:
        super().__init__()
        self._console = console
        self._open: dict[Hashable, Executor] = {}  # at most one

    def provide(
        self, resources: Resources, configs: Sequence[Mapping[str, Any]], core_plan: CorePlan | None = None
    ) -> Executor:
        """Return an executor for runs like those of `configs`; raises DistoptError if the cluster cannot make them."""
        needs = resources, core_plan, _describe_needs(configs)
        if needs not in self._open:
            self.close()
            self._open[needs] = self.enter_context(Executor(resources, self._console, configs, core_plan))
            self.callback(self._open.clear)
        return self._open[needs]


def _describe_needs(configs: Sequence[Mapping[str, Any]]) -> Hashable:
    """Return what an executor decides or checks when it opens: clock, devices, and the code that its processes load."""
    user_code = frozenset(name for config in configs for name in plugins.named(ensure_validated(config)).values())
    pretrained = frozenset(str(config["model"]) for config in configs if config["model"]["name"] == "hf")
    return all(map(is_virtual, configs)), count_devices(configs), user_code, pretrained
