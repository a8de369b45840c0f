"""Small data sets of each kind of task."""

from collections.abc import Callable
from pathlib import Path

import numpy as np
import pandas as pd
from sklearn.datasets import dump_svmlight_file

RNG = np.random.default_rng(0)
N, D = 300, 40
X = np.where(RNG.random((N, D)) < 0.15, 1 + RNG.random((N, D)), 0)
W = RNG.normal(size=(D, 3))


def svmlight(folder: Path, y: object, kind: str, model: str) -> list[str]:
    dump_svmlight_file(X, y, str(folder / "t.svm"), multilabel=kind == "labels")
    file = f"dataset.file={folder / 't.svm'}"
    return ["dataset=svmlight", file, f"dataset.kind={kind}", f"dataset.features={D}", f"model={model}"]


def numbers(folder: Path) -> list[str]:
    return [*svmlight(folder, X @ W[:, 0], "numbers", "mlp"), "model.hidden=[8]", "model.norm=batch"]


def several_labels(folder: Path) -> list[str]:
    return [
        *svmlight(folder, (X @ W > 0.5).astype(int), "labels", "wide_deep"),
        "model.embedding=4",
        "model.hidden=[8]",
    ]


def one_label(folder: Path) -> list[str]:
    table = pd.DataFrame(X[:, :6]).rename(columns=str).assign(label=(X[:, :6] @ W[:6, 0] > 0).astype(int))
    table.to_csv(folder / "t.csv", index=False)
    return ["dataset=csv", f"dataset.file={folder / 't.csv'}", "dataset.kind=labels", "model=mlp", "model.hidden=[8]"]


def ratings(folder: Path) -> list[str]:
    user, item = np.nonzero(RNG.random((30, 20)) < 0.6)
    values = RNG.normal(size=30)[user] + RNG.normal(size=20)[item]
    pd.DataFrame({"user": user, "item": item, "rating": values}).to_csv(folder / "t.csv", index=False)
    return ["dataset=ratings", f"dataset.file={folder / 't.csv'}", "model=factorisation", "model.rank=2"]


Make = Callable[[Path], list[str]]
