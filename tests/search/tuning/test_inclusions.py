"""Every declared inclusion relation holds: with its overrides a method computes what the simpler one does."""

from pathlib import Path

import numpy as np
import pytest
import yaml

import distopt
from distopt.config.spaces import declared
from distopt.schema.overrides import Overrides
from distopt.search.tuning.contenders import build_contenders
from distopt.search.tuning.special import reduced

SETUP = "experiment=study/functions workers=4 steps=12 evaluate.points=1 launcher.width=1 optimizer.window=3"
FILES = {
    path.stem: yaml.safe_load(path.read_text())
    for path in (Path(__file__).parents[3] / "conf/optimizer").glob("*.yaml")
}
RELATIONS = sorted(  # read without Hydra, which would take a minute of every collection
    f"{name}-{other}"
    for name, settings in FILES.items()
    for other, overrides in ((settings.get("tune") or {}).get("includes") or {}).items()
    if overrides
)


def test_no_relation_is_only_inherited():
    found = [
        f"{name}-{each.other}" for name in FILES for each in declared(Overrides.parse([f"optimizer={name}"])).includes
    ]
    assert sorted(found) == RELATIONS


def test_the_relations_cover_the_methods_of_the_thesis():
    assert {"agn-downpour", "adag-agn", "eamsgd-aeasgd", "diloco-averaging"} <= set(RELATIONS)
    assert len(RELATIONS) >= 26


@pytest.mark.slow
@pytest.mark.parametrize("key", RELATIONS)
def test_a_method_is_its_special_case(key, tmp_path):
    name, other = key.split("-")
    (relation,) = (each for each in declared(Overrides.parse([f"optimizer={name}"])).includes if each.other == other)
    inner = "local=sgd" if relation.when.get("local") == "sgd" else "local=adam"

    def final(optimizer, words):
        given = [*SETUP.split(), inner, "local.learning_rate=0.05", f"optimizer={optimizer}", *words.to_args()]
        with np.load(
            distopt.run([*Overrides.parse(given).to_args(), f"output={tmp_path}"]).folder / "model.npz"
        ) as model:
            return np.concatenate([each.ravel() for each in model.values()])

    assert final(name, relation.set) == pytest.approx(final(relation.other, relation.when), abs=2e-5)


@pytest.mark.slow
@pytest.mark.parametrize("key", RELATIONS)
def test_a_special_case_is_recognized_beside_the_users_inner_settings(key):
    name, other = key.split("-")
    (method,) = build_contenders(Overrides.parse(f"optimizer={name} local=adam local.b2=0.95"))
    (relation,) = (relation for relation in method.includes if relation.other == other)
    setting = reduced(method, Overrides(), relation)
    assert method.accepts(setting)
    assert (other in method.reduces_to(setting)) == ("local" not in relation.when)
