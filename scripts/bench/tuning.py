"""A tuning beside a plain JAX loop that repeats its runs and evaluations, and so is a lower bound.

Each side is a new process on one core, without compiled programs. The loop has no clock, run folders or report.
"""

import json
import statistics
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

import numpy as np

from scripts.bench import tools
from scripts.bench.tools import Measure

WORKERS, BATCH_SIZE, SIZES = 8, 32, (64, 64, 10)
TUNING = (
    f"tune launcher=sim workers={WORKERS} cluster=ethernet_10g optimizer=synchronous,local_sgd,diloco "
    "optimizer.window=1,2,4,8,16,32 local=adam target=0.95 within=2 trials=6 final_seeds=2"
)
TOLERANCE = 0.02  # between the sides' median final accuracies


def measure_tuning(data: Path) -> Iterator[Measure]:
    """Yield the processor seconds of both sides."""
    (pairs,) = tools.in_turns(lambda: _time_both(Path(tempfile.mkdtemp(dir=data.parent))))
    ours, plain = zip(*pairs, strict=True)
    yield Measure("processor time of a first tuning of three methods", "s", ours, "its runs in plain JAX", plain)


def _time_both(folder: Path) -> tuple[float, float]:
    ours, _ = tools.time_module(["distopt", *TUNING.split(), f"output={folder / 'tuning'}"])
    accuracy = describe_runs(folder)
    plain, printed = tools.time_module([__name__, str(folder)])
    if not abs(float(printed) - accuracy) <= TOLERANCE:
        raise SystemExit(f"the sides did not do the same work: their accuracies are {accuracy} and {printed}")
    return ours, plain


def describe_runs(folder: Path) -> float:
    """Write the data and the work of the runs in `folder/tuning` beside it; return their median final accuracy."""
    from distopt.runs.results import load_all
    from distopt.training.plan.loading import loaded

    runs, _ = load_all([folder / "tuning"])
    data = loaded(runs[0].config)
    assert data is not None
    np.savez(folder / "data.npz", *data.train, *data.validation)
    work, accuracies = [], []
    for run in runs:
        outer, inner = run.config["optimizer"], run.config["local"]
        numbers = inner["learning_rate"], outer.get("learning_rate", 1), outer.get("momentum", 0), inner["b1"]
        evaluations = run.evals[run.evals["split"] != "train"]
        accuracies.append(evaluations["accuracy"].iloc[-1])
        work.append(
            {
                "is_synchronous": outer["name"] == "synchronous",
                "setting": [outer["window"], *map(float, numbers)],
                "seed": run.seed,
                "evaluated_rounds": evaluations["update"].tolist(),
                "evaluated_samples": run.config["evaluate"]["samples"],
            }
        )
    (folder / "work.json").write_text(json.dumps(work))
    return float(statistics.median(accuracies))


def repeat_runs(folder: Path) -> float:
    """Do the work that `describe_runs` wrote, and return the median final accuracy."""
    import jax

    from scripts.tools import plain_training as plain

    x, y, held_out_x, held_out_y = np.load(folder / "data.npz").values()
    x = x.reshape(len(y), -1)
    train, held_out = jax.device_put(((x, y), (held_out_x.reshape(len(held_out_y), -1), held_out_y)))
    shards = np.array_split(np.random.default_rng(0).permutation(len(y)), WORKERS)
    work = json.loads((folder / "work.json").read_text())
    most_steps = max(run["setting"][0] * run["evaluated_rounds"][-1] for run in work)
    accuracies = []
    for run in work:
        method = plain.Method(run["is_synchronous"], has_adam=True)
        setting = jax.device_put(plain.Hyperparameters(*run["setting"]))
        batches = jax.device_put(plain.draw_batches(run["seed"], shards, most_steps, BATCH_SIZE))
        subset = jax.device_put((x[: run["evaluated_samples"]], y[: run["evaluated_samples"]]))
        state = plain.start_run(method, plain.draw_weights(run["seed"], SIZES), WORKERS)
        for rounds in np.diff(run["evaluated_rounds"], prepend=0):
            for _ in range(rounds):
                state = plain.train_round(method, setting, state, train, batches)
            _, (_, accuracy) = jax.device_get([plain.evaluate(state.center, split) for split in (subset, held_out)])
        accuracies.append(float(accuracy))
    return statistics.median(accuracies)


if __name__ == "__main__":
    print(repeat_runs(Path(sys.argv[1])))
