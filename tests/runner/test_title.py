"""A run introduces its method by the name that tables give it."""

import pytest

from distopt.config import compose, validate
from distopt.runner.title import describe_runs
from distopt.training.building import outline


@pytest.mark.parametrize(
    ("words", "beginning"),
    [
        ("optimizer=averaging", "Local SGD on digits"),
        ("optimizer=diloco compression=int8", "DiLoCo with int8 on digits"),
    ],
)
def test_the_first_line_has_the_title_of_the_method(words, beginning):
    assert describe_runs([outline(validate(compose(words.split())))]).startswith(beginning)
