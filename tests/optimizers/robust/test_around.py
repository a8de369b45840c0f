"""Folds and attacks around the rules of optimizers: what they change, and what they do not suit."""

from itertools import cycle, islice
from typing import Any

import jax
import jax.numpy as jnp
import numpy as np
import optax
import pytest

from distopt.config import choices, compose, validate
from distopt.errors import ConfigError
from distopt.optimizers import robust
from distopt.rules import Commits, DistributedOptimizer
from distopt.testing import train
from distopt.training.checks import properties
from distopt.training.plan.experiment import Experiment
from tests.optimizers.exchanges import build_rules
from tests.small import blobs, experiment

DILOCO = {"learning_rate": 0.7, "momentum": 0.5}
LIE = {"name": "sign_flip", "attackers": 1, "scale": 10.0}


def group(name: str, choice: str, **settings: Any) -> dict[str, Any]:
    """The settings of a packaged choice."""
    return {**dict(compose([f"{name}={choice}"])[name]), **settings}


def losses(**top: Any) -> np.ndarray:
    """The loss of the center while five workers train."""
    given = {"workers": 5, "window": 4, "settings": DILOCO} | top
    return train(experiment("diloco", **given), islice(cycle(range(5)), 100)).losses


@pytest.mark.slow
def test_a_server_that_takes_the_mean_is_lost_to_one_of_five() -> None:
    honest, attacked = losses(), losses(attack=LIE)
    assert honest[-1] < 0.1 * honest[0]
    assert attacked[-1] > 1000 * attacked[0]


@pytest.mark.slow
@pytest.mark.parametrize("fold", [each for each in choices("fold") if each not in ("mean", "radial_directional")])
def test_a_server_with_a_robust_fold_is_not(fold: str) -> None:
    found = losses(fold=group("fold", fold), attack=LIE)
    assert found[-1] < 0.2 * found[0]


@pytest.mark.slow
@pytest.mark.parametrize("optimizer", ["averaging", "synchronous", "fedopt", "backup"])
def test_other_rules_take_the_fold_for_the_mean(optimizer: str) -> None:
    config = validate(compose([f"optimizer={optimizer}", "fold=median", "workers=5"]))
    rules = {**config["optimizer"]}
    chosen = experiment(rules.pop("name"), settings=rules, workers=5, fold=config["fold"], window=rules.pop("window"))
    properties.require_aggregation(chosen)
    server, center = chosen.method.optimizer.server, {"x": jnp.ones(2)}
    q = chosen.budget.quorum
    honest = jnp.arange(1.0, q + 1)[:, None] * jnp.ones(2)

    def after(messages: jax.Array) -> np.ndarray:
        commits = Commits(jnp.arange(q), jnp.zeros(q, jnp.int32), {"x": messages}, {"x": jnp.ones((q, 2))})
        return np.asarray(server.update(commits, server.init(center, 5), center).center["x"])

    np.testing.assert_allclose(after(honest), after(honest.at[-1].set(1e9)), rtol=1e-6)


def forged(attack: dict[str, Any], moves: Any, n: int = 5, keys: Any = None) -> np.ndarray:
    """What a server that adds up messages is sent by each worker under an attack."""
    seen = []

    def update(commits: Commits, state: Any, center: Any) -> Any:
        seen.append(commits.message)
        return plain.server.update(commits, state, center)

    plain: DistributedOptimizer = experiment("diloco", workers=n, settings=DILOCO).method.optimizer
    rules = robust.attacked(plain._replace(server=plain.server._replace(update=update)), attack, n)
    message = {"x": jnp.asarray(moves, jnp.float32)}
    commits = Commits(jnp.arange(n), jnp.zeros(n, jnp.int32), (message, keys) if keys is not None else message, None)
    center = {"x": jnp.zeros(message["x"].shape[1:])}
    rules.server.update(commits, rules.server.init(center, n), center)
    return np.asarray(seen[0]["x"])


