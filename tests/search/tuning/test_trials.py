"""The trials of a contender are the same for every process that works on them."""

from pathlib import Path

import pytest

from distopt.schema.overrides import Overrides
from distopt.search.tuning.contenders import Contender, build_contenders
from distopt.search.tuning.journal import journal
from distopt.search.tuning.trials import Trials

pytestmark = pytest.mark.slow

WORDS = ["optimizer=agn", "launcher=sim", "model=booth", "dataset=none", "local=sgd", "steps=6"]


@pytest.fixture(scope="module")
def agn() -> Contender:
    return build_contenders(Overrides.parse([*WORDS, "local.on_pull=keep,reset"]))[0]


@pytest.mark.parametrize("sampler", ["quasi_random", "tpe"])
def test_another_process_finds_the_trials_and_goes_on_with_them(agn: Contender, tmp_path: Path, sampler: str) -> None:
    first = Trials(agn, journal(tmp_path), sampler, "loss")
    first.ask(4)
    tried = [first.read_setting(i) for i in range(4)]
    assert str(tried[0]) == "optimizer.window=10 local.learning_rate=0.1 local.on_pull=keep", "the defaults"
    assert len({*tried}) == 4
    first.tell(0, 1.0)
    second = Trials(agn, journal(tmp_path), sampler, "loss")
    second.tell(0, 2.0)
    second._study.ask()  # as if it had been interrupted before it had the settings
    second.ask(6)
    assert [second.read_setting(i) for i in range(4)] == tried
    assert len({second.read_setting(i) for i in range(6)}) == 6
    other = Trials(agn, journal(tmp_path), sampler, "time")
    other.ask(1)
    assert other.read_setting(0) == tried[0]


def test_the_sampler_seed_chooses_other_points(agn, tmp_path):
    found = [Trials(agn, journal(tmp_path), "coordinate", "loss", seed) for seed in (0, 1)]
    for trials in found:
        trials.ask(2)
    assert found[0].read_setting(0) == found[1].read_setting(0)
    assert found[0].read_setting(1) != found[1].read_setting(1)
