"""A sorted sweep has the values of the unsorted one, in every command."""

import itertools
from fractions import Fraction

import pytest

from distopt.config import combine, compose
from distopt.config.request import list_values
from distopt.config.spaces import space
from distopt.errors import ConfigError
from distopt.schema.overrides import Overrides


def read(sweep):
    return list_values("workers", sweep, 100)


@pytest.mark.parametrize("reverse", [False, True])
def test_a_sorted_range_has_pythons_values(reverse):
    for start, stop, step in itertools.product((-2, 0, 7), (-2, 1, 7), (-3, -1, 2, 10)):
        expected = sorted(range(start, stop, step), reverse=reverse)
        assert read(f"sort(range({start},{stop},{step}),reverse={reverse})") == [*map(str, expected)]


@pytest.mark.parametrize("bounds", ["0.1,0.31,0.1", "0.7,0,-0.3", "0.3,0,-0.1", "0,2.5,1", "1e-3,1e-4,-4e-4"])
@pytest.mark.parametrize("reverse", [False, True])
def test_a_sorted_range_counts_in_decimals(bounds, reverse):
    expected = sorted(read(f"range({bounds})"), key=Fraction, reverse=reverse)
    assert len(expected) == 3
    assert read(f"sort(range({bounds}),reverse={reverse})") == expected


@pytest.mark.parametrize(
    "sweep",
    [
        "sort(range(7,0,-3))",
        "sort(sweep=range(7,0,-3))",
        "tag(a,sort(range(7,0,-3)))",
        "sort(sort(range(1,9,3),reverse=true))",
        "sort(7,1,4)",
    ],
)
def test_sweeps_and_search_spaces_get_the_values(sweep):
    assert [run.config.workers for run in combine([f"workers={sweep}"])] == [1, 4, 7]
    assert space(Overrides({"workers": sweep}), compose())["workers"].values == ("1", "4", "7")


@pytest.mark.slow
def test_the_sweep_of_an_experiment_gets_them(tmp_path):
    (tmp_path / "experiment").mkdir()
    text = "# @package _global_\nhydra: {sweeper: {params: {seed: 'sort(range(7,0,-3))'}}}"
    (tmp_path / "experiment/mine.yaml").write_text(text)
    assert [run.config.seed for run in combine(["experiment=mine"], str(tmp_path))] == [1, 4, 7]


@pytest.mark.parametrize("bounds", ["1,5,0", "1,inf,1", "1,nan,1"])
def test_an_endless_range_is_refused(bounds):
    with pytest.raises(ConfigError, match="with finite numbers, STEP not 0"):
        read(f"sort(range({bounds}),reverse=true)")
