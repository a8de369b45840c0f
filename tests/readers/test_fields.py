"""`dataset=./task.py:data`: fields keep their types, augmentation is fresh and seeded, large data are not loaded."""

import pickle
import random
from types import SimpleNamespace

import numpy as np
import pytest

import distopt
from distopt import datasets
from distopt.config import compose, validate
from distopt.datasets.dataset import in_memory, whole
from distopt.datasets.examples import choose_example
from distopt.errors import ConfigError, DataError
from distopt.migrations.settings import completed
from distopt.readers.objects import scan
from distopt.training.building import build
from distopt.training.worker.batches import Itinerary
from tests.runner.interruptions import cut
from tests.training.equality import assert_equal

HELD = []
RNG = np.random.default_rng(0)
NOISES = {
    "numpy": lambda it: np.random.rand(),  # noqa: NPY002
    "python": lambda it: random.random(),
    "attribute": lambda it: it.transforms[0]["rng"].random(),
    "global": lambda it: RNG.random(),
    "rare": lambda it: random.random() < 1e-9,
    "entropy": lambda it: np.random.default_rng().random(),
    "none": lambda it: 0.0,
}


class Noisy:
    """Sample i is (i, noise), of class i mod 2."""

    reads = 0

    def __init__(self, noise="numpy", size=40, broken=None):
        self.noise, self.broken, self.transforms = NOISES[noise], broken, [{"rng": np.random.default_rng()}]
        self.targets = [i % 2 for i in range(size)]

    def __len__(self):
        return len(self.targets)

    def __getitem__(self, i):
        Noisy.reads += 1
        if i == self.broken:
            raise OSError("cannot identify image file 'owl.png'")
        return np.array([i, self.noise(self)], float), self.targets[i]


def held():
    return HELD[0]


def config(*words, factory="Noisy"):
    common = "launcher=sim model=logistic workers=2 batch_size=4 steps=12 optimizer.window=4 evaluate.points=2"
    return validate(compose([f"dataset={__name__}:{factory}", *common.split(), *words]))


def loaded(made, *words):
    HELD[:] = [made]
    return datasets.load(config(*words, factory="held")["dataset"])


@pytest.mark.slow
def test_types_axes_and_nesting_stay():
    views = [np.ones((3, 2, 4), np.uint8), np.ones(2)]
    samples = [{"views": views, "ids": [i, 7], "on": np.array([True]), "text": "a"} for i in range(5)]
    data = loaded({"extra": samples[:1], "train": samples, "validation": samples[:2]})
    batch = data.structure.nested(choose_example(data).batch)
    assert (data.kind, data.size, len(data.validation[0]), [*batch]) == ("arrays", 5, 2, ["views", "ids", "on"])
    arrays = *batch["views"], batch["ids"], batch["on"]
    assert [(a.dtype, a.shape[1:]) for a in arrays] == [("u1", (3, 2, 4)), ("f4", (2,)), ("i8", (2,)), ("?", (1,))]
    assert all(words in " ".join(data.told) for words in ("does not get text", "split extra is not used"))


def test_sequences_are_padded_to_the_longest_of_both_sets():
    def sample(n):
        return {"input_ids": [5] * n, "attention_mask": [1] * n, "labels": [2] * n}

    data = loaded(([sample(0), sample(2)], [sample(3)]))
    assert [a[1].tolist() for a in data.train] == [[5, 5, 0], [1, 1, 0], [2, 2, -100]]
    assert [it.dtype for it in data.structure.fields] == ["int64"] * 3
    assert not data.warnings
    assert "No field is a mask" in loaded([([5] * n, n % 2) for n in range(1, 11)]).warnings[0]


@pytest.mark.slow
def test_labels_are_not_renumbered():
    samples = [{"label": 2 + 3 * (i % 2), "img": np.ones((2, 2)), "id": i} for i in range(20)]
    data = loaded(samples)
    assert (data.kind, data.classes, {*data.train[1]}) == ("classes", 6, {2, 5})
    assert loaded(samples, "dataset.classes=9").classes == 9
    assert loaded(samples, "dataset.kind=classes").classes == 2
    assert loaded([(np.ones(2), 10.5)] * 5).train[1].tolist() == [10.5] * 4


@pytest.mark.parametrize("kind", ["auto", "arrays", "classes"])
@pytest.mark.parametrize("key", ["user", "2"])
def test_a_field_is_the_key_of_clients(kind, key):
    samples = [(np.array([i % 3]), i % 2, "abc"[i % 3]) for i in range(30)]
    samples = samples if key == "2" else [dict(zip(("x", "y", "user"), each, strict=True)) for each in samples]
    data = loaded(samples, f"dataset.key={key}", "dataset.partition=key", f"dataset.kind={kind}")
    assert data.key_names.tolist() == [*"abc"]
    assert data.keys.tolist() == data.train[0][:, 0].tolist()
    assert data.validation_keys.tolist() == data.validation[0][:, 0].tolist()


GOOD = {"a": [1, 2], "b": np.ones((1, 2, 2))}


