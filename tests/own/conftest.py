import sys

import pytest

from tests.own.sources import FILES


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    """The user's folder as the working folder; its modules are forgotten afterwards."""
    (folder := tmp_path / "my project").mkdir()
    for name, text in FILES.items():
        (folder / name).write_text(text)
    monkeypatch.chdir(folder)
    monkeypatch.setattr(sys, "meta_path", [*sys.meta_path])
    known = set(sys.modules)
    yield folder
    for name in set(sys.modules) - known:
        if str(getattr(sys.modules[name], "__file__", None)).startswith(str(tmp_path)):
            del sys.modules[name]
