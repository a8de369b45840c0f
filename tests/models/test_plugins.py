"""Models of other packages, named by `module:factory`."""

from pathlib import Path

import jax
import pytest

from distopt import models
from distopt.errors import ConfigError

SOURCE = """
import jax.numpy as jnp
from distopt.records import LOSS
from distopt.tasks import Task

def constant(*, shape, classes, value):
    def forward(params, state, batch, key):
        return params["x"] * 0 + value, state
    def measure(outputs, batch):
        return {"loss": (outputs, jnp.float32(1)), "classes": (jnp.float32(classes), jnp.float32(1))}
    return Task(lambda key: ({"x": jnp.zeros(())}, {}), forward, measure, (LOSS,), sums=("loss", "classes"))
"""


@pytest.fixture(autouse=True)
def module(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "somebodys_models.py").write_text(SOURCE)
    monkeypatch.syspath_prepend(tmp_path)


def test_a_factory_elsewhere_gets_shape_classes_and_its_settings() -> None:
    model = models.build({"name": "somebodys_models:constant", "value": 3.0}, (8, 8), 10)
    params, state = model.init(jax.random.key(0))
    loss, (_, sums) = model.loss(params, state, (), None)
    assert (float(loss), float(sums["classes"][0])) == (3, 10)


@pytest.mark.parametrize("name", ["somebodys_models:other", "nobodys_models:constant", ":x", "x:"])
def test_what_is_not_there_is_named(name: str) -> None:
    with pytest.raises(ConfigError, match=r"model.name=.*PYTHONPATH"):
        models.build({"name": name}, (8, 8), 10)


def test_mistakes_in_the_code_of_others_are_told_in_a_line(tmp_path: Path) -> None:
    (tmp_path / "mistaken.py").write_text("x = nmup.pi\n")
    (tmp_path / "failing.py").write_text("def net(*, shape, classes):\n    return shape.nothing\n")
    for name, told in {"mistaken:net": "fails with NameError", "failing:net": "fails with AttributeError"}.items():
        with pytest.raises(ConfigError, match=rf"model\.name={name}: .*{told}"):
            models.build({"name": name}, (8, 8), 10)


def test_a_factory_may_return_a_bare_module_but_nothing_else(tmp_path: Path) -> None:
    source = "from flax.linen import Dense\nnet = lambda shape, classes: Dense(classes)\n"
    (tmp_path / "bare.py").write_text(f"{source}odd = lambda shape, classes: {{}}\n")
    assert models.build({"name": "bare:net"}, (8, 8), 10).initial[0]["kernel"].shape == (64, 10)
    with pytest.raises(ConfigError, match=r"model=bare:odd: the factory returns .*dict.*, no Task; .*linen_task"):
        models.build({"name": "bare:odd"}, (8, 8), 10)


def test_settings_that_do_not_fit_are_refused() -> None:
    with pytest.raises(ConfigError, match="value"):
        models.build({"name": "somebodys_models:constant"}, (8, 8), 10)
