"""The two parts of the held-out samples."""

import numpy as np
import pytest

from distopt.datasets import Dataset, divided, load
from distopt.errors import DataError
from distopt.schema.run import HELD_OUT as PARTS


def test_each_class_is_in_both_parts_and_each_sample_in_one() -> None:
    whole = load({"name": "digits"})
    assert whole is not None
    first, second = (divided(whole, part).validation for part in PARTS)
    both = np.concatenate([first[0], second[0]])
    assert len(both) == len(whole.validation[0])
    assert len(np.unique(both, axis=0)) == len(np.unique(whole.validation[0], axis=0))
    assert np.abs(np.bincount(first[1]) - np.bincount(second[1])).max() <= 1
    assert divided(whole, None) is whole


@pytest.mark.parametrize(("kind", "first", "second"), [("tokens", [0, 1, 2], [3, 4]), ("numbers", [0, 1, 3], [2, 4])])
def test_a_text_is_cut_in_the_middle_and_other_data_are_mixed(kind: str, first: list[int], second: list[int]) -> None:
    samples = (np.arange(5),)
    data = Dataset("own", samples, samples, (1,), 1, kind)  # type: ignore[arg-type]
    assert [divided(data, part).validation[0].tolist() for part in PARTS] == [first, second]


def test_one_sample_is_not_divided() -> None:
    data = Dataset("own", (np.arange(5),), (np.arange(1),), (1,), 1, "numbers")
    with pytest.raises(DataError, match="held_out=test: own holds out 1 sample, too few for two parts"):
        divided(data, "test")
