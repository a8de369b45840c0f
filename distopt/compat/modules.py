"""Old paths of modules, which programs and the pickled notebook functions of stored runs may name."""

import sys
from collections.abc import Sequence
from importlib import import_module
from importlib.abc import Loader
from importlib.machinery import ModuleSpec
from importlib.util import find_spec
from types import ModuleType

from distopt.compat import deprecated

#: old package, new package, and the modules that went from one to the other; a module may have moved twice
MOVES = (
    ("distopt", "distopt.search", "advice study tuning"),
    ("distopt", "distopt.optimizers", "compression local robust schedules"),
    ("distopt", "distopt.rules", "modes peering synchrony windows"),
    ("distopt", "distopt.system", "files garbage preload process signals terminal"),
    ("distopt", "distopt.runner", "trackers"),
    ("distopt", "distopt.schema", "choices"),
    ("distopt", "distopt.tasks", "fields"),
    ("distopt", "distopt.commands", "api"),
    ("distopt.search.study", "distopt.search", "tune"),
    ("distopt.search.study", "distopt.search.tuning", "conditions"),
    ("distopt.search.tuning", "distopt.analysis.tuning", "audit outcome record recovered result tuned"),
    ("distopt.search.tuning", "distopt.analysis", "goal names"),
    ("distopt.search.study", "distopt.analysis.study", "clusters outcome"),
    ("distopt.report", "distopt.analysis", "tuning"),
    ("distopt.analysis.tuning", "distopt.analysis", "goal names"),
    ("distopt.report.comparison", "distopt.analysis.comparison", "concealed contenders contention grid"),
    ("distopt.report.comparison", "distopt.analysis.comparison", "grouping inputs momentum presets reference rows"),
    ("distopt.report.comparison", "distopt.analysis.comparison", "samples sources target tuned untuned varied"),
    ("distopt.datasets", "distopt.datasets.builtin", "austen blank cifar10 digits idx matrix quadratics sources zipf"),
    ("distopt.datasets", "distopt.datasets.language", "blocks chat conversations documents instructions sequences"),
    ("distopt.datasets", "distopt.datasets.language", "streams text texts tokens user_documents"),
    ("distopt.datasets", "distopt.datasets.tabular", "arff columns conversion delimited dialect doubts features"),
    ("distopt.datasets", "distopt.datasets.tabular", "formats frames jsonl leaks ratings roles rows svmlight"),
    ("distopt.datasets", "distopt.datasets.tabular", "table_labels"),
    ("distopt.datasets", "distopt.datasets.vision", "images"),
    ("distopt.datasets", "distopt.datasets.transforms", "pictures tokenizer whitening"),
    ("distopt.datasets.language", "distopt.datasets.transforms", "tokenizer"),
    ("distopt.datasets.vision", "distopt.datasets.transforms", "pictures"),
    ("distopt.datasets.objects", "distopt.system", "randomness"),
)
NEW_PATHS = {f"{old}.{name}": f"{new}.{name}" for old, new, names in MOVES for name in names.split()}
NEW_PATHS["distopt.adapters.cpu"] = "distopt.system.gpus"
NEW_PATHS["distopt.models.adapter"] = "distopt.adapters.settings"
NEW_PATHS["distopt.cluster.absences"] = "distopt.datasets.absences"
NEW_PATHS["distopt.report.page.race"] = "distopt.analysis.standings"
NEW_PATHS["distopt.report.page.tuned"] = "distopt.report.page.answers"
NEW_PATHS["distopt.search.study.answers"] = "distopt.report.answer.statements"
NEW_PATHS["distopt.search.study.page"] = "distopt.report.study"
NEW_PATHS["distopt.datasets.normalization"] = "distopt.datasets.transforms.scaling"
NEW_PATHS["distopt.datasets.own"] = "distopt.datasets.labelled"
NEW_PATHS["distopt.datasets.reading"] = "distopt.datasets.spec"
NEW_PATHS["distopt.launchers.ray.transport.listening"] = "distopt.launchers.ray.transport.sockets"
NEW_PATHS["distopt.launchers.ray.transport.pieces"] = "distopt.launchers.ray.transport.frames"
NEW_PATHS["distopt.training.evaluation.targets"] = "distopt.training.evaluation.stopping"


def translate_path(module: str) -> str:
    """Return the path that a module has today."""
    path, *parts = module.split(".")
    for part in parts:
        path = NEW_PATHS.get(f"{path}.{part}", f"{path}.{part}")
    return path


class OldPaths(Loader):
    """An import hook that gives the same module object for an old path as for the new one."""

    def find_spec(self, name: str, path: Sequence[str] | None, target: ModuleType | None = None) -> ModuleSpec | None:
        """Take the old paths of modules that exist."""
        if not name.startswith("distopt.") or (new := translate_path(name)) == name or find_spec(new) is None:
            return None
        return ModuleSpec(name, self)

    def exec_module(self, module: ModuleType) -> None:
        """Put the moved module in the place of the empty one that Python has made."""
        new = translate_path(module.__name__)
        deprecated(module.__name__, new)
        sys.modules[module.__name__] = import_module(new)
