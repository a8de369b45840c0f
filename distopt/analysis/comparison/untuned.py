"""The rivals of a sweep that ran with a single step size, and so were not tuned."""

from collections.abc import Iterator, Mapping, Sequence

from distopt.analysis.comparison.grouping import Configuration, settings
from distopt.analysis.findings import Finding
from distopt.analysis.labels import Label
from distopt.errors import listed
from distopt.runs.commands import read_commands
from distopt.runs.results import Run
from distopt.settings import is_step_size

GROUPS = ("optimizer.", "local.")  # whose step sizes are those of a method


def find_untuned(rivals: Mapping[Label, Sequence[Configuration]]) -> Iterator[Finding]:
    """Yield a finding if some of the rivals on a workload have tried only one step size."""
    tried: dict[Label, set[frozenset[tuple[str, str]]]] = {}
    for rival, configurations in rivals.items():
        tried.setdefault(_omit_step_sizes(rival), set()).update(map(_read_step_sizes, configurations))
    untuned = []
    for rival, configurations in rivals.items():
        if len(tried[_omit_step_sizes(rival)]) == 1 and not _is_final(configurations[0].runs[0]):
            untuned.append(rival)
    if untuned and len(rivals) > 1:
        is_all = len(untuned) == len(rivals)
        fact = "nothing was tuned" if is_all else f"only one step size ran for {listed(untuned, 5)}"
        yield Finding("untuned", None, f"{fact}, and better learning rates may change the order; use `distopt tune`")


def _omit_step_sizes(rival: Label) -> Label:
    """Return a rival's name without step sizes, which it has if these race each other."""
    return rival.omit_settings(list(filter(is_step_size, rival.settings)))


def _read_step_sizes(configuration: Configuration) -> frozenset[tuple[str, str]]:
    given = settings(configuration.runs[0])
    return frozenset((key, value) for key, value in given.items() if key.startswith(GROUPS) and is_step_size(key))


def _is_final(run: Run) -> bool:
    """Return whether a run is a final one of a tuning, which has chosen its step size."""
    is_swept = any(command.is_sweep for command in read_commands(run.folder))
    return run.config.get("held_out") == "test" and not is_swept
