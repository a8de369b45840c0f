"""An export tells how to apply it to raw samples, and nothing about the machine that wrote it."""

import numpy as np
import pandas as pd
import pytest
from safetensors.numpy import load_file
from sklearn.datasets import load_digits

import distopt
from tests.trained.exports import predictions

pytestmark = pytest.mark.slow

NET = """
import flax.linen as nn

def net(num_classes, notes=()):
    return nn.Dense(num_classes)
"""
SMALL = "model=./dense.py launcher=sim optimizer=sequential workers=1 steps=5 evaluate.points=1"


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "dense.py").write_text(NET)


def by_hand(run, x):
    weights = load_file(file := run.export())
    return predictions(file, x, model=lambda x: x @ weights["kernel"] + weights["bias"])


def test_pixels_are_scaled_whitened_and_flattened_and_no_folder_is_named(tmp_path):
    run, x = distopt.run(f"{SMALL} dataset.whiten=0.1 model.notes=[{tmp_path}/a.txt]"), load_digits().images[:99]
    assert (by_hand(run, x) == run.predict(x)).all()
    written = run.export().read_bytes()
    assert b"dense.py:net" in written
    assert tmp_path.name.encode() not in written


@pytest.mark.parametrize("columns", [["size", "same", "age"], ["size", "town", "same", "sold", "age"]])
def test_a_table_is_filled_encoded_and_standardized_and_the_target_gets_its_units(columns):
    rng = np.random.default_rng(0)
    table = pd.DataFrame({"size": rng.normal(90, 20, 60), "age": rng.normal(30, 9, 60), "same": 1.5})
    table = table.assign(town=rng.choice(["Ghent", "New York", "Oslo"], 60), sold=rng.choice(["yes", "no"], 60))
    table.loc[::7, ["age", "town"]] = np.nan
    table[columns].assign(price=rng.normal(300, 40, 60)).to_csv("homes.csv", index=False)
    run = distopt.run(f"{SMALL} dataset=csv dataset.file=homes.csv dataset.label=price dataset.kind=numbers")
    np.testing.assert_allclose(by_hand(run, table), run.predict(table), rtol=1e-5)
