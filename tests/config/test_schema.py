"""The schema and `conf/` name the same settings, and a field alone decides how its setting is treated."""

import pytest

import distopt
from distopt.config import compose, validate
from distopt.errors import ConfigError
from distopt.migrations.settings import completed
from distopt.schema import GROUPS, RECORDED, SETTINGS
from distopt.schema.choices import descriptions, packaged
from distopt.settings import flat


def keys_of(group, name):
    settings = packaged(f"{group}/{name}")
    return flat(settings if group in settings else {group: settings}).keys()  # a file may be of the global package


def test_every_setting_of_a_run_and_of_a_launcher_has_a_field():
    launchers = {key for name in descriptions("launcher") for key in keys_of("launcher", name)} - {"launcher.name"}
    assert flat(packaged("config")).keys() | launchers <= SETTINGS.keys()


@pytest.mark.parametrize("group", ["cluster", "dataset"])
def test_every_setting_of_a_cluster_and_of_a_data_set_has_a_field_with_its_check(group):
    keys = {key for name in descriptions(group) for key in keys_of(group, name)} - {"dataset.name"}
    assert [key for key in keys if key not in SETTINGS or not SETTINGS[key].check] == []


@pytest.mark.slow
def test_every_field_is_a_packaged_setting_or_a_group():
    keys = {key for group in GROUPS for name in descriptions(group) for key in keys_of(group, name)}
    open_groups = "hydra", "dataset.arguments"  # which have no packaged keys
    assert SETTINGS.keys() <= {*keys, *flat(packaged("config")), *packaged("config"), *GROUPS, *open_groups, *RECORDED}


@pytest.mark.parametrize("key", ["micro_batch_size", "fragments", "adapter", "clients", "fold", "checkpoint"])
def test_a_run_without_a_later_setting_gets_it(key):
    now = validate(compose("launcher=sim clients.weighting=equal checkpoint.seconds=null"))
    stored = {name: value for name, value in now.items() if name != key}
    assert completed(stored) == now


@pytest.mark.slow
def test_settings_that_change_a_metric_make_rows_and_others_repetitions(tmp_path):
    words = f"launcher=sim model=booth dataset=none steps=20 evaluate.average=ema output={tmp_path}"
    for more in ("evaluate.decay=0.5", "evaluate.decay=0.9", "evaluate.decay=0.9 evaluate.points=2"):
        distopt.run(f"{words} {more}")
    assert len(distopt.compare(tmp_path, metric="average_loss")) == 2


@pytest.mark.parametrize("key", RECORDED)
def test_what_distopt_records_is_no_setting(key):
    assert key not in flat(packaged("config"))
    assert flat(validate(compose()))[key] == RECORDED[key]
    for word in (f"{key}=1", f"+{key}=1"):
        with pytest.raises(ConfigError, match=key):
            compose([word])
