"""Parts of other packages are found by entry point or as `module:attribute`, and say in a line what is wrong."""

from pathlib import Path

import optax
import pytest

from distopt import optimizers, plugins
from distopt.errors import ConfigError

PUT = "install its package or put its folder on PYTHONPATH"
MODULES = {
    "sound_plugin": "def net(): ...\nclass Nets:\n    small = net\n",
    "needs_another": "import not_installed\n",
    "asks_wrongly": "import math\nmath.nothing\n",
    "takes_wrongly": "from math import nothing\n",
}


@pytest.fixture(autouse=True)
def modules(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for name, text in MODULES.items():
        (tmp_path / f"{name}.py").write_text(text)
    monkeypatch.syspath_prepend(tmp_path)


@pytest.mark.parametrize(
    ("name", "told"),
    [
        ("nobodys:net", f"No module named 'nobodys'; {PUT}"),
        ("needs_another:net", f"No module named 'not_installed'; {PUT}"),
        ("sound_plugin:nothing", f"module 'sound_plugin' has no attribute 'nothing'; {PUT}"),
        ("asks_wrongly:net", "its module fails with AttributeError: module 'math' has no attribute 'nothing'"),
        ("takes_wrongly:net", "its module fails with ImportError: cannot import name 'nothing' from 'math'"),
    ],
)
def test_what_cannot_be_imported_is_told_with_the_way_out(
    monkeypatch: pytest.MonkeyPatch, name: str, told: str
) -> None:
    with pytest.raises(ConfigError) as error:
        plugins.find("models", name)
    assert str(error.value).startswith(f"model.name={name}: {told}")
    monkeypatch.setattr(plugins, "_registered", lambda kind: {"registered": name})
    with pytest.raises(ConfigError) as error:
        optimizers.factory("registered")
    assert str(error.value).startswith(f"optimizer.name=registered: {told}")


@pytest.mark.parametrize(("kind", "name"), [("optimizers", "averaging"), ("models", "booth")])
def test_an_entry_point_hides_a_packaged_part_with_a_warning(monkeypatch, capsys, kind, name):
    monkeypatch.setattr(plugins, "_registered", lambda kind: {name: "sound_plugin:net"})
    assert plugins.find(kind, name).__name__ == "net"
    assert f"name={name}: the entry point sound_plugin:net hides the packaged one" in capsys.readouterr().err


def test_a_factory_that_returns_nothing_is_refused() -> None:
    with pytest.raises(ConfigError, match="no DistributedOptimizer"):
        optimizers.build({"name": "sound_plugin:net"}, optax.identity())


def test_optimizers_are_named_as_models_are() -> None:
    for find in (optimizers.factory, lambda name: plugins.find("models", name)):
        assert find("sound_plugin:net").__name__ == find("sound_plugin:Nets.small").__name__ == "net"
    assert plugins.find("models", "mlp") is None
