"""Every numeric hyperparameter of a packaged optimizer has a search space, or a declared reason for having none."""

from types import SimpleNamespace

import pytest

from distopt.config.spaces import Range
from distopt.report.labels import Names
from distopt.report.page.answers import list_unsearched
from distopt.schema.choices import descriptions, packaged, read_unsearched
from distopt.schema.overrides import Overrides
from distopt.search.tuning.contenders import build_contenders
from distopt.search.tuning.starts import build_domain
from distopt.settings import flat
from scripts.references.config_files import read_config_file


def build(overrides):
    (contender,) = build_contenders(Overrides.parse(f"launcher=sim {overrides}"))
    return contender


@pytest.mark.parametrize("name", descriptions("optimizer"))
def test_a_number_has_a_range_or_a_reason(name):
    settings = flat(packaged(f"optimizer/{name}"))
    numbers = {key for key, value in settings.items() if value is None or type(value) in (int, float)}
    numbers |= {key for key, value in settings.items() if str(value).startswith("${")}  # follows another number
    numbers -= {key for key in numbers if key.startswith("clients.")}
    searched, reasons = flat(read_config_file(f"optimizer/{name}").tune).keys() & numbers, read_unsearched(name)
    assert sorted([*searched, *reasons]) == sorted(numbers)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("overrides", "key", "space", "first"),
    [
        ("optimizer=backup workers=16", "backups", Range(0, 8, whole=True), "1"),
        ("optimizer=ringmaster workers=16", "threshold", Range(4, 64, True, True), "16"),
        ("optimizer=rennala workers=2", "batch", Range(1, 8, True, True), "2"),
        ("optimizer=ringmaster workers=3", "threshold", Range(1, 12, True, True), "3"),
    ],
)
def test_ranges_follow_the_workers(overrides, key, space, first):
    contender = build(overrides)
    assert contender.space[f"optimizer.{key}"] == space
    assert build_domain(contender).defaults[0][f"optimizer.{key}"] == first


def test_the_report_lists_what_no_trial_moved():
    config = {"optimizer": {"name": "slowmo", "window": 4, "learning_rate": 1.0}, "local": {"b1": 0.9, "clip": None}}
    trials = [SimpleNamespace(setting={"optimizer.window": window}) for window in "24"]
    record = SimpleNamespace(contenders={"slowmo": [SimpleNamespace(trials=trials)]})
    run = SimpleNamespace(config=config, optimizer="slowmo")
    group = SimpleNamespace(configurations=[SimpleNamespace(record=record, name="slowmo", runs=[run])])
    reason = read_unsearched("slowmo")["learning_rate"]
    assert list(list_unsearched(group, Names())) == [f"SlowMo: optimizer.learning_rate=1 ({reason}), local.b1=0.9"]
