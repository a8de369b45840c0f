"""Data with a `collate_fn` are recognized by all their samples."""

import numpy as np
from torch.utils.data import DataLoader

from distopt.datasets.pipeline import load_dataset
from distopt.datasets.pretrained import Pretrained
from distopt.datasets.spec import resolve_data


def make_loader(edited):
    return DataLoader([(np.full(1 + i % 3, 0.5 + (i == edited)), i % 2) for i in range(200)], collate_fn=list)


def hash_data(edited):
    settings = {"name": "object", "kind": "auto", "factory": f"{__name__}:make_loader", "arguments": {"edited": edited}}
    return load_dataset(resolve_data(settings), Pretrained()).content


def test_an_edit_of_any_sample_changes_the_hash():
    assert hash_data(-1) == hash_data(-2) != hash_data(1)