@pytest.mark.parametrize(
    ("made", "words", "told"),
    [
        ([GOOD] * 70 + [{"a": [1]}] + [GOOD] * 70, [], "sample 70 is a mapping of a, and lacks b; give every sample"),
        ([GOOD, GOOD | {"b": np.ones((3, 2, 2))}], [], r"b of sample 1 has the shape \(3, 2, 2\).*resize"),
        ([GOOD, GOOD | {"a": [2**40]}], [], "a of sample 1 holds 1099511627776, beyond 32 bits"),
        ([{"text": "owl", "label": 1}], [], "without an array of inputs.*tokenized"),
        ([GOOD], ["dataset.key=user"], "dataset.key=user: sample 0 .* has no such field; choose from a, b"),
        ([(np.ones(1), 7)], ["dataset.classes=3"], "the labels reach 7"),
        ((np.ones((5, 2)), np.ones(5)), [], r"list\(zip\(x, y\)\)"),
        ({"a": [1], "b": [2]}, [], "return the splits train and validation"),
        (iter([GOOD]), [], "has no length.*__getitem__"),
        (SimpleNamespace(batch_sampler=None, dataset=iter([GOOD])), [], "is a stream.*islice"),
        ([type("DataLoader", (), {})()] * 4, [], "a list of 4 data sets or loaders.*dataset.key=client"),
        (Noisy(size=500, broken=77), [], "sample 77 cannot be read .*owl.png.*; fix it or leave it out"),
    ],
)
def test_bad_samples_are_named(made, words, told):
    with pytest.raises(DataError, match=told):
        loaded(made, *words)


def test_a_file_needs_the_name_of_its_function():
    with pytest.raises(ConfigError, match=r"write dataset=./task.py:NAME"):
        compose(["dataset=./task.py"])


def stream(experiment, worker=0, first=0):
    """Return the inputs of a worker's steps, shape (steps, batch, 2)."""
    itinerary, found = Itinerary(experiment, worker, first), []
    while itinerary.remaining:
        window = itinerary.next()
        x, y = (leaf[: window.steps] for leaf in window.samples)
        assert (x[..., 0] % 2 == y).all()
        found.append(x)
    return np.concatenate(found)


@pytest.mark.slow
@pytest.mark.parametrize("noise", ["numpy", "python", "attribute", "global"])
def test_augmentation_depends_only_on_seed_worker_and_step(noise):
    def made(*words):
        return build(config(f"dataset.noise={noise}", "budget=per_worker", *words))

    before = random.getstate(), RNG.bit_generator.state
    first = stream(experiment := made())
    assert before == (random.getstate(), RNG.bit_generator.state)
    noises = np.stack([first, stream(experiment, 1), stream(made("seed=1"))])[..., 1]
    assert len(np.unique(noises)) == noises.size
    np.testing.assert_array_equal(stream(made("optimizer=diloco", "optimizer.window=5")), first)
    sent = experiment.with_problem(dataset=pickle.loads(pickle.dumps(experiment.problem.dataset)))
    np.testing.assert_array_equal(stream(sent, first=7), first[7:])
    np.testing.assert_array_equal(
        experiment.problem.dataset.validation[0][:][3:], sent.problem.dataset.validation[0][3:]
    )


@pytest.mark.slow
def test_what_counts_as_augmentation():
    assert loaded(Noisy("rare")).augmented
    assert loaded(Noisy(), "dataset.kind=classes").augmented
    assert not loaded(Noisy("none")).on_demand
    assert "cannot be repeated" in loaded(Noisy("entropy")).warnings[0]


def test_runs_of_earlier_releases_keep_their_one_draw():
    stored = config("dataset.kind=classes", factory="held")
    del stored["dataset"]["augmentation"]
    HELD[:] = [Noisy("attribute")]
    HELD[0].transforms[0]["rng"] = np.random.default_rng(5)
    x, _ = datasets.load(completed(stored)["dataset"]).train
    np.testing.assert_array_equal(x[:, 1], np.random.default_rng(5).random(40).astype("f4")[x[:, 0].astype(int)])


def test_large_data_are_read_on_demand(monkeypatch):
    monkeypatch.setattr(scan, "LARGE", 1000)
    monkeypatch.setattr(Noisy, "reads", 0)
    data = loaded(Noisy("none", 2000))
    assert Noisy.reads < 100 + min(scan.HASHED)
    assert in_memory(data.train[:1]) == 0
    kept = loaded(Noisy("none", 2000), "dataset.resident=true")
    assert (kept.content, kept.on_demand) == (data.content, False)
    np.testing.assert_equal(whole(data.train), kept.train)
    HELD[:] = [Noisy("numpy", 2000)]
    with pytest.raises(DataError, match="gives a worker other samples than the driver"):
        whole(pickle.loads(pickle.dumps(data)).train)


@pytest.mark.slow
def test_an_augmented_run_is_replayed_and_resumed_exactly(tmp_path):
    words = f"output={tmp_path}", "steps=120"
    run = distopt.run(config(*words, "launcher.width=1", "checkpoint.every=20"))
    assert_equal(distopt.run(config(*words, "launcher=replay", f"launcher.trace={run.folder}")), run)
    expected = run.params
    resumed = distopt.run([f"resume={cut(run)}"])
    assert resumed.info["resumed"][0]["update"] == 40
    np.testing.assert_equal(resumed.params, expected)


@pytest.mark.slow
def test_an_edit_of_any_augmented_sample_changes_the_hash():
    class Edited(Noisy):
        def __getitem__(self, i):
            x, y = super().__getitem__(i)
            return x + (i == 1), y

    assert loaded(Noisy(size=200)).content == loaded(Noisy(size=200)).content != loaded(Edited(size=200)).content
