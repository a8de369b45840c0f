"""Every optimizer: the shipped contract suite, and short runs on real data. A new optimizer is a new row."""

import inspect
from pathlib import Path
from typing import Any

import numpy as np
import optax
import pytest

import distopt
from distopt import config, optimizers
from distopt.optimizers import GIVEN, LAUNCHER_SETTINGS
from distopt.runs.results import Run
from distopt.testing import check
from tests.optimizers.defaults import from_yaml

#: optimizer -> settings that suit three workers on small problems, besides those of its YAML
TABLE: dict[str, dict[str, Any]] = {
    "sequential": {},
    "synchronous": {},
    "averaging": {},
    "easgd": {"elastic_learning_rate": 0.02},
    "downpour": {},
    "zealous": {},
    "dynsgd": {},
    "aeasgd": {"elastic_learning_rate": 0.02, "equilibrium": "relative"},
    "agn": {},
    "adag": {"gamma": 1e-3},
    "eamsgd": {"elastic_learning_rate": 0.02, "momentum": 0.5},
    "fedopt": {},
    "fedavg": {},
    "fedadam": {},
    "fedyogi": {},
    "fedadagrad": {},
    "slowmo": {},
    "diloco": {},
    "async_diloco": {"dynamic": True},
    "post_local": {"warmup": 2},
    "delay_adaptive": {},
    "softsync": {},
    "dcasgd": {},
    "gap_aware": {},
    "dana": {"momentum": 0.5},
    "fedasync": {},
    "fedbuff": {"buffer": 2},
    "rennala": {},
    "ringmaster": {},
    "gem": {},
    "hogwild": {},
    "ssp": {"bound": 1},
    "backup": {},
    "omnivore": {"momentum": -0.2},
    "ensemble": {},
    "sandblaster": {"portions": 3},
    "rescaled": {},
    "iag": {},
    "ace": {},
    "ca2fl": {"buffer": 2},
    "scaffold": {},
    "fednova": {"momentum": 0.5},
    "fedprox": {},
    "ringleader": {},
    "dpsgd": {},
    "adpsgd": {},
    "d2": {},
    "exact_diffusion": {},
    "gradient_tracking": {},
    "sgp": {"overlap": 1},
    "choco": {},
    "gossip_pga": {"period": 2},
    "noloco": {},
    "hierarchical": {"regions": 1, "period": 2},
    "halos": {"regions": 1, "period": 2, "refresh": 2, "learning_rate": 0.5, "momentum": 0.5},
}


def test_every_optimizer_has_a_row() -> None:
    assert set(TABLE) == set(config.choices("optimizer"))


@pytest.mark.slow
@pytest.mark.parametrize("name", TABLE)
def test_contract(name: str) -> None:
    check(optimizers.factory(name), **from_yaml(name) | TABLE[name])


@pytest.mark.parametrize("name", TABLE)
def test_yaml_has_the_settings_of_the_factory(name: str) -> None:
    parameters = set(inspect.signature(optimizers.factory(name)).parameters)
    assert set(from_yaml(name)) == parameters - GIVEN | LAUNCHER_SETTINGS


@pytest.mark.parametrize("name", TABLE)
def test_it_says_what_it_commits(name: str) -> None:
    built = optimizers.build(from_yaml(name), optax.identity(), workers=3)
    assert built.worker.sends is not None or built.peers is not None


