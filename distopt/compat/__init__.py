"""Everything that keeps programs and files of earlier releases working; the rest of the package has only hooks.

`rules`, `models` and `functions` translate old spellings, with a DeprecationWarning that names the new one. `settings`
and `checkpoints` migrate stored files as they are read. `modules` imports old paths, and `corrections` says which
behaviour a stored run keeps. `spaces` has the former search spaces, by which old studies are recognized. `labels`
reads the keys of stored searches and tables.
"""

import functools
import sys
import warnings
from collections.abc import Callable
from importlib import import_module
from pkgutil import resolve_name
from typing import Any, TypeVar

T = TypeVar("T", bound=Callable[..., Any])
Arguments = tuple[tuple[Any, ...], dict[str, Any]]

#: old name → where it is now
MOVED = {
    "distopt.config.descriptions": "distopt.schema.choices:descriptions",
    "distopt.results.COLUMNS": "distopt.records:COLUMNS",
    **{f"distopt.models.{name}": f"distopt.tasks:{name}" for name in ("Batch", "Key", "ModelState")},
    **{f"distopt.results.{name}": f"distopt.runs.results:{name}" for name in ("Run", "load", "load_all", "summarize")},
    **{
        f"distopt.optimizers.parts.require_{what}": f"distopt.settings:require_{what}"
        for what in ("choice", "flag", "number", "whole")
    },
    **{
        f"distopt.report.comparison.{name}": f"distopt.report.comparison.compare:{name}"
        for name in ("Comparison", "choose", "compare_runs")
    },
}
#: old name → the module of this package that keeps it, and what replaces it
RETIRED = {
    "distopt.config.expand": ("functions", "distopt.config.combine"),
    "distopt.metrics.convergence.METRICS": ("functions", "Run.metrics"),
    "distopt.metrics.efficiency.common": ("functions", "distopt.metrics.efficiency.matrix"),
    "distopt.metrics.efficiency.pairs": ("functions", "distopt.metrics.efficiency.matrix"),
    "distopt.metrics.staleness.by_worker": ("functions", "Run.commits.groupby('worker')"),
    "distopt.metrics.statistics.success_rate": ("functions", "the column success_rate of distopt.compare"),
    "distopt.models.Model": ("models", "distopt.adapters.plain.plain_task"),
    "distopt.models.classifier.classifier": ("models", "distopt.adapters.linen.linen_task"),
    "distopt.report.comparison.efficiency_matrix": ("functions", "Comparison.efficiency"),
    "distopt.results.find": ("functions", "distopt.runs.results.load_all"),
}
_REGISTRIES: dict[str, dict[Any, Any]] = {}  # warnings already shown, by calling module


def deprecated(old: str, new: str) -> None:
    """Warn of an old spelling at the first caller outside this package."""
    frame = sys._getframe()
    while (module := str(frame.f_globals.get("__name__"))).startswith((__name__, "importlib")) and frame.f_back:
        frame = frame.f_back
    # `warn` would add its registry to the caller's globals, which breaks a program that iterates over them.
    place = frame.f_code.co_filename, frame.f_lineno, module, _REGISTRIES.setdefault(module, {})
    warnings.warn_explicit(f"{old} is deprecated; use {new}", DeprecationWarning, *place)


def old_names(module: str) -> Callable[[str], Any]:
    """Return the `__getattr__` of a module that has names in `MOVED` or `RETIRED`."""

    def find(name: str) -> Any:
        if (old := f"{module}.{name}") in MOVED:
            deprecated(old, MOVED[old].replace(":", "."))
            return resolve_name(MOVED[old])
        if old in RETIRED:
            deprecated(old, RETIRED[old][1])
            return resolve_name(f"{__name__}.{RETIRED[old][0]}:{name}")
        raise AttributeError(f"module {module!r} has no attribute {name!r}")

    return find


@functools.cache
def _translation(name: str) -> Any:
    """Return `module:name` of this package; late, because translations import what they translate to."""
    return resolve_name(f"{__name__}.{name}")


def forward(translation: str, *arguments: Any) -> Any:
    """Call `module:name` of this package, for a public function whose work has moved to a higher layer."""
    return _translation(translation)(*arguments)


def old_arguments(translation: str) -> Callable[[T], T]:
    """Return a decorator that passes the arguments of a function through a translation of `compat.functions`."""

    def decorate(function: Any) -> Any:
        @functools.wraps(function)
        def translated(*given: Any, **named: Any) -> Any:
            given, named = _translation(f"functions:{translation}")(*given, **named)
            return function(*given, **named)

        return translated

    return decorate


def old_fields(cls: T) -> T:
    """Let a named tuple of `distopt.rules` take and show the fields that it had; see `compat.rules`."""
    rule: Any = cls
    new, fields = rule.__new__, rule._fields

    @functools.wraps(new)
    def create(kind: type, *given: Any, **named: Any) -> Any:
        return new(kind, **_translation("rules:keywords")(rule, given, named))

    def replace(self: Any, **named: Any) -> Any:
        return new(type(self), **_translation("rules:keywords")(rule, (), named, dict(zip(fields, self, strict=True))))

    rule.__new__, rule._replace = staticmethod(create), replace
    rule.__getattr__ = lambda self, name: _translation("rules:attribute")(rule, self, name)
    return cls


def function_and_module(module: str) -> Any:
    """Return the function that has the name of its module, with the module's public names as attributes.

    One release had the function under that name in the parent package, and the next one the module.
    """
    names = {name: value for name, value in vars(import_module(module)).items() if not name.startswith("_")}
    function = names[module.rpartition(".")[2]]
    vars(function).update(names)
    return function
