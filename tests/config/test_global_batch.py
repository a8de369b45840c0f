"""`global_batch_size` is divided among the workers that train at a time."""

import numpy as np
import pytest

import distopt
from distopt.config import compose, validate
from distopt.config.spelling import spell_configuration
from distopt.errors import ConfigError


def resolve(words):
    return validate(compose(f"launcher=sim {words}"))


@pytest.mark.parametrize(
    ("words", "batch", "window"),
    [
        ("optimizer=diloco workers=4", 16, 20),
        ("optimizer=diloco workers=4 batch_size=16", 16, 20),
        ("optimizer=synchronous optimizer.window=8 workers=2", 32, 1),
        ("optimizer=dcasgd optimizer.window=8 workers=2", 32, 8),
        ("optimizer=sequential optimizer.window=5 workers=4", 64, 5),
        ("optimizer=fedavg optimizer.window=5 workers=20 clients.share=0.1", 32, 5),
    ],
)
def test_a_step_of_all_workers_has_the_global_batch(words, batch, window):
    config = resolve(f"global_batch_size=64 {words}")
    assert (config["batch_size"], config["optimizer"]["window"]) == (batch, window)


def test_it_replaces_the_batch_of_an_experiment_and_bounds_its_micro_batches():
    sizes = [resolve(f"experiment=pretrain global_batch_size=64 workers={workers}") for workers in (2, 8)]
    assert [(each["batch_size"], each["micro_batch_size"]) for each in sizes] == [(32, 16), (8, 8)]


@pytest.mark.parametrize(
    ("words", "told"),
    [
        (
            "workers=3",
            "16: 3 workers cannot take equal parts of it; give a multiple of 3, such as 18",
        ),
        ("workers=32", "such as 32"),
        ("workers=4 batch_size=8", "global_batch_size=16 batch_size=8: each of 4 workers would get 4 samples"),
        ("model=booth dataset=none steps=5", "dataset=none has no samples"),
        ("global_batch_size=0", "global_batch_size=0 must be"),
    ],
)
def test_a_batch_that_cannot_be_divided_is_refused(words, told):
    with pytest.raises(ConfigError, match=told):
        resolve(f"global_batch_size=16 {words}")


def test_a_printed_command_has_only_the_global_batch():
    words = spell_configuration(resolve("global_batch_size=16 workers=2"))
    assert [word for word in words if "batch" in word] == ["global_batch_size=16"]


@pytest.mark.slow
def test_synchronous_training_on_the_whole_data_is_the_same_with_any_workers_and_window(tmp_path):
    random = np.random.default_rng(0)
    x = random.normal(size=(60, 3)).astype(np.float32)
    y = (x[:, 0] > 0).astype(int)
    np.savez(tmp_path / "rows.npz", train_x=x, train_y=y)  # a fifth is held out
    shared = f"launcher=sim model=logistic dataset=npz dataset.file={tmp_path}/rows.npz optimizer=synchronous"
    shared += f" local=sgd local.learning_rate=0.5 epochs=6 global_batch_size=48 output={tmp_path}/runs"
    alone, *others = (distopt.run(f"{shared} workers={n} optimizer.window={w}") for n, w in ((1, 1), (4, 1), (6, 3)))
    for run in others:
        assert run.summary["updates"] == 6
        for name, weights in alone.params.items():
            np.testing.assert_allclose(run.params[name], weights, atol=1e-5)
    assert distopt.compare([tmp_path / "runs"])["group"].nunique() == 1
