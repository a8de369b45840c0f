"""The configuration with which each configuration is compared."""

from collections.abc import Sequence
from pathlib import Path

from distopt.errors import ResultsError, listed
from distopt.report.comparison.code_names import remove_code_folders
from distopt.report.comparison.grid import read_grid_settings
from distopt.report.comparison.grouping import Configuration, Group, settings
from distopt.report.tuning import names

Key = tuple[tuple[str, str], ...]
#: what need not be equal, the first that finds a reference counts
LOOSER = (), ("optimizer.window",), ("topology.",), ("optimizer.window", "topology.")


def bases(group: Group, reference: str | None) -> list[Configuration | None]:
    """Return for each configuration of the group the one it is compared with; None if there is none.

    A label, or a run's folder or its name, means one configuration for all. An optimizer means its configuration, or
    among several the one on the same workload (see `_choose`). The default is the first optimizer
    with a finished run.

    Raises:
        ResultsError: the given optimizer has several configurations on one workload.
    """
    configurations = group.configurations
    if group.tuning:  # on each workload the named contender, or its best
        named = next((c for c in configurations if reference and _means(reference, c)), None)
        same = [c for c in configurations if reference in (None, c.optimizer)]
        return [named or next((base for base in same if base.record is c.record), None) for c in configurations]
    if reference is None:
        same = [c for c in configurations if c.finished]
        same = [c for c in same if c.optimizer == same[0].optimizer]
        if all(c.optimizer == same[0].optimizer for c in configurations if same):
            same = same[:1]  # only one optimizer: all are compared with its first
    else:
        named = next((c for c in configurations if _means(reference, c)), None)
        same = [named] if named else [c for c in configurations if c.optimizer == reference]
    if len(same) <= 1:
        return [same[0] if same else None] * len(configurations)
    found = {ignored: _by_key(same, ignored) for ignored in LOOSER}
    several = next((cell for cell in found[()].values() if len(cell) > 1), None)
    if several and reference is not None:
        labels = listed(repr(c.label) for c in several)
        raise ResultsError(f"reference={reference}: fits several configurations of a workload; take one of {labels}")
    return [_choose([cells.get(_key(c, ignored), []) for ignored, cells in found.items()]) for c in configurations]


def resolved(groups: Sequence[Group], reference: str | None) -> str | None:
    """Return the reference, or the optimizer whose alias it is; raise ResultsError if it fits no configuration."""
    every = [c for group in groups for c in group.configurations]
    if reference is None or any(_means(reference, c) for c in every):
        return reference
    optimizers = {name for group in groups for name in group.optimizers}
    if (optimizer := names.resolved(reference, optimizers)) in optimizers:
        return optimizer
    if alias := next((c.optimizer for c in every if c.runs[0].optimizer == reference), None):
        return alias
    labels = listed(dict.fromkeys(repr(c.label) for c in every))
    raise ResultsError(f"reference={reference}: no such run or configuration; there are {labels}")


def _means(reference: str, configuration: Configuration) -> bool:
    if configuration.label in (reference, remove_code_folders(reference)):
        return True
    folder = Path(reference).resolve()
    return any(reference == run.folder.name or folder == run.folder.resolve() for run in configuration.runs)


def _choose(cells: Sequence[Sequence[Configuration]]) -> Configuration | None:
    """Return the first reference on the same workload and topology, or where less has to be equal on the only one.

    Optimizers differ in their default windows, and runs with the defaults are meant to be compared. Only some have a
    topology.

    Args:
        cells: the references that are alike, in the order of `LOOSER`.
    """
    exact, *looser = cells
    return exact[0] if exact else next((cell[0] for cell in looser if len({_key(c, ()) for c in cell}) == 1), None)


def _by_key(configurations: Sequence[Configuration], ignored: tuple[str, ...]) -> dict[Key, list[Configuration]]:
    found: dict[Key, list[Configuration]] = {}
    for c in configurations:
        found.setdefault(_key(c, ignored), []).append(c)
    return found


def _key(configuration: Configuration, ignored: tuple[str, ...]) -> Key:
    """Return the settings of a workload, and the topology, without those that begin with `ignored`."""
    topology = {key: value for key, value in settings(configuration.runs[0]).items() if key.startswith("topology.")}
    every = {**read_grid_settings(configuration), **topology}
    return tuple(sorted((key, value) for key, value in every.items() if not key.startswith(ignored)))
