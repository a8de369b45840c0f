"""Quadratics, a different one for each worker: what optimizers do with them is known in closed form."""

from pathlib import Path
from typing import Any

import numpy as np
import pytest

import distopt
from distopt import datasets, models
from distopt.errors import ConfigError, DataError
from distopt.testing import train
from distopt.training.evaluation.optimum import Known
from tests.small import SGD, experiment

H, B = np.array([1.0, 2.0, 3.0, 4.0]), np.array([0.0, 1.0, 2.0, 3.0])
DRAWN = {"curvatures": None, "optima": None, "functions": None, "dimension": None}
SHAPE = {"name": "quadratics", "condition": 10.0, "spread": 1.0, "rotated": False, "seed": 0, "partition": "contiguous"}
FOUR = {**DRAWN, **SHAPE, "curvatures": H.tolist(), "optima": B.tolist()}
ADAGRAD = {
    "name": "adagrad",
    "learning_rate": 0.5,
    "b1": 0,
    "b2": 0.99,
    "eps": 0.001,
    "initial_accumulator_value": 1e-6,
}
MODEL = {"name": "quadratics", "start": 0.0, "noise": 0.0}
SIM = ["launcher=sim", "model=quadratics", "dataset=quadratics", "local=sgd", "batch_size=1", "epochs=null"]


def known(dataset: dict[str, Any] = FOUR, **changes: Any) -> tuple[datasets.Dataset, Known]:
    data = datasets.load({**dataset, **changes})
    assert data
    built = experiment("averaging", data=data, model=MODEL, batch_size=1, dataset={**dataset, **changes}, workers=1)
    return data, Known(built)


def end(optimizer: str, window: int, rounds: int, settings: dict[str, Any] | None = None) -> float:
    """Return where four workers end that commit in turn, with η = 0.1."""
    local, data = SGD | {"learning_rate": 0.1}, datasets.load(FOUR)
    built = experiment(
        *(optimizer,), window=window, data=data, model=MODEL, local=local, settings=settings, batch_size=1, dataset=FOUR
    )
    built = built.with_settings({"evaluate.every": 1000})
    return float(train(built, [0, 1, 2, 3] * rounds).center["x"][0])


@pytest.mark.slow
@pytest.mark.parametrize(("window", "biased"), [(1, 2.0), (5, 1.799330), (20, 1.548544)])
def test_averaging_ends_where_windows_pull_it(window: int, biased: float) -> None:
    """At Σ Gb / Σ G with G = 1 − (1 − ηh)^λ, which is the optimum for λ = 1 alone."""
    pull = 1 - (1 - 0.1 * H) ** window
    assert biased == pytest.approx((pull * B).sum() / pull.sum(), abs=1e-6)
    assert end("averaging", window, 100) == pytest.approx(biased, abs=2e-6)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("optimizer", "settings"),
    [
        ("diloco", {"learning_rate": 0.7, "momentum": 0.5}),
        ("slowmo", {"learning_rate": 1.0, "momentum": 0.5}),
        ("fedopt", {"server": ADAGRAD}),
    ],
)
def test_an_outer_optimizer_moves_no_fixed_point(optimizer: str, settings: dict[str, Any]) -> None:
    assert end(optimizer, 5, 100, settings) == pytest.approx(1.799330, abs=2e-6)


def paced(folder: Path, rate: float, periods: int, start: float) -> np.ndarray:
    """Return x after each of the last 15 commits of plain asynchronous SGD, with step times 1, 2, 4 and 8 seconds."""
    steps, trace = 8 * periods, folder / "trace.csv"
    rows = [f"{k},{2**k}" for k in range(4) for _ in range(steps)]
    trace.write_text("\n".join(["worker,step_s", *rows]))
    order = ["optimizer=downpour", "optimizer.window=1", "cluster.step.law=trace", f"cluster.step.trace={trace}"]
    ends = [f"steps={steps}", f"stop.updates={15 * periods}", "evaluate.every=1", f"output={folder}"]
    run = distopt.run([*SIM, *order, *ends, f"local.learning_rate={rate}", f"model.start={start}"])
    assert run.summary["commits_per_worker_max"] == 8 * run.summary["commits_per_worker_min"]
    return 2 - run.evals["distance_to_optimum"].to_numpy()[-15:]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("rate", "periods", "start", "mean"), [(1e-2, 40, 1.2, 1.227034), (1e-3, 250, 1.2304, 1.230394)]
)
def test_asynchronous_sgd_leans_towards_fast_workers(
    tmp_path: Path, rate: float, periods: int, start: float, mean: float
) -> None:
    """It goes round near Σ rhb / Σ rh = 16/13, where r are commits per second."""
    found = paced(tmp_path, rate, periods, start)
    assert found.mean() == pytest.approx(mean, abs=2e-8 / rate)  # a step of single precision is 1e-7
    assert abs(found.mean() - 16 / 13) < 0.4 * rate