@pytest.mark.slow
def test_what_attackers_send() -> None:
    moves = np.array([[7.0, 7], [1, 2], [2, 2], [3, 5], [9, 9]])
    found = forged({"name": "sign_flip", "attackers": [4, 0], "scale": 2.0}, moves)
    np.testing.assert_allclose(found, [[-14, -14], *moves[1:4], [-18, -18]])
    found = forged({"name": "ipm", "attackers": [0, 4], "scale": 0.5}, moves)
    np.testing.assert_allclose(found, [[-1, -1.5], *moves[1:4], [-1, -1.5]])
    found = forged({"name": "alie", "attackers": [0, 4], "deviations": 2.0}, moves)
    np.testing.assert_allclose(found[[0, 4]], [[0, 3 - 2 * 3**0.5]] * 2, atol=1e-6)
    keys = jax.vmap(lambda i: jax.random.key_data(jax.random.key(i)))(jnp.arange(5))
    wide = np.ones((5, 10_000))
    found = forged({"name": "noise", "attackers": 2, "scale": 3.0}, wide, keys=keys)
    np.testing.assert_allclose(found[:2].std(axis=1), 3, rtol=0.05)
    assert abs(np.corrcoef(found[:2])[0, 1]) < 0.05
    np.testing.assert_array_equal(found[2:], wide[2:])


@pytest.mark.parametrize(("n", "m", "z"), [(25, 5, 0.253347), (20, 4, 0.157311), (50, 12, 0.336038), (10, 2, 0)])
def test_how_far_off_attackers_can_hide(n: int, m: int, z: float) -> None:
    assert robust.attacks.hidden(n, m) == pytest.approx(z, abs=1e-6)


@pytest.mark.slow
def test_who_learns_from_wrong_labels_learns_the_opposite() -> None:
    def trained(attack: dict[str, Any]) -> Experiment:
        logistic = {"name": "logistic", "l2": 0.0, "optimum": False}
        return experiment("averaging", workers=2, model=logistic, data=blobs(), attack=attack, window=3)

    honest, one, both = (
        train(trained({"name": "label_flip", "attackers": who}), [0, 1] * 10).losses[-1] for who in ([], [1], [0, 1])
    )
    assert honest < one < both


REFUSED = [
    ("fold=median optimizer=adag", "needs several commits"),
    ("fold=median optimizer=synchronous workers=1", "needs several commits"),
    ("fold=krum optimizer=easgd", "an elastic server answers each worker by itself"),
    ("fold=median optimizer=dpsgd topology=ring", "it is decentralized"),
    ("fold=median optimizer=omnivore", "of one group of workers each"),
    ("fold=krum optimizer=averaging", "4 messages make an update, and it needs 5"),
    ("fold=trimmed_mean fold.faulty=2 optimizer=averaging", "it needs 5 to leave a majority"),
    ("fold=median optimizer=diloco compression=sign", "set compression=none"),
    ("attack=sign_flip optimizer=averaging", "set attack.attackers to their number"),
    ("attack=sign_flip optimizer=averaging attack.attackers=5", "attack.attackers=5: no such workers, there are 4"),
    ("attack=sign_flip optimizer=averaging attack.attackers=[1,4]", "no such workers, the last one is 3"),
    ("attack=sign_flip optimizer=averaging attack.attackers=[1,1]", "must be a number of workers, or a list"),
    ("attack=alie optimizer=averaging attack.attackers=3", "are a majority, which need not hide"),
    ("attack=ipm optimizer=adag attack.attackers=1", "needs several commits"),
]


@pytest.mark.slow
@pytest.mark.parametrize(("overrides", "said"), REFUSED)
def test_what_does_not_fit_is_refused_in_a_line(overrides: str, said: str) -> None:
    with pytest.raises(ConfigError) as error:
        validate(compose(overrides))
    (line,) = error.value.problems
    assert said in line
    assert line.startswith(overrides.split(" ")[0])


@pytest.mark.slow
def test_compressed_replies_leave_messages_as_they_are() -> None:
    chosen = "optimizer=diloco fold=median attack=sign_flip attack.attackers=1 compression=both"
    validate(compose(f"{chosen} compression@compression.commits=none"))
    with pytest.raises(ConfigError, match="needs uncompressed messages"):
        validate(compose(chosen))


@pytest.mark.slow
def test_a_rule_that_needs_each_message_takes_no_fold() -> None:
    def spread(commits: Commits, state: Any, center: Any) -> Any:
        square = jax.tree.map(lambda m: m**2, commits.message)
        return averaging.server.update(commits._replace(message=square), state, center)

    averaging = build_rules(validate(compose("optimizer=averaging")), optax.identity())
    chosen = experiment("averaging", workers=4)
    assert properties.apart(chosen.with_method(optimizer=averaging)) is None
    odd = averaging._replace(server=averaging.server._replace(update=spread))
    assert "not their sum" in (properties.apart(chosen.with_method(optimizer=odd)) or "")
