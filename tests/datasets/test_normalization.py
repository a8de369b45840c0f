"""`dataset.normalize` against NumPy, and through predictions and `init_from`."""

import numpy as np
import pytest

import distopt
from distopt import datasets
from distopt.config import compose, validate
from distopt.datasets.dataset import classified
from distopt.datasets.encoding import Source
from distopt.datasets.transforms.scaling import ChannelNormalizer
from distopt.errors import ConfigError, DataError
from distopt.readers.samples.inputs import dense
from tests.datasets.stages import transform

IMAGES = np.random.default_rng(0).random((30, 4, 4, 3), np.float32) * np.float32([1, 0.5, 0.1])
COLOUR = classified("colour", (IMAGES[:20], np.zeros(20)), (IMAGES[20:], np.zeros(10)), 1).encoded(brightest=255)


def normalize_images(data, setting, source=None):
    return transform(ChannelNormalizer, data, source, normalize=setting)


def load(setting):
    return datasets.load(validate(compose([f"dataset.normalize={setting}"]))["dataset"])


@pytest.mark.parametrize(
    ("setting", "mean", "std"),
    [
        ([0.5, 0.25], 0.5, 0.25),
        ([[0.1, 0.2, 0.3], [1, 2, 4]], [0.1, 0.2, 0.3], [1, 2, 4]),
        (True, IMAGES[:20].mean((0, 1, 2)), IMAGES[:20].std((0, 1, 2))),
    ],
)
def test_both_parts_and_new_samples_are_normalized_by_channel(setting, mean, std):
    data = normalize_images(COLOUR, setting)
    assert data.train[0].dtype == np.float32
    np.testing.assert_allclose(np.concatenate([data.train[0], data.validation[0]]), (IMAGES - mean) / std, atol=1e-5)
    np.testing.assert_allclose(dense(IMAGES[20:] * 255, data.encoding, data.shape), data.validation[0], atol=1e-5)


@pytest.mark.slow
def test_grey_images_have_one_channel():
    plain = load("false").train[0]
    np.testing.assert_allclose(load("true").train[0], (plain - plain.mean()) / plain.std(), atol=1e-5)
    with pytest.raises(DataError, match=r"dataset.normalize=.*1 channel"):
        load("[[0,0,0],[1,1,1]]")


@pytest.mark.parametrize("setting", ["[0.5]", "[0.5,0]", "[0,[1,-1]]", "[[],1]", "0.5", "auto", "null"])
def test_senseless_values_are_refused(setting):
    with pytest.raises(ConfigError, match=r"dataset.normalize=.*\[mean, std\]"):
        load(setting)


def test_a_trained_model_brings_its_normalization():
    trained = normalize_images(COLOUR, [0.5, 0.25])
    source = Source("init_from=first", trained.encoding)
    for setting, warnings in (([0.5, 0.25], 0), (True, 0), ([0, 1], 1)):
        data = normalize_images(COLOUR, setting, source)
        np.testing.assert_array_equal(data.train[0], trained.train[0])
        assert len(data.warnings) == warnings
    for setting, other in ((False, source), (True, Source("init_from=first", COLOUR.encoding))):
        assert "only one of the two runs normalizes" in normalize_images(COLOUR, setting, other).warnings[0]


@pytest.mark.slow
def test_a_run_predicts_from_raw_pixels_and_is_fine_tuned(tmp_path):
    common = f"launcher=sim model=logistic optimizer=sequential workers=1 evaluate.points=1 output={tmp_path}"
    run = distopt.run(f"{common} epochs=3 local.learning_rate=0.01 dataset.normalize=[2,0.5]")
    data = load("false")
    predicted = np.asarray(run.predict(data.validation[0] * 16)).astype(int)
    assert (predicted == data.validation[1]).mean() == pytest.approx(run.summary["validation_accuracy_final"])
    tuned = distopt.run(f"{common} epochs=1 dataset.normalize=true init_from={run.folder}")
    assert tuned.evals.query("split == 'validation'")["accuracy"].iloc[0] == run.summary["validation_accuracy_final"]
    assert not any("position" in warning or "normaliz" in warning for warning in tuned.info["warnings"])
