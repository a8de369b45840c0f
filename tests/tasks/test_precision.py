"""With `model.precision=bf16` layers compute in bfloat16, and everything that is kept or sent stays float32."""

from pathlib import Path
from typing import Any

import jax
import jax.numpy as jnp
import pytest

import distopt
from distopt.cli import main
from distopt.config import compose, validate
from distopt.errors import ConfigError
from distopt.training import building
from distopt.training.plan.experiment import Experiment
from distopt.training.plan.shapes import shapes


def built(precision: str, *overrides: str) -> Experiment:
    return building.build(validate(compose([*overrides, f"model.precision={precision}"])))


def gradient(made: Experiment) -> tuple[float, Any, Any]:
    params, state = made.problem.model.init(jax.random.key(0))
    batch = jax.tree.map(lambda a: a[:64], made.problem.dataset.train)  # type: ignore[union-attr]
    differentiate = jax.jit(jax.value_and_grad(made.problem.model.loss, has_aux=True))
    (loss, (after, _)), found = differentiate(params, state, batch, jax.random.key(1))
    return float(loss), found, after


def kinds(tree: Any) -> set[str]:
    return {str(leaf.dtype) for leaf in jax.tree.leaves(tree)}


@pytest.mark.slow
@pytest.mark.parametrize(
    "overrides",
    [
        ["model.norm=batch"],
        ["model=resnet", "model.norm=batch"],
        ["model=cnn"],
        ["model=logistic"],
        ["model=gpt", "dataset=pydoc", "dataset.context=32"],
    ],
)
def test_what_is_kept_or_sent_is_float32_and_the_loss_is_close(overrides: list[str]) -> None:
    made, whole = built("bf16", *overrides), built("float32", *overrides)
    (loss, found, after), (exact, _, _) = gradient(made), gradient(whole)
    assert kinds(found) == {"float32"}
    assert kinds(after) <= {"float32"}
    travelling = shapes(made)
    assert kinds((travelling.params, travelling.message, travelling.reply, travelling.center)) == {"float32"}
    assert loss != exact
    assert loss == pytest.approx(exact, rel=0.01)


def test_products_are_of_bfloat16() -> None:
    made = built("bf16")
    params, state = made.problem.model.init(jax.random.key(0))
    batch = jax.tree.map(lambda a: a[:4], made.problem.dataset.train)  # type: ignore[union-attr]
    traced = jax.make_jaxpr(lambda p: made.problem.model.forward(p, state, batch, None)[0])(params)
    products = [each for each in str(traced).splitlines() if "dot_general" in each]
    assert products
    assert all("bf16" in each for each in products)
    assert traced.out_avals[0].dtype == jnp.float32


@pytest.mark.slow
def test_a_run_learns_as_in_float32_and_its_replay_has_the_same_bits(tmp_path: Path) -> None:
    common = ["launcher=sim", "launcher.width=1", "workers=2", "epochs=8", "evaluate.points=1", f"output={tmp_path}"]
    rounded, whole = (distopt.run([*common, f"model.precision={each}"]) for each in ("bf16", "float32"))
    losses = [run.summary["validation_loss_final"] for run in (rounded, whole)]
    assert losses[0] != losses[1]
    assert losses[0] == pytest.approx(losses[1], rel=0.1)
    assert main(["replay", str(rounded.folder)]) == 0


@pytest.mark.parametrize(
    ("overrides", "words"),
    [
        (["model.norm=whitening"], "model.norm=whitening inverts covariances, which needs more than 8 significant"),
        (["model=logistic", "model.l2=0.1", "model.optimum=true"], "model.optimum=true measures how far away the opti"),
        (
            ["+dataset.kind=numbers"],
            "regression samples need more than 8 significant bits; set model.pre",
        ),
        (["model=booth", "dataset=none", "steps=1"], "model.precision: no such key"),
    ],
)
def test_models_that_rounding_would_spoil_are_refused(overrides: list[str], words: str, tmp_path: Path) -> None:
    if "+dataset.kind=numbers" in overrides:
        (tmp_path / "t.csv").write_text("a,y\n" + "".join(f"{i},{i / 2}\n" for i in range(40)))
        overrides = ["dataset=csv", f"dataset.file={tmp_path}/t.csv", "dataset.label=y", "dataset.kind=numbers"]
    with pytest.raises(ConfigError, match=words):
        built("bf16", *overrides)
