"""Which statistics of batch normalisation are right for a center that no worker has trained at."""

import pytest

from scripts.batch_statistics import ROUNDS, build, measure

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("partition", ["iid", "label"])
def test_those_computed_anew_are_as_good_as_any(partition: str) -> None:
    found = {which: values[-1] for which, values in measure(build(partition), every=ROUNDS).items()}
    assert found["recompute"] > found["average"] - 0.01
    assert found["recompute"] > found["initial"] + 0.3
    if partition == "iid":  # all workers see the same kind of data
        assert min(found["recompute"], found["average"], found["local"]) > 0.95
    else:  # one that sees few classes has statistics of those alone; the mean makes up for some of it
        assert found["recompute"] > found["average"] + 0.01
        assert found["average"] > found["local"] + 0.02
        assert found["local"] > found["initial"] + 0.1