@pytest.mark.slow
def test_noise_leaves_the_variance_of_theory() -> None:
    """With gradient noise σ, SGD has in the end in each coordinate the variance ησ² / (h (2 − ηh))."""
    one = {**FOUR, "curvatures": [[2.0] * 4096], "optima": [1.0]}
    built = experiment(
        *("sequential",),
        window=100,
        data=datasets.load(one),
        model={"name": "quadratics", "start": 1.0, "noise": 0.5},
        local=SGD | {"learning_rate": 0.1},
        batch_size=1,
        dataset=one,
        workers=1,
    )
    trained = train(built, [0])
    x, variance = trained.center["x"], 0.1 * 0.5**2 / (2 * (2 - 0.2))
    assert x.mean() == pytest.approx(1, abs=4 * (variance / 4096) ** 0.5)
    assert x.var() == pytest.approx(variance, rel=4 * (2 / 4096) ** 0.5)
    last = trained.evals[-1]
    assert last["suboptimality"] == pytest.approx(4096 * 2 / 2 * variance, rel=0.1)
    assert last["distance_to_optimum"] == pytest.approx((4096 * variance) ** 0.5, rel=0.1)


@pytest.mark.slow
@pytest.mark.parametrize("rotated", [False, True])
def test_the_optimum_is_where_the_gradients_cancel(rotated: bool) -> None:
    data, far = known({**FOUR, **DRAWN}, functions=5, dimension=3, rotated=rotated)
    h, b = (each.astype(np.float64) for each in data.train)
    matrices = h if rotated else np.stack([np.diag(row) for row in h])
    point = np.linalg.solve(matrices.sum(axis=0), np.einsum("kij,kj->i", matrices, b))
    value = np.mean([(point - c) @ m @ (point - c) / 2 for m, c in zip(matrices, b, strict=True)])
    assert far.optimum.value == pytest.approx(value, rel=1e-12)
    step = np.array([1e-5, 0, 0])
    away = far({"x": point + step})
    assert away["distance_to_optimum"] == pytest.approx(1e-5, rel=1e-9)
    assert away["suboptimality"] == pytest.approx(step @ matrices.mean(axis=0) @ step / 2, rel=1e-4)


@pytest.mark.slow
def test_rotation_keeps_curvatures() -> None:
    drawn = [known({**FOUR, **DRAWN}, functions=3, dimension=4, rotated=each)[0] for each in (False, True)]
    straight, turned = (data.train[0] for data in drawn)
    assert not np.allclose(turned[0], np.diag(np.diag(turned[0])), atol=0.01)
    np.testing.assert_allclose(np.linalg.eigvalsh(turned), np.sort(straight, axis=1), rtol=1e-5)
    assert ((straight >= 0.1) & (straight <= 1)).all()


@pytest.mark.slow
@pytest.mark.parametrize("width", [1, 4])
def test_a_run_records_how_far_it_is_and_can_be_replayed(tmp_path: Path, width: int) -> None:
    settings = ["optimizer=downpour", "optimizer.window=2", "steps=25", "model.noise=0.1", "seed=3"]
    settings += ["local.learning_rate=0.1", "evaluate.every=10", f"output={tmp_path}"]
    run = distopt.run([*SIM, *settings, f"launcher.width={width}"])
    assert set(run.evals["split"]) == {"train"}
    assert [metric.name for metric in run.metrics] == ["loss", "suboptimality", "distance_to_optimum"]
    assert run.info["optimum"] == pytest.approx(1.25)
    np.testing.assert_allclose(run.evals["loss"] - 1.25, run.evals["suboptimality"], atol=1e-6)
    assert run.summary["train_suboptimality_final"] == run.evals["suboptimality"].iloc[-1]
    assert not {"suboptimality", "distance_to_optimum"} & set(run.commits)
    again = distopt.run([*SIM[1:], *settings, "launcher=replay", f"launcher.trace={run.folder}"])
    near = 0 if width == 1 else 1e-5
    np.testing.assert_allclose(again.evals["suboptimality"], run.evals["suboptimality"], rtol=near)


