"""A tuning that is repeated in a folder of an earlier release describes its workload as that release did."""

import pytest

from distopt.config import compose, validate
from distopt.report.tuning.record import workload_of

#: all that 0.4 recorded of these two groups for the digits
RECORDED = {
    "adapter": {"channels", "outputs", "classes_as_vocabulary", "bos", "id2label", "chat_template"},
    "dataset": {"name", "validation_fraction", "partition", "alpha"},
}


@pytest.mark.parametrize(
    ("overrides", "added"), [([], set()), (["adapter.threads=2", "dataset.normalize=true"], {"threads", "normalize"})]
)
def test_a_newer_setting_counts_only_where_it_is_changed(overrides, added):
    workload = workload_of([validate(compose(["launcher=sim", *overrides]))])
    for group, keys in RECORDED.items():
        described = {key.removeprefix(f"{group}.") for key in workload if key.startswith(f"{group}.")}
        assert described - added == keys
    assert added <= {key.rpartition(".")[2] for key in workload}
