"""A run introduces its method by the name that tables give it."""

import pytest

from distopt.config import compose, validate
from distopt.runner.title import describe_runs
from distopt.training.building import outline

OWN = """\
from distopt.optimizers.averaging import averaging

def plain():
    return averaging()
"""


@pytest.mark.parametrize(
    ("words", "beginning"),
    [
        ("optimizer=averaging", "Local SGD on digits"),
        ("optimizer=diloco compression=int8", "DiLoCo with int8 on digits"),
    ],
)
def test_the_first_line_has_the_title_of_the_method(words, beginning):
    assert describe_runs([outline(validate(compose(words.split())))]).startswith(beginning)


def test_an_own_optimizer_is_named_by_its_function(tmp_path):
    (tmp_path / "mine.py").write_text(OWN)
    config = validate(compose([f"optimizer={tmp_path}/mine.py:plain"]))
    assert describe_runs([outline(config)]).startswith("plain on digits")
