"""The tests' cache of compositions gives what Hydra gives."""

import pytest
from omegaconf import OmegaConf
from omegaconf.errors import ConfigAttributeError

from distopt.config.composition import composing
from tests import compositions

CHOICES = ["optimizer=sgp", "launcher=sim"]


def test_a_cached_composition_equals_a_fresh_one(tmp_path, monkeypatch):
    compose = compositions.CachedCompose(tmp_path)
    with composing(CHOICES, None) as overrides:
        compose("config", overrides, return_hydra_config=True)
        monkeypatch.chdir(tmp_path)
        fresh = compositions.compose_afresh("config", overrides, return_hydra_config=True)
        monkeypatch.setattr(compositions, "compose_afresh", lambda *_: pytest.fail("composed again"))
        cached = compose("config", overrides, return_hydra_config=True)
    assert OmegaConf.to_container(cached) == OmegaConf.to_container(fresh)
    with pytest.raises(ConfigAttributeError):
        cached.optimizer.unknown = 1


def test_the_users_files_are_not_cached(tmp_path):
    with composing(CHOICES, str(tmp_path)) as overrides:
        assert not compositions.reads_only_packaged_files(overrides)


def test_an_edited_file_gets_another_cache(tmp_path):
    (tmp_path / "config.yaml").write_text("workers: 4")
    before = compositions.hash_inputs(tmp_path)
    (tmp_path / "config.yaml").write_text("workers: 5")
    assert compositions.hash_inputs(tmp_path) != before
