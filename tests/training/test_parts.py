"""Trees in contiguous parts, and which optimizers can be cut like that."""

from typing import Any

import numpy as np
import pytest

from distopt.training.checks.properties import inseparable
from distopt.training.server.parts import cut, divide, join
from tests.small import SGD, experiment

TREE = {"a": np.arange(6.0).reshape(2, 3), "b": np.array(6.0), "c": np.arange(7.0, 12.0), "d": np.empty((0, 2))}
DECAYED = SGD | {"weight_decay": 1e-4, "decayed": ["x"]}


@pytest.mark.parametrize("count", [1, 2, 5, 12])
def test_parts_are_of_equal_size_and_make_the_tree(count: int) -> None:
    parts = divide(TREE, count)
    pieces = [cut(TREE, part) for part in parts]
    flat = [np.concatenate(each) for each in pieces]
    np.testing.assert_array_equal(np.concatenate(flat), np.arange(12.0))
    sizes = [each.size for each in flat]
    assert max(sizes) - min(sizes) <= 1
    whole = join(pieces, TREE)
    assert whole.keys() == TREE.keys()
    for name, leaf in TREE.items():
        np.testing.assert_array_equal(whole[name], leaf)
        assert whole[name].shape == leaf.shape


@pytest.mark.slow
@pytest.mark.parametrize(
    ("optimizer", "settings", "top", "words"),
    [
        ("adag", {"gamma": 1.0, "form": "weight"}, {}, None),
        ("adag", {"gamma": 1.0, "form": "norm"}, {}, "needs all parameters at once"),
        ("dynsgd", {"weighting": "delay_plus_one"}, {}, None),
        ("hogwild", {"torn": 0.5}, {}, "fetch the center before each commit"),
        ("averaging", {}, {"fold": {"name": "krum", "faulty": 0}}, "with fold=krum needs all parameters"),
        ("averaging", {}, {"local": DECAYED}, None),
        ("synchronous", {}, {"local": DECAYED}, "local.decayed needs whole arrays"),
    ],
)
def test_rules_that_need_more_than_a_part_are_found(
    optimizer: str, settings: dict[str, object], top: dict[str, Any], words: str | None
) -> None:
    found = inseparable(experiment(optimizer, settings=settings, workers=3, **top))
    assert found is None if words is None else words in str(found)
