"""The command that repeats a stored run. Every best setting is printed as such a command."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

from distopt.analysis.comparison.concealed import Concealer
from distopt.analysis.goal import Goal, Score
from distopt.analysis.tuning.tuned import find_median_score
from distopt.errors import ConfigError
from distopt.runs import results
from distopt.runs.environment import map_texts
from distopt.runs.results import Run
from distopt.settings import changed
from distopt.system.files.untrusted import BROKEN


def spell_command(config: Mapping[str, Any], searched: Collection[str] = ()) -> list[str]:
    """Return the words of the `distopt run` command of a configuration; none if it is damaged.

    Files below the working folder get relative paths.
    """
    from distopt.config.spelling import spell_configuration  # imports Hydra, which tables do not need

    here = f"{Path.cwd()}/"
    relative = map_texts(config, lambda text: f"./{text.removeprefix(here)}" if text.startswith(here) else text)
    try:
        return ["distopt", "run", *spell_configuration(relative, searched)]
    except (ConfigError, *BROKEN):
        return []


def repeat_run(run: Run | None, searched: Collection[str] = ()) -> list[str]:
    """Return the command that repeats a run, without what it took from the environment; none without a run."""
    return spell_command(Concealer([run]).conceal_run(run).config, searched) if run else []


def repeat_median_run(scores: Sequence[Score], goal: Goal, step_s: float | None = None) -> list[str]:
    """Return the command that repeats the median of some runs just made or found, perhaps at another step time."""
    folder = find_median_score(scores, goal).folder if scores else None
    run = results.load(folder) if folder else None
    if run and step_s:
        factor = step_s / run.config["cluster"]["step"]["seconds"]
        start = float(f"{factor * run.config['evaluate']['start']:.6g}")
        run = replace(run, config=changed(run.config, {"cluster.step.seconds": step_s, "evaluate.start": start}))
    return repeat_run(run)
