"""The optimum of penalised linear models and of factorisations, and how far from it a center is."""

from pathlib import Path
from typing import Any

import numpy as np
import pytest
from scipy.optimize import minimize
from scipy.special import expit, log_softmax, softmax

import distopt
from distopt import datasets, models
from distopt.datasets import Dataset
from distopt.datasets.dataset import classified
from distopt.errors import ConfigError, DataError
from distopt.rules import Params
from distopt.tasks.optima import Objective, Vector, convex
from distopt.training.evaluation import optimum
from distopt.training.evaluation.optimum import Known
from tests.small import experiment

RNG = np.random.default_rng(0)
X = RNG.normal(size=(240, 6)).astype(np.float32)
CLASS = (X @ RNG.normal(size=(6, 3)) + RNG.gumbel(size=(240, 3))).argmax(axis=1).astype(np.int32)
HOLDS = (X @ RNG.normal(size=(6, 2)) + RNG.logistic(size=(240, 2)) > 0).astype(np.int8)
TARGET = (X @ RNG.normal(size=6) + RNG.normal(size=240)).astype(np.float32)
L2 = 0.05
OF = {
    "classes": classified("npz", (X, CLASS), (X, CLASS), 3),
    "labels": Dataset("npz", (X, HOLDS), (X, HOLDS), (6,), 2, "labels"),
    "numbers": Dataset("npz", (X, TARGET), (X, TARGET), (6,), 1, "numbers"),
}
MATRIX: dict[str, Any] = {"name": "matrix", "rows": 7, "columns": 5, "spectrum": [4.0, 2.0, 1.0], "seed": 0}
FACTORS: dict[str, Any] = {"name": "factorisation", "rank": 2, "l2": 0.0, "bias": False, "optimum": True}


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Keep optima in a folder of the test, and forget those of other tests."""
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setattr(optimum, "_found", {})
    return tmp_path / "cache" / "distopt" / "optima"


def known(data: Dataset, model: dict[str, Any]) -> Known:
    settings = {"dataset": {"name": data.name, "partition": "iid"}, "workers": 1, "batch_size": 1}
    return Known(experiment("averaging", data=data, model=model, **settings))


def linear(kind: str) -> dict[str, Any]:
    return {"name": "linear" if kind == "numbers" else "logistic", "l2": L2, "optimum": True}


def loss(kind: str, outputs: np.ndarray) -> float:
    if kind == "classes":
        return -log_softmax(outputs, axis=1)[np.arange(240), CLASS].mean()
    if kind == "labels":
        return np.logaddexp(0, np.where(HOLDS == 1, -outputs, outputs)).sum(axis=1).mean()
    return ((outputs[:, 0] - TARGET.astype(np.float64)) ** 2).mean() / 2


def slope(kind: str, outputs: np.ndarray) -> np.ndarray:
    if kind == "classes":
        return softmax(outputs, axis=1) - np.eye(3)[CLASS]
    return expit(outputs) - HOLDS if kind == "labels" else outputs - TARGET[:, None].astype(np.float64)


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["classes", "labels", "numbers"])
def test_the_optimum_is_that_of_scipy(kind: str) -> None:
    far, x, outputs = known(OF[kind], linear(kind)), X.astype(np.float64), OF[kind].classes

    def tree(theta: np.ndarray) -> dict[str, Any]:
        return {"params": {"bias": theta[:outputs], "kernel": theta[outputs:].reshape(6, outputs)}}

    def objective(theta: np.ndarray) -> tuple[float, np.ndarray]:
        bias, kernel = tree(theta)["params"].values()
        found = x @ kernel + bias
        error = slope(kind, found) / 240
        value = loss(kind, found) + L2 / 2 * (kernel**2).sum()
        return value, np.concatenate([error.sum(axis=0), (x.T @ error + L2 * kernel).ravel()])

    exact = {"maxiter": 1000, "ftol": 0, "gtol": 1e-10}
    found = minimize(objective, np.ones(7 * outputs), jac=True, method="L-BFGS-B", options=exact)
    assert far.optimum.value == pytest.approx(found.fun, rel=1e-13)
    point = far.optimum.point
    assert point is not None
    assert np.linalg.norm(objective(point)[1]) < 1e-12
    away = far(tree(found.x))
    assert away["distance_to_optimum"] < 1e-7
    assert abs(away["suboptimality"]) < 1e-13
    moved = far(tree(found.x + 0.1 * np.eye(7 * outputs)[-1]))
    assert moved["distance_to_optimum"] == pytest.approx(0.1, rel=1e-5)
    assert moved["suboptimality"] == pytest.approx(objective(found.x + 0.1 * np.eye(7 * outputs)[-1])[0] - found.fun)


def test_of_classes_a_constant_on_all_intercepts_makes_no_distance() -> None:
    far = known(OF["classes"], linear("classes"))
    point = far.optimum.point
    assert point is not None
    params: Params = {"params": {"bias": point[:3] + 7, "kernel": point[3:].reshape(6, 3)}}
    assert far(params)["distance_to_optimum"] == pytest.approx(0, abs=1e-12)
    assert far(params)["suboptimality"] == pytest.approx(0, abs=1e-14)


@pytest.mark.slow
def test_an_optimum_is_kept_and_checked(folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    first, again = (known(OF["classes"], linear("classes")) for _ in range(2))
    assert first.optimum is again.optimum  # in this process
    (file,) = folder.iterdir()
    starts: list[Vector] = []

    def noted(objective: Objective, *rest: Any) -> Any:
        starts.append(objective.start)
        return convex(objective, *rest)

    monkeypatch.setattr(models.ridge, "convex", noted)
    for content in (None, np.full(21, 0.5), np.full(4, 0.5), np.full(21, np.nan)):
        if content is not None:
            np.savez(file, point=content)
        optimum._found.clear()
        found = known(OF["classes"], linear("classes")).optimum
        assert found.value == pytest.approx(first.optimum.value, rel=1e-14)
    file.write_bytes(b"no archive")
    optimum._found.clear()
    known(OF["classes"], linear("classes"))
    np.testing.assert_array_equal(starts[0], first.optimum.point)
    assert [start[0] for start in starts[1:]] == [0.5, 0, 0, 0]
    known(classified("npz", (X, CLASS[::-1].copy()), (X, CLASS), 3), linear("classes"))
    assert len(list(folder.iterdir())) == 2


@pytest.mark.slow
def test_a_task_in_chunks_has_the_same_objective() -> None:
    task = models.build(linear("classes"), (6,), 3)
    whole, parts = (Objective(task._replace(at_once=size), (X, CLASS)) for size in (240, 100))
    theta, p = RNG.normal(size=21), RNG.normal(size=21)
    assert parts.value(theta) == pytest.approx(whole.value(theta), rel=1e-14)
    np.testing.assert_allclose(parts.gradient(theta), whole.gradient(theta), rtol=1e-12)
    np.testing.assert_allclose(parts.curvature(theta, p), whole.curvature(theta, p), rtol=1e-12)
    near = (whole.gradient(theta + 1e-5 * p) - whole.gradient(theta - 1e-5 * p)) / 2e-5
    np.testing.assert_allclose(whole.curvature(theta, p), near, rtol=1e-6, atol=1e-9)
    slopes = (whole.value(theta + 1e-5 * p) - whole.value(theta - 1e-5 * p)) / 2e-5
    assert whole.gradient(theta) @ p == pytest.approx(slopes, rel=1e-8)


@pytest.mark.slow
@pytest.mark.parametrize("l2", [0.0, 0.03])
def test_the_best_product_is_that_of_eckart_and_young(l2: float) -> None:
    data = datasets.load({**MATRIX, "partition": "contiguous", "alpha": 1.0})
    assert data
    far = known(data, {**FACTORS, "l2": l2})
    m = data.train[2].reshape(7, 5).astype(np.float64)
    left, spectrum, right = np.linalg.svd(m)
    np.testing.assert_allclose(spectrum, [4, 2, 1, 0, 0], atol=1e-6)
    if l2 == 0:
        assert far.optimum.value == pytest.approx((1**2) / 2 / 35, rel=1e-6)
    root = np.sqrt(np.maximum(spectrum[:2] - l2 * 35, 0))
    user, item = left[:, :2] * root, right[:2].T * root
    turn = np.linalg.qr(RNG.normal(size=(2, 2)))[0]
    away = far({"item": {"factors": item @ turn}, "user": {"factors": user @ turn}})
    assert away["suboptimality"] == pytest.approx(0, abs=1e-14)
    assert away["distance_to_optimum"] == pytest.approx(0, abs=1e-12)
    for _ in range(20):
        near = [side + 0.01 * RNG.normal(size=side.shape) for side in (item, user)]
        away = far({"item": {"factors": near[0]}, "user": {"factors": near[1]}})
        assert away["suboptimality"] > 0
        assert away["distance_to_optimum"] > 0


@pytest.mark.slow
def test_whole_ranks_and_ties() -> None:
    data = datasets.load({**MATRIX, "spectrum": [2.0, 2.0, 2.0], "partition": "contiguous", "alpha": 1.0})
    assert data
    zeros = {name: {"factors": np.zeros((size, 3))} for name, size in (("user", 7), ("item", 5))}
    all_of_it = known(data, {**FACTORS, "rank": 3})
    assert all_of_it.optimum.value == pytest.approx(0, abs=1e-13)
    assert all_of_it(zeros)["distance_to_optimum"] == pytest.approx(12**0.5)
    exact = data._replace(train=(*data.train[:2], np.eye(7, 5, dtype=np.float32).ravel()))
    assert np.isnan(known(exact, {**FACTORS, "rank": 3})(zeros)["distance_to_optimum"])


@pytest.mark.slow
def test_a_run_gets_there(tmp_path: Path) -> None:
    rules = ["launcher=sim", "optimizer=averaging", "optimizer.window=1", "workers=2", "local=sgd", "evaluate.points=3"]
    sizes = ["dataset=matrix", "dataset.rows=8", "dataset.columns=6", "dataset.spectrum=[4,2,1]", "batch_size=24"]
    model = ["model=factorisation", "model.rank=2", "model.bias=false", "model.optimum=true", "epochs=null"]
    run = distopt.run(
        [*rules, *sizes, *model, "local.learning_rate=3", "steps=600", "budget=per_worker", f"output={tmp_path}"]
    )
    first, *_, last = run.evals.to_dict("records")
    assert run.info["optimum"] == pytest.approx(1 / 2 / 48, rel=1e-6)
    assert abs(last["suboptimality"]) < 1e-8 < 1e-3 < first["suboptimality"]
    assert last["distance_to_optimum"] < 1e-3 < first["distance_to_optimum"]
    assert run.commits.groupby("worker")["samples"].sum().tolist() == [14400, 14400]


@pytest.mark.slow
def test_members_of_an_ensemble_are_judged_by_the_best(tmp_path: Path) -> None:
    rules = ["launcher=sim", "optimizer=ensemble", "workers=2", "local=sgd", "evaluate.points=1", "epochs=null"]
    data = ["model=quadratics", "dataset=quadratics", "dataset.curvatures=[1,2]", "dataset.optima=[0,3]"]
    run = distopt.run([*rules, *data, "batch_size=1", "steps=300", "local.learning_rate=0.1", f"output={tmp_path}"])
    last = run.evals.iloc[-1]
    assert last["distance_to_optimum"] == pytest.approx(1, abs=1e-4)  # from 3, where one member ends, to 2
    assert last["suboptimality"] == pytest.approx(1.5 / 2, abs=1e-4)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("data", "model", "words"),
    [
        (OF["classes"], {**linear("classes"), "l2": 0.0}, r"model\.optimum=true: without model\.l2 > 0"),
        (OF["classes"], {**linear("classes"), "optimum": 1}, r"model\.optimum=1 must be true or false"),
        (OF["classes"]._replace(classes=4), linear("classes"), r"class 3 has no training sample"),
        (OF["labels"]._replace(train=(X, 0 * HOLDS)), linear("labels"), r"label 0 is the same in all"),
        (OF["classes"]._replace(train=(X * 1e9, CLASS)), {**linear("classes"), "l2": 1e-9}, r"the gradient stays at"),
    ],
)
def test_where_there_is_no_optimum(data: Dataset, model: dict[str, Any], words: str) -> None:
    with pytest.raises(ConfigError, match=words) as caught:
        known(data, model)
    assert "\n" not in str(caught.value)


@pytest.mark.slow
def test_what_a_teacher_says_has_no_known_optimum(tmp_path: Path) -> None:
    settings = ["launcher=sim", "workers=2", "epochs=1", "evaluate.points=1", f"output={tmp_path}", "local=sgd"]
    run = distopt.run([*settings, "model=logistic"])
    own = ["model=logistic", "model.l2=0.01", "model.optimum=true", f"teacher={run.folder}"]
    with pytest.raises(ConfigError, match=r"teacher=.*: what is learnt from it has no known optimum; leave it out"):
        distopt.run([*settings, *own])


def test_factorisations_without_a_known_optimum() -> None:
    data = datasets.load({**MATRIX, "partition": "contiguous", "alpha": 1.0})
    assert data
    with pytest.raises(ConfigError, match=r"known only where every user has rated every item once, 35 .* 34"):
        known(data._replace(train=tuple(column[1:] for column in data.train)), FACTORS)
    with pytest.raises(ConfigError, match=r"model\.optimum=true: known only of ratings without biases"):
        known(data, {**FACTORS, "bias": True})
    with pytest.raises(ConfigError, match=r"model\.bias=false: to rank items they need a bias"):
        models.build({**FACTORS, "optimum": False}, (3, 3), 1, "ranking")
    with pytest.raises(DataError, match=r"dataset\.spectrum: has 3 singular values, and a matrix of 7 x 2 at most 2"):
        datasets.load({**MATRIX, "columns": 2})
    with pytest.raises(DataError, match=r"dataset\.spectrum=\[1, 0\] must be a list of numbers > 0"):
        datasets.load({**MATRIX, "spectrum": [1, 0]})
