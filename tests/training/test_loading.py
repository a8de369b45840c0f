"""A search loads its data once, and never trains on a file's old content."""

import numpy as np
import pytest

from distopt.config import compose, validate
from distopt.config.identity import contents
from distopt.training.plan.loading import derived, loaded, reusing

pytestmark = pytest.mark.slow


def test_data_are_reused_until_a_setting_or_the_file_changes(tmp_path):
    path = tmp_path / "data.npz"
    np.savez(path, train_x=np.ones((40, 2), np.float32), train_y=np.arange(40) % 2)
    words = ["dataset=npz", f"dataset.file={path}"]
    config = validate(compose(words))
    with reusing(contents):
        first = loaded(config)
        assert loaded(validate(compose([*words, "seed=5", "workers=2"]))) is first
        np.savez(path, train_x=np.ones((80, 2), np.float32), train_y=np.arange(80) % 2)
        second = loaded(config)
        assert second.size == 2 * first.size
        half = loaded(validate(compose([*words, "held_out=test"])))
        assert 2 * len(half.validation[1]) == len(second.validation[1])
    assert loaded(config) is not loaded(config)


def test_the_parts_of_the_held_out_samples_share_one_training_set():
    configs = [validate(compose([f"held_out={part}"])) for part in ("validation", "test", "null", "validation")]
    with reusing(contents):
        parts = [loaded(config) for config in configs]
        sums = [derived(part := loaded(config), ("sum",), part.validation[0].sum) for config in configs]
    assert all(part.train is parts[0].train for part in parts)
    for part, config, total in zip(parts, configs, sums, strict=True):
        np.testing.assert_array_equal(part.validation[0], loaded(config).validation[0])
        assert total == part.validation[0].sum()
