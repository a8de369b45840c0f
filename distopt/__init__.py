"""distopt: compare distributed optimizers under one roof.

`run` trains, `load` reads a run's folder, `compare` makes a table of several runs. Importing this package is cheap; the
functions import what they need.
"""

from __future__ import annotations

import sys
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    import pandas as pd
    from omegaconf import DictConfig

    from distopt.runs.results import Run
    from distopt.trained.run import TrainedRun

__all__ = ["compare", "load", "run"]

if sys.platform == "win32":  # an ImportError would bury this in a traceback of the command's script
    raise SystemExit("distopt: Windows is not supported; run it in WSL, the Windows Subsystem for Linux")


def run(config: str | Sequence[str] | Mapping[str, Any] | DictConfig) -> TrainedRun:
    """Run one experiment and return its results.

    Args:
        config: overrides as on the command line (`["optimizer=agn", "workers=8"]`, `["resume=DIR"]`), one string with
            spaces between them, or a whole configuration as `distopt.config.compose` returns it, or as `Run.config` is.

    Raises:
        ConfigError: anything wrong with the configuration, before anything starts.
        DistoptError: the run could not be started or recorded.
    """
    from distopt.config import compose, recorded, words
    from distopt.runner import run as runner
    from distopt.trained.run import TrainedRun

    if isinstance(config, Mapping):
        return TrainedRun.of(runner.run(config), trust_code=True)
    overrides = words(config)
    resumed = recorded(overrides)
    return TrainedRun.of(runner.run(compose(overrides) if resumed is None else resumed), trust_code=True)


def load(folder: str | Path, *, trust_code: bool = False) -> TrainedRun:
    """Read the run in a folder, with its model; see `distopt.runs.results.load`.

    Args:
        folder: of the run.
        trust_code: let the model of a foreign folder run the unpackaged code that it names.
    """
    from distopt.runs import results
    from distopt.trained.run import TrainedRun

    return TrainedRun.of(results.load(folder), trust_code)


def compare(runs: Run | str | Path | Iterable[Run | str | Path], **options: Any) -> pd.DataFrame:
    """Compare runs, or the runs below folders; see `distopt.report.comparison.compare.compare`."""
    from distopt.report.comparison.compare import compare as compared

    several = isinstance(runs, Iterable) and not isinstance(runs, str | bytes)
    return compared(list(runs) if several else [runs], **options)  # type: ignore[arg-type, list-item]
