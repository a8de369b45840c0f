"""Interpolations that the packaged configuration uses."""

from omegaconf import Container, OmegaConf


def register() -> None:
    """Register the interpolations with OmegaConf."""
    OmegaConf.register_new_resolver("first_found", first_found, replace=True)
    OmegaConf.register_new_resolver("inverse", inverse, replace=True)


def inverse(key: str, *, _root_: Container) -> float:
    """Return 1 over the value of a setting, with six digits: `${inverse:optimizer.window}`."""
    return float(f"{1 / OmegaConf.select(_root_, key):.6g}")


def first_found(*names: str) -> str:
    """Return the first of these data sets whose files are on this machine; the last one if there is none."""
    from distopt import datasets

    found = datasets.found()
    return next((name for name in names if found.get(name)), names[-1])
