"""Samples for a model that was trained on sparse features."""

import numpy as np
import pytest
from scipy import sparse

from distopt.errors import DataError
from distopt.readers.samples.inputs import pairs

ROWS = np.array([[0, 2.5, 0, -1], [0, 0, 0, 0], [4, 0, 0, 0]])


@pytest.mark.parametrize("convert", [np.asarray, sparse.csr_array, sparse.coo_matrix])
def test_pairs_of_index_and_value_give_the_product_of_the_dense_rows(convert):
    weights = np.arange(1.0, 8.0)  # six features, and the padding's index
    index, value = pairs(convert(ROWS), (6,))
    np.testing.assert_allclose((weights[index] * value).sum(axis=1), ROWS @ weights[:4])


def test_more_features_than_the_model_has_are_refused():
    with pytest.raises(DataError, match="rows of 3 features"):
        pairs(ROWS, (3,))
