"""A real run names every setting of the group `cluster` that it does not honour."""

from distopt.config import compose, validate
from distopt.schema.choices import descriptions
from distopt.schema.cluster import SETTINGS
from distopt.training.building import outline
from distopt.training.checks.real_cluster import warn_of_ignored_settings


def outline_run(overrides):
    return outline(validate(compose(f"launcher=ray workers=4 {overrides}".split())), samples=100, parameters=10)


def test_only_changes_of_a_preset_are_listed():
    for preset in descriptions("cluster"):
        warnings = warn_of_ignored_settings(outline_run(f"cluster={preset} cluster.stragglers.workers=[2]"))
        assert warnings == ["cluster.stragglers.workers=[2]: real workers ignore it; add launcher=sim"]


def test_every_setting_that_an_all_reduce_ignores_is_named():
    experiment = outline_run("optimizer=diloco cluster.network.collective=ring")
    assert not warn_of_ignored_settings(experiment)
    for key in SETTINGS.keys() - {"cluster", "cluster.name", "cluster.server.count"}:
        (warning,) = warn_of_ignored_settings(experiment.with_settings({key: 7}))
        assert warning.startswith(f"{key}=")


def test_a_number_of_shards_overrules_one_on_each_node():
    (warning,) = warn_of_ignored_settings(outline_run("cluster.server.count=2 cluster.server.colocated=true"))
    assert "cluster.server.count=2 sets the number of shards" in warning
