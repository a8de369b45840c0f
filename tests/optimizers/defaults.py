"""The default settings of the packaged optimizers."""

from functools import cache
from typing import Any

from omegaconf import OmegaConf

from distopt import config


@cache
def from_yaml(name: str) -> dict[str, Any]:
    settings: Any = OmegaConf.to_container(config.compose([f"optimizer={name}"])["optimizer"], resolve=True)
    return settings
