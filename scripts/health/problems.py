"""The problems that are trained. Those of `CALIBRATION` set the thresholds, and those of `HELD_OUT` test them."""

from pathlib import Path
from typing import NamedTuple

import numpy as np
import pandas as pd
from sklearn import datasets

ADAM_RATES = (1e-5, 3e-4, 1e-3, 3e-3, 0.02, 0.3)
LINEAR_RATES = (1e-4, 1e-3, 5e-3, 0.02, 0.1, 3.0)
SGD_RATES = (1e-5, 1e-3, 5e-3, 0.02, 0.08, 0.3)
GPT = "model=gpt model.width=16 model.layers=1 model.heads=2 dataset.context=16 batch_size=8 evaluate.samples=256"
ROTATED = "dataset.curvatures=null dataset.optima=null dataset.functions=4 dataset.dimension=10 dataset.rotated=true"


class Problem(NamedTuple):
    """A model with its data, and learning rates from far too low to far too high."""

    overrides: str  # `{tables}` stands for the folder of `write_tables`
    rates: tuple[float, ...] = ADAM_RATES
    workers: int = 4


CALIBRATION = {
    "digits": Problem("dataset=digits"),
    "words": Problem("dataset=zipf model=logistic", LINEAR_RATES),
    "rare_linear": Problem("dataset.file={tables}/rare.csv model=logistic", LINEAR_RATES),
    "diabetes": Problem("dataset.file={tables}/diabetes.csv dataset.kind=numbers"),
    "friedman3": Problem("dataset.file={tables}/friedman3.csv dataset.kind=numbers"),
    "pydoc": Problem(f"dataset=pydoc dataset.validation_fraction=0.01 {GPT}", workers=2),
    "noisy_quadratic": Problem("dataset=none model=quadratic model.noise=0.3 local=sgd", SGD_RATES),
    "booth": Problem("dataset=none model=booth local=sgd", SGD_RATES),
    "fashion": Problem("dataset=fashion_mnist model.hidden=[16] held_out=validation evaluate.samples=2000"),
    "cancer": Problem("dataset.file={tables}/cancer.csv"),
    "imbalanced": Problem("dataset.file={tables}/imbalanced.csv"),
    "friedman1": Problem("dataset.file={tables}/friedman1.csv dataset.kind=numbers"),
    "linear": Problem("dataset.file={tables}/linear.csv dataset.kind=numbers model=linear", LINEAR_RATES),
    "austen": Problem(f"dataset=austen dataset.validation_fraction=0.001 {GPT}", workers=2),
    "quadratics": Problem("dataset=quadratics model=quadratics model.noise=0.5 local=sgd batch_size=1", SGD_RATES),
    "matrix": Problem("dataset=matrix model=factorisation dataset.partition=iid"),
}
HELD_OUT = {
    "wine": Problem("dataset.file={tables}/wine.csv model=logistic model.l2=0.01", LINEAR_RATES),
    "moons": Problem("dataset.file={tables}/moons.csv"),
    "skewed": Problem("dataset.file={tables}/skewed.csv"),
    "noisy_labels": Problem("dataset.file={tables}/noisy_labels.csv"),
    "friedman2": Problem("dataset.file={tables}/friedman2.csv dataset.kind=numbers"),
    "uncorrelated": Problem("dataset.file={tables}/uncorrelated.csv dataset.kind=numbers model=linear", LINEAR_RATES),
    "descriptions": Problem(f"dataset=text dataset.file={{tables}}/descriptions.txt {GPT}", workers=2),
    "rotated": Problem(
        f"dataset=quadratics {ROTATED} model=quadratics model.start=3 local=sgd batch_size=1", SGD_RATES
    ),
}
PROBLEMS = CALIBRATION | HELD_OUT


def write_tables(folder: Path) -> None:
    """Write the files that the problems read: data sets of scikit-learn, and synthetic ones."""
    noise = np.random.default_rng(0).normal(size=(4000, 8))
    tables = {
        "rare": (noise, noise[:, 0] * noise[:, 1] > 1),  # no linear model beats the class frequencies
        "diabetes": datasets.load_diabetes(return_X_y=True),
        "cancer": datasets.load_breast_cancer(return_X_y=True),
        "imbalanced": datasets.make_classification(4000, n_informative=6, weights=[0.93], random_state=0),
        "friedman1": datasets.make_friedman1(3000, noise=1.0, random_state=0),
        "friedman3": datasets.make_friedman3(3000, noise=0.05, random_state=0),
        "linear": datasets.make_regression(2000, 30, noise=30.0, random_state=0),
        "wine": datasets.load_wine(return_X_y=True),
        "moons": datasets.make_moons(2000, noise=0.3, random_state=0),
        "skewed": datasets.make_blobs([2500, 400, 100], 5, cluster_std=6.0, random_state=0),
        "noisy_labels": datasets.make_classification(800, n_informative=5, n_classes=3, flip_y=0.2, random_state=0),
        "friedman2": datasets.make_friedman2(2000, noise=100.0, random_state=0),
        "uncorrelated": datasets.make_sparse_uncorrelated(1500, random_state=0),
    }
    folder.mkdir(parents=True, exist_ok=True)
    for name, (features, targets) in tables.items():
        table = pd.DataFrame(features).add_prefix("x").assign(target=targets)
        table.to_csv(folder / f"{name}.csv", index=False, float_format="%.6g")
    loaders = datasets.load_iris, datasets.load_wine, datasets.load_digits, datasets.load_breast_cancer
    (folder / "descriptions.txt").write_text("".join(load().DESCR for load in loaders), encoding="utf-8")
