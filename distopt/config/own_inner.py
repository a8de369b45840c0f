"""A user's optimizer that never runs the configured inner optimizer has `local=own`, which takes no settings."""

from collections.abc import Sequence
from typing import Any

from omegaconf import DictConfig, OmegaConf
from omegaconf.errors import OmegaConfBaseException

from distopt import plugins
from distopt.config.code_choices import OWN
from distopt.errors import ConfigError


class InapplicableError(ConfigError):
    """Overrides of the group `local` for such an optimizer."""


def applies(config: DictConfig) -> bool:
    """Return whether a configuration has such an optimizer."""
    try:
        name = str(config.optimizer.name)
        if ":" not in name and name not in plugins.registered("optimizers"):
            return False
        given: Any = OmegaConf.to_container(config.optimizer, resolve=True)
    except OmegaConfBaseException, AttributeError, RecursionError:  # validation reports it
        return False
    from distopt.config import signatures

    return signatures.ignores_local(given)


def inapplicable(overrides: Sequence[str]) -> list[str]:
    """Return the overrides that such an optimizer would ignore."""
    inner = [word for word in overrides if word.lstrip("+").startswith(("local.", "local="))]
    return [word for word in inner if word != f"local={OWN['name']}" and not word.startswith("local.on_pull=")]


def settle(config: DictConfig, overrides: Sequence[str]) -> None:
    """Give a configuration with such an optimizer `local=own`; raises InapplicableError."""
    if not applies(config):
        return
    if words := inapplicable(overrides):
        raise InapplicableError(
            f"{' '.join(words)}: optimizer={plugins.short(config.optimizer.name)} does not run the configured inner "
            "optimizer, so this cannot apply; leave it out, or give the factory a parameter `local` and use that in "
            "place of its own (local= takes optax's names and files)"
        )
    config.local = OWN | {"on_pull": OmegaConf.select(config, "local.on_pull", default=OWN["on_pull"])}
