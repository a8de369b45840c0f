"""A table of simulated times says what it assumes of the hardware."""

import pytest

from distopt.analysis.comparison.compare import compare_runs
from distopt.analysis.comparison.sources import gather
from distopt.config import compose, validate
from distopt.report.answer.caption import summarize_method, write_caption
from distopt.report.labels import choose_names
from scripts.tools import folders
from tests.report.comparison.curves import write_run


def write_on(folder, overrides, name="agn", facts=None, final=0.9):
    write_run(folder, name, final, facts=facts, cluster=validate(compose(f"launcher=sim {overrides}"))["cluster"])


def read_captions(folder, **options):
    """Return the line of the screen, and the caption for a paper."""
    comparison = compare_runs(gather([folder]), **options)
    ranking, names = comparison.rank(), choose_names(comparison.groups)
    return summarize_method(ranking, names), write_caption(ranking, names)


@pytest.mark.parametrize(
    ("overrides", "cost", "is_said"),
    [
        ("", None, True),
        ("cluster=stragglers", None, True),
        ("", "bytes", False),
        ("cluster=wan", None, False),
        ("cluster.network.down.bytes_per_s=1e6", None, False),
        ("cluster.network.workers.latency_s=[0,0.1]", None, False),
    ],
)
def test_a_free_network_is_named_where_times_are_ranked(tmp_path, overrides, cost, is_said):
    for name in ("agn", "adag"):
        write_on(tmp_path, overrides, name)
    assert ["messages take no time" in caption for caption in read_captions(tmp_path, cost=cost)] == [is_said] * 2


def test_of_several_clusters_the_free_one_is_named(tmp_path):
    for cluster in ("wan", "stragglers"):
        write_on(tmp_path, f"cluster={cluster}")
    assert "messages take no time with cluster=stragglers;" in read_captions(tmp_path)[0]


@pytest.mark.parametrize(
    ("overrides", "recorded", "phrase"),
    [
        ("", (0.01, 0.01), "steps of 0.01 s"),
        ("", (0.08, 0.005), "steps of 0.005 to 0.08 s"),
        ("cluster.step.seconds=0.2", (0.2, 0.2), "steps of 0.2 s"),
        ("cluster=thesis", (None, None), "steps of 0.359 s"),
    ],
)
def test_the_time_of_a_step_is_given_once(tmp_path, overrides, recorded, phrase):
    for name, step_s in zip(("agn", "adag"), recorded, strict=True):
        write_on(tmp_path, overrides, name, folders.info(step_s=step_s))
    for caption in read_captions(tmp_path):
        assert (phrase in caption, caption.count("steps of")) == (True, 1)


@pytest.mark.parametrize(
    ("overrides", "modes", "phrase"),
    [
        ("cluster=wan", ("allreduce", "server"), "ring all-reduce (AGN) or parameter server (ADAG)"),
        ("cluster=wan cluster.network.collective=tree", ("allreduce", "gossip"), ", tree all-reduce (AGN)"),
        ("cluster=wan", ("server", "server"), ", parameter server"),
        ("cluster=stragglers", ("server", "server"), "messages take no time"),
    ],
)
def test_the_exchange_of_each_contender_is_named_unless_it_is_free(tmp_path, overrides, modes, phrase):
    for name, mode, final in zip(("agn", "adag"), modes, (0.95, 0.9), strict=True):
        write_on(tmp_path, overrides, name, folders.info(mode=mode), final)
    assert f"{phrase};" in read_captions(tmp_path)[0]
