"""The command that continues or repeats an undertrained run with a larger budget."""

import shlex
from collections.abc import Sequence
from contextlib import suppress
from itertools import count
from pathlib import Path

from distopt.analysis.budgets import enlarge_budget
from distopt.errors import ConfigError
from distopt.runs.results import Run
from distopt.schema.overrides import Overrides
from distopt.schema.spelling import spell_override, spell_remedy


def longer_command(run: Run, arguments: Sequence[str], has_checkpoint: bool = False) -> str | None:
    """Return a command that trains a run with a larger budget, given its arguments; None if the run needs none.

    A run with a checkpoint and a constant rate is continued. Any other is repeated, unless it was resumed or replayed,
    since then its arguments do not set its budget.
    """
    if not run.finished or run.info.get("launcher") == "replay" or not (changes := enlarge_budget(run)):
        return None
    amendments = Overrides(changes)
    if run.config["name"] is not None:  # a run's folder is never overwritten
        endings = ("-longer" if n == 1 else f"-longer-{n}" for n in count(1))
        free = next(each for each in endings if not run.folder.with_name(run.folder.name + each).exists())
        amendments = amendments.merge(Overrides.parse([spell_override("name", f"{run.config['name']}{free}")]))
    if has_checkpoint and run.config["schedule"]["name"] == "constant":
        folder = run.folder.relative_to(Path.cwd()) if run.folder.is_relative_to(Path.cwd()) else run.folder
        return f"distopt run {spell_remedy('resume', folder)} {shlex.join(amendments.to_args())}"
    if any(_sets(argument, "resume") for argument in arguments):
        return None
    kept = [argument for argument in arguments if not _sets(argument, *amendments)]
    return shlex.join(["distopt", "run", *kept, *amendments.to_args()])


def _sets(argument: str, *keys: str) -> bool:
    """Return whether an argument, which may also be an option or its value, is an override of one of some keys."""
    with suppress(ConfigError):
        return any(key in keys for key in Overrides.parse([argument]))
    return False
