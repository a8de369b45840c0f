"""A lack of memory is never the score of a setting."""

import jax
import pytest

import distopt
from distopt.errors import DistoptError, is_lack_of_memory, out_of_memory
from distopt.launchers import sim

SEARCH = "launcher=sim optimizer=sequential workers=1 model=logistic steps=8 evaluate.points=1"
SEARCH += " trials=3 seeds=1 final_seeds=1"
FULL = jax.errors.JaxRuntimeError("RESOURCE_EXHAUSTED: Out of memory while trying to allocate 8 bytes.")


def fail_launches(monkeypatch, numbers):
    launch, count = sim.launch, iter(range(1000))

    def launch_or_fail(*arguments):
        if next(count) in numbers:
            raise FULL
        yield from launch(*arguments)

    monkeypatch.setattr(sim, "launch", launch_or_fail)


def list_scores(folder):
    distopt.tune(SEARCH, output=folder, progress=False)
    runs = [distopt.load(file.parent) for file in folder.rglob("run.json")]
    return sorted((run.config["local"]["learning_rate"], run.config["seed"]) for run in runs if run.finished)


def test_a_trial_that_lacks_memory_is_repeated_and_then_stops_the_tuning(tmp_path, monkeypatch):
    undisturbed = list_scores(tmp_path / "undisturbed")
    with monkeypatch.context() as patch:
        fail_launches(patch, {1})
        assert list_scores(tmp_path / "once") == undisturbed
    with monkeypatch.context() as patch, pytest.raises(DistoptError, match="the machine is no score"):  # noqa: PT012
        fail_launches(patch, {1, 2})
        list_scores(tmp_path / "twice")
    assert list_scores(tmp_path / "twice") == undisturbed


@pytest.mark.parametrize(
    ("reason", "expected"),
    [
        (out_of_memory(FULL), True),
        (out_of_memory(MemoryError()), True),
        ("workers 0, 1 failed: JaxRuntimeError: RESOURCE_EXHAUSTED: Failed to allocate 2.00GiB", True),
        ("JaxRuntimeError: INTERNAL: Failed to load module: CUDA_ERROR_OUT_OF_MEMORY", True),
        ("JaxRuntimeError: INTERNAL: CUBLAS_STATUS_ALLOC_FAILED", True),
        ("workers=8: the run needs about 3.0 GB of memory, and 1.0 GB are free; take fewer workers", True),
        ("no worker is left: workers 0 failed: ValueError: shapes differ", False),
        ("optimizer.memory=0: must be positive", False),
    ],
)
def test_a_lack_of_memory_is_known_by_its_reason(reason, expected):
    assert is_lack_of_memory(reason) == expected
