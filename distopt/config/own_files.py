"""Hydra's readers for `--config-dir`.

They take files as editors save them: `.yml`, a byte-order mark, UTF-16. A user's choice hides a packaged one of the
same name, except from other packaged choices: with an own `cluster/homogeneous.yaml`, `cluster=wan` stays what it is.
"""

import io
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from unittest.mock import patch

from hydra._internal.core_plugins import file_config_source, importlib_resources_config_source
from hydra._internal.sources_registry import SourcesRegistry
from hydra.core.plugins import Plugins
from hydra.plugins.config_source import ConfigLoadError, ConfigResult
from omegaconf import OmegaConf

from distopt.schema import GROUPS
from distopt.schema.choices import SUFFIXES
from distopt.system.files.encodings import decoded
from distopt.system.terminal import warn_once

PACKAGED = "__packaged"  # after a name, it means the packaged file even if the user has one too
asked: set[Path] = set()  # the files that Hydra has looked for since `registered` began, whether they exist or not


def _find_file(folder: str, config_path: str) -> Path | None:
    candidates = [Path(folder, config_path.removesuffix(suffix) + suffix) for suffix in SUFFIXES]
    asked.update(candidates)
    return next(filter(Path.is_file, candidates), None)


class FileConfigSource(file_config_source.FileConfigSource):
    """Has the name of Hydra's own class, since its registry tells sources apart by their names."""

    def is_config(self, config_path: str) -> bool:
        """Return whether there is such a file."""
        return _find_file(self.path, config_path) is not None

    def load_config(self, config_path: str) -> ConfigResult:
        """Read a file with its `# @package` header."""
        if (file := _find_file(self.path, config_path)) is None:
            raise ConfigLoadError(f"{Path(self.path, config_path)}: no such configuration file")
        text = decoded(file.read_bytes())
        content, header = OmegaConf.load(io.StringIO(text)), self._get_header_dict(text.lstrip().removeprefix("---"))
        return ConfigResult(provider=self.provider, path=self.full_path(), config=content, header=header)


class ImportlibResourcesConfigSource(importlib_resources_config_source.ImportlibResourcesConfigSource):
    """The packaged files, without the choices that the user's folder has too. It has Hydra's name likewise."""

    folder: str | None = None  # the user's

    def _is_choice(self, config_path: str) -> bool:
        return self.path == "distopt.conf" and config_path.partition("/")[0] in GROUPS

    def is_config(self, config_path: str) -> bool:
        """Return whether there is such a file, and none of the user's hides it."""
        if not super().is_config(config_path.removesuffix(PACKAGED)):
            return False
        if self.folder and self._is_choice(config_path) and (own_file := _find_file(self.folder, config_path)):
            warn_once(f"{own_file} hides the packaged {config_path.replace('/', '=', 1)}; rename the file to use both")
            return False
        return True

    def load_config(self, config_path: str) -> ConfigResult:
        """Read a file. What a choice inherits is packaged too."""
        result = super().load_config(config_path.removesuffix(PACKAGED))
        if self.folder and self._is_choice(config_path) and "defaults" in result.config:
            files = (file for group in GROUPS for file in Path(self.folder, group).rglob("*"))
            own_names = {file.stem for file in files if file.suffix in SUFFIXES}
            entries: Any = OmegaConf.to_container(result.config.defaults)
            result.config.defaults = [_mark_packaged(entry, own_names) for entry in entries]
        return result


def _mark_packaged(entry: Any, own_names: set[str]) -> Any:
    """Return an entry of a defaults list that no file of the user's can satisfy."""
    if isinstance(entry, dict):
        return {group: _mark_packaged(choice, own_names) for group, choice in entry.items()}
    return entry + PACKAGED if str(entry).rpartition("/")[2] in own_names else entry


@contextmanager
def registered(folder: str | None = None) -> Iterator[None]:
    """Let Hydra read with these classes for the duration of a block; `folder` is the user's."""
    asked.clear()
    Plugins.instance()  # registers Hydra's own sources
    with (
        patch.dict(SourcesRegistry.instance().types, file=FileConfigSource, pkg=ImportlibResourcesConfigSource),
        patch.object(ImportlibResourcesConfigSource, "folder", folder),
    ):
        yield
