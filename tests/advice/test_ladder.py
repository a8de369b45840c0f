"""The order in which advice searches windows and methods."""

import pytest

from distopt.advice import measure
from distopt.advice.plan import plan
from distopt.advice.question import ask
from distopt.runner.display import Terminal

BOWL = ("model=booth", "dataset=none", "local=sgd", "target=0.5", "launcher.width=1")


def searched(folder, *words):
    planned = plan(ask([*BOWL, *words, f"output={folder}"]))
    with measure.executor_of(planned, Terminal()) as executor:
        return measure.search(planned, executor)[0]


@pytest.mark.parametrize(
    ("words", "order"),
    [
        ("workers=2", [2, 8, 32, 128]),
        ("workers=32", [32, 2, 8, 128]),
        ("workers=32 cluster.failures.mean_time_s=1", [32, 2, 8, 128]),
        ("workers=32 optimizer.window=5,10", [10, 5]),
    ],
)
def test_only_asynchronous_methods_begin_with_a_window_of_the_worker_count(words, order):
    planned = plan(ask([*BOWL, "steps=400", "optimizer=agn,averaging", *words.split()]))
    assert planned.windows == {"agn": order, "averaging": sorted(order)}


def test_the_stable_window_prunes_the_unstable_ones(tmp_path):
    words = "optimizer=agn", "workers=8", "steps=90", "local.learning_rate=0.05", "target=2"
    short, stable = searched(tmp_path, *words)["agn"]
    assert (short.window, short.pruned, stable.window, len(stable.scores)) == (2, True, 8, 2)


def test_a_method_is_no_slower_than_a_candidate_that_is_its_special_case(tmp_path):
    found = searched(tmp_path, "optimizer=fedbuff,agn", "workers=8", "optimizer.window=8", "steps=200", "trials=4")
    (general,), (special,) = found["fedbuff"], found["agn"]
    assert {*special.words, "optimizer.buffer=1", "optimizer.learning_rate=0.125"} <= {*general.trials[0].words}
    assert general.updates <= 1.1 * special.updates, "the two are evaluated at different times"