@pytest.mark.slow
def test_budgets_may_differ_and_a_target_ends_training(tmp_path: Path) -> None:
    """With three functions for two workers the first has two, and in an epoch twice as many steps."""
    functions = ["dataset.curvatures=[1,2,3]", "dataset.optima=[0,1,2]", "workers=2", "optimizer=synchronous"]
    functions += ["budget=per_worker"]
    run = distopt.run([*SIM, *functions, "epochs=10", f"output={tmp_path}", "local.learning_rate=0.1"])
    assert run.commits.groupby("worker")["steps"].sum().tolist() == [20, 10]
    goal = ["stop.metric=suboptimality", "stop.target=1e-6", "steps=1000", "evaluate.every=1"]
    run = distopt.run([*SIM, *goal, "optimizer=synchronous", f"output={tmp_path}", "local.learning_rate=0.1"])
    assert (run.status, "suboptimality" in run.info["reason"]) == ("stopped", True)
    assert run.evals["suboptimality"].iloc[-1] <= 1e-6 < run.evals["suboptimality"].iloc[-2]


@pytest.mark.parametrize(
    ("changes", "words"),
    [
        (
            {"curvatures": [1, 2, 3]},
            r"dataset\.curvatures of 3 functions and dataset\.optima of 4 functions: c",
        ),
        ({"functions": 5}, r"dataset\.functions=5 and dataset\.curvatures of 4 functions .* contradict"),
        ({"curvatures": [1, 2, 0, 1]}, r"dataset\.curvatures=\[1, 2, 0, 1\] must be a list with numbers > 0"),
        ({"curvatures": [1, -2.0, 1, 1]}, r"dataset\.curvatures=.* must be"),
        ({"optima": [0, 1, "a", 3]}, r"dataset\.optima=.* must be a list with numbers"),
        ({"optima": [[0, 1], 1, [1, 2, 3], 0]}, r"function 0 of dataset\.optima with 2 numbers and function 2 .* 3"),
        ({"optima": [[0, 1], 1, 2, 3], "dimension": 3}, r"dataset\.dimension=3 and function 0 of dataset\.optima"),
        ({"curvatures": None, "optima": None}, r"dataset\.functions=null: how many"),
        ({"condition": 0.5}, r"dataset\.condition=0\.5 must be a number >= 1"),
        ({"partition": "label"}, r"dataset\.partition=label: quadratics has no labels"),
        ({"alpha": 1}, r"dataset\.alpha: unknown key"),
    ],
)
def test_functions_that_contradict_each_other_are_refused(changes: dict[str, Any], words: str) -> None:
    with pytest.raises(DataError, match=words) as caught:
        datasets.load({**FOUR, **changes})
    assert "\n" not in str(caught.value)


@pytest.mark.parametrize(
    ("model", "words"),
    [
        ({"start": [1.0, 2.0]}, r"model\.start=\[1\.0, 2\.0\] must be a number, or a list of 3"),
        ({"start": "a"}, r"model\.start=a must be"),
        ({"noise": -1}, r"model\.noise=-1"),
        ({"name": "mlp", "hidden": [4]}, "quadratic functions, for model=quadratics"),
    ],
)
def test_models_that_do_not_fit_are_refused(model: dict[str, Any], words: str) -> None:
    settings = MODEL | model if "name" not in model else model
    with pytest.raises(ConfigError, match=words):
        models.build(settings, (3,), 1, "quadratics")


@pytest.mark.slow
def test_more_workers_than_functions_are_refused(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match=r"workers=5: more shards than the 4 training samples"):
        distopt.run([*SIM, "workers=5", "steps=3", f"output={tmp_path}"])
    with pytest.raises(ConfigError, match=r"model=quadratics takes quadratic functions \(dataset=quadratics\)"):
        distopt.run([*SIM, "dataset=digits", "steps=3", f"output={tmp_path}"])
