"""Interpolations that the packaged configuration uses."""

from omegaconf import Container, OmegaConf

from distopt.schema import BUDGETS
from distopt.schema.epochs import find_default_epochs


def register() -> None:
    """Register the interpolations with OmegaConf."""
    OmegaConf.register_new_resolver("default_epochs", choose_epochs, replace=True)
    OmegaConf.register_new_resolver("first_found", first_found, replace=True)
    OmegaConf.register_new_resolver("inverse", inverse, replace=True)
    OmegaConf.register_new_resolver("reset_if", lambda needed: "reset" if needed else "keep", replace=True)
    OmegaConf.register_new_resolver("workers_times", multiply_workers, replace=True)


def choose_epochs(*, _root_: Container) -> int | None:
    """Return the default epochs; None if another setting says how long the run is."""
    if any(OmegaConf.select(_root_, key) is not None for key in BUDGETS if key != "epochs"):
        return None
    return find_default_epochs(OmegaConf.select(_root_, "model.name"), OmegaConf.select(_root_, "dataset.name"))


def multiply_workers(factor: float, least: int = 0, *, _root_: Container) -> int:
    """Return a multiple of the workers in a round, rounded down, for a search space: `${workers_times:0.5}`."""
    share = OmegaConf.select(_root_, "clients.share")
    return max(least, int(factor * max(1, round(share * OmegaConf.select(_root_, "workers")))))


def inverse(key: str, *, _root_: Container) -> float:
    """Return 1 over the value of a setting, with six digits: `${inverse:optimizer.window}`."""
    return float(f"{1 / OmegaConf.select(_root_, key):.6g}")


def first_found(*names: str) -> str:
    """Return the first of these data sets whose files are on this machine; the last one if there is none."""
    from distopt import datasets

    found = datasets.found()
    return next((name for name in names if found.get(name)), names[-1])