@pytest.fixture(scope="module", params=TABLE)
def runs(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> list[Run]:
    """An optimizer's runs with the seeds 0, 0 and 1: some four hundred samples per worker on the digits."""
    name, output = request.param, tmp_path_factory.mktemp(request.param)
    overrides = ["launcher=sim", "model=logistic", "local.learning_rate=0.3", f"output={output}"]
    overrides += [f"optimizer={name}", "workers=3", "epochs=1", "evaluate.points=1"]
    if name == "fednova":  # whose momentum is that of the inner optimizer
        overrides += ["local=momentum", f"local.momentum={TABLE[name]['momentum']}", "local.on_pull=reset"]
    else:
        overrides += ["local=sgd"]
    settings = config.validate(config.compose(overrides))
    settings["optimizer"] = from_yaml(name) | TABLE[name] | {"window": 3}
    return [distopt.run(settings | {"seed": seed}) for seed in (0, 0, 1)]


def center(run: Run) -> dict[str, bytes]:
    with np.load(Path(run.folder) / "model.npz") as arrays:
        return {key: array.tobytes() for key, array in arrays.items()}


@pytest.mark.slow
def test_loss_falls_on_digits(runs: list[Run]) -> None:
    for run in runs:
        loss = run.evals.loc[run.evals["split"] == "validation", "loss"].to_numpy()
        assert run.status == "done"
        assert loss[-1] < 0.95 * loss[0]


@pytest.mark.slow
def test_the_seed_decides_every_bit(runs: list[Run]) -> None:
    first, again, other = runs
    assert center(first) == center(again)
    assert center(first) != center(other)
    assert first.commits.equals(again.commits)


@pytest.mark.parametrize(
    ("name", "settings", "word"),
    [
        ("adag", {"gamma": 0}, "gamma=0"),
        ("adag", {"gamma": "much"}, "gamma=much"),
        ("adag", {}, "gamma"),
        ("easgd", {"rho": -1.0, "elastic_learning_rate": 0.1}, "rho=-1"),
        ("aeasgd", {"rho": 1.0, "elastic_learning_rate": float("nan")}, "elastic_learning_rate=nan"),
        ("agn", {"gamma": 1.0}, "gamma"),
        ("agn", {"commit": "sum"}, "commit=sum must be one of delta, gradient"),
        ("downpour", {"server": {"name": "adagrad"}}, "learning_rate"),
        ("downpour", {"server": {"name": "adagrade", "learning_rate": 0.1}}, "server.name=adagrade"),
        ("dynsgd", {"weighting": "none"}, "delay_plus_one"),
        ("downpour", {"warm_start": -1}, "warm_start=-1 must be a whole number >= 0"),
        (
            "easgd",
            {"rho": 0, "elastic_learning_rate": 0.1, "equilibrium": "relative"},
            "equilibrium=relative needs rho",
        ),
        ("post_local", {"warmup": 1.5}, "warmup=1.5"),
        ("zealous", {"explore": 1}, "explore=1 must be true or false"),
        ("eamsgd", {"rho": 1, "elastic_learning_rate": 1, "momentum": 1, "synchronous": True}, "momentum=1 .* < 1"),
        ("fedasync", {"mixing": 1.5, "weighting": "constant", "exponent": 1, "hinge": 1}, "mixing=1.5 .* <= 1"),
        ("fedbuff", {"buffer": 2.5, "learning_rate": 1, "exponent": 0}, "buffer=2.5 must be a whole number"),
        ("fedopt", {"server": {"name": "adam"}}, "learning_rate"),
        ("ringmaster", {"threshold": 0}, "threshold=0 must be a whole number >= 1 or null"),
        ("rescaled", {"limit": 0.5}, "limit=0.5 must be at least 1"),
        ("iag", {"forget_after": 0}, "forget_after=0 must be a whole number >= 1 or null"),
        ("ringleader", {"forget_after": 2.5}, "forget_after=2.5 must be a whole number"),
        ("ca2fl", {"buffer": 0, "learning_rate": 1}, "buffer=0 must be a whole number >= 1"),
        ("fednova", {"momentum": 1, "dynamic": True}, "momentum=1 .* < 1"),
        ("fedprox", {"proximal": -1}, "proximal=-1"),
        ("dpsgd", {"order": "act"}, "order=act must be one of atc, cta"),
        ("sgp", {"overlap": -1}, "overlap=-1 must be a whole number >= 0"),
        ("choco", {"gamma": -1, "order": "code", "encoder": {"name": "sign"}}, "gamma=-1"),
        ("choco", {"gamma": 1, "order": "code", "encoder": "sign"}, "encoder=sign must have the name of a compression"),
        ("choco", {"gamma": 1, "order": "code", "encoder": {"name": "bits"}}, "encoder: name=bits: no such method"),
        ("gossip_pga", {"period": 0}, "period=0 must be a whole number >= 1 or null"),
        ("noloco", {"learning_rate": 1, "momentum": 1}, "momentum=1 .* < 1"),
        ("adagrad", {}, "distopt list optimizers"),
    ],
)
def test_senseless_settings_are_refused(name: str, settings: dict[str, Any], word: str) -> None:
    from distopt.errors import ConfigError
    from distopt.optimizers import local

    sgd = local.build({"name": "sgd", "learning_rate": 0.1})
    with pytest.raises(ConfigError, match=word):
        optimizers.build({"name": name, "window": 1, **settings}, sgd)
