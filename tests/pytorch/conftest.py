"""These tests need the extra `hf`, which `make test-ci` installs; `make test` leaves the folder out."""

import importlib.util
from pathlib import Path

import pytest

collect_ignore_glob = [] if importlib.util.find_spec("transformers") else ["test_*.py"]


@pytest.fixture(scope="session")
def cache(tmp_path_factory):
    return tmp_path_factory.mktemp("cache")


@pytest.fixture(autouse=True)
def no_progress(monkeypatch):
    """Keep what a conversion prints independent of the machine's speed."""
    monkeypatch.setattr("distopt.pytorch.progress.FIRST_SECONDS", 3600)


@pytest.fixture(autouse=True)
def own_cache(cache, monkeypatch):
    """Keep conversions out of the user's cache; downloads stay in Hugging Face's."""
    from huggingface_hub import constants

    monkeypatch.setenv("HF_HOME", str(Path(constants.HF_HOME)))
    monkeypatch.setenv("XDG_CACHE_HOME", str(cache))
