"""A rival of a sweep is tuned if it has tried several step sizes. Nobody wins against one that has not."""

import pytest

from distopt.analysis.comparison.compare import compare_runs
from distopt.analysis.comparison.sources import gather
from distopt.report.answer.screen import render_screen
from distopt.runs import commands
from tests.report.comparison.curves import read_caveats, write_run


def method(name, window=10, **settings):
    return {"name": name, "optimizer": {"name": name, "window": window, **settings}}


AGN, ADAG = method("agn"), method("adag")
NOTHING = "Nothing was tuned"


@pytest.mark.parametrize(
    ("configurations", "said"),
    [
        ([AGN | {"rate": 0.2}, ADAG | {"rate": 0.2}], NOTHING),
        ([AGN | {"rate": 0.1}, ADAG | {"rate": 0.2}], NOTHING),
        ([AGN, method("agn", 5), ADAG, method("adag", 5)], NOTHING),
        ([method("agn", beta=0.1), method("agn", beta=0.2), ADAG], NOTHING),
        ([AGN, method("agn", 5)], NOTHING),
        ([AGN, AGN | {"batch_size": 64}], NOTHING),
        ([AGN, ADAG, AGN | {"workers": 8, "rate": 0.1}, ADAG | {"workers": 8, "rate": 0.1}], NOTHING),
        ([AGN, AGN | {"rate": 0.1}, ADAG], "Only one step size ran for ADAG"),
        ([AGN, AGN | {"rate": 0.1}, ADAG, ADAG | {"rate": 0.1}], ""),
        ([AGN, AGN | {"rate": 0.1}, method("diloco", learning_rate=1), method("diloco", learning_rate=2)], ""),
        ([AGN, AGN | {"rate": 0.1}], ""),
        ([AGN], ""),
        ([AGN | {"held_out": "test"}, ADAG | {"held_out": "test"}], ""),
    ],
    ids=range(13),
)
def test_only_several_step_sizes_count_as_tuning(tmp_path, configurations, said):
    for configuration in configurations:
        write_run(tmp_path, **configuration)
    assert read_caveats(tmp_path).get("untuned", "").partition(",")[0] == said


def test_a_sweep_on_the_test_part_is_no_tuning(tmp_path):
    with commands.recording(["run", "-m", "optimizer=agn,adag", "held_out=test"]):
        for name in ("agn", "adag"):
            commands.record(write_run(tmp_path, name, held_out="test"))
    assert read_caveats(tmp_path)["untuned"].startswith(NOTHING)


@pytest.mark.slow
def test_an_untuned_sweep_says_so_first_and_has_no_winner(tmp_path):
    for seed in range(6):
        write_run(tmp_path, "agn", arrival_s=5, rate=0.2, seed=seed)
        write_run(tmp_path, "adag", arrival_s=10, rate=0.2, seed=seed)
    screen = render_screen(compare_runs(gather([tmp_path])), [])
    assert screen.startswith(NOTHING)
    assert "AGN leads. Behind: ADAG takes 2.0 times as long." in screen
