"""A search loads its data once, and never trains on a file's old content."""

import numpy as np

from distopt.config import compose, validate
from distopt.config.identity import contents
from distopt.training.plan.loading import loaded, reusing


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
