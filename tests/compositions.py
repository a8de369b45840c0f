"""A cache on disk for what Hydra composes from the packaged files.

Tests choose more than a thousand combinations of files, and each takes Hydra longer than a short run takes. distopt
remembers them within one process; this cache also serves the other processes that run tests, and later test runs.
"""

import hashlib
import os
import pickle
from importlib import resources
from importlib.metadata import version
from pathlib import Path

import hydra
from hydra.core.global_hydra import GlobalHydra
from omegaconf import DictConfig

from distopt.config.code_choices import STORED

PACKAGED_SEARCH_PATH = ["pkg://hydra.conf", "pkg://distopt.conf", "structured://"]
compose_afresh = hydra.compose


def hash_inputs(conf: Path) -> str:
    """Return a hash of the files in a folder of configurations, and of the libraries that compose them."""
    contents = [(path.relative_to(conf).as_posix(), path.read_bytes()) for path in sorted(conf.rglob("*.yaml"))]
    return hashlib.sha256(repr((contents, version("hydra-core"), version("omegaconf"))).encode()).hexdigest()[:16]


def reads_only_packaged_files(overrides: list[str]) -> bool:
    """Return whether a composition is free of the user's folders, of choices from code and of Hydra's plugins."""
    search_path = [place.path for place in GlobalHydra.instance().config_loader().get_search_path().get_path()]
    return search_path == PACKAGED_SEARCH_PATH and not any(STORED in each or "hydra" in each for each in overrides)


class CachedCompose:
    """Stands in for `hydra.compose`."""

    def __init__(self, cache: Path) -> None:
        self.folder = cache / f"compositions-{hash_inputs(Path(str(resources.files('distopt.conf'))))}"
        self.folder.mkdir(parents=True, exist_ok=True)

    def __call__(self, config_name=None, overrides=(), return_hydra_config=False) -> DictConfig:
        overrides = list(overrides)
        if not (return_hydra_config and reads_only_packaged_files(overrides)):
            return compose_afresh(config_name, overrides, return_hydra_config)
        path = self.folder / hashlib.sha256(repr((config_name, overrides)).encode()).hexdigest()
        if path.exists():
            config = pickle.loads(path.read_bytes())
            config.hydra.runtime.cwd = os.getcwd()
            return config
        config = compose_afresh(config_name, overrides, return_hydra_config)
        unfinished = path.with_suffix(f".{os.getpid()}")
        unfinished.write_bytes(pickle.dumps(config))
        unfinished.replace(path)
        return config
