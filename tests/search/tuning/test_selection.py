"""A search reports its result on seeds that had no part in choosing it."""

import pytest

import distopt
from distopt.runs.results import load_all

pytestmark = pytest.mark.slow


def test_trials_close_choices_and_final_runs_have_seeds_of_their_own(tmp_path):
    problem = "launcher=sim model=quadratic model.noise=1 dataset=none workers=2 steps=8 optimizer=averaging local=sgd"
    search = "local.learning_rate=0.0800,0.0801 local.clip_norm=null trials=2 seeds=1 final_seeds=2"
    (record,) = distopt.tune(problem, search, output=str(tmp_path), progress=False).records
    runs, _ = load_all([tmp_path])
    (chosen,) = [float(search.chosen["local.learning_rate"]) for search in record.searches]
    of_loser = {run.seed for run in runs if run.config["local"]["learning_rate"] != chosen}
    of_finals = {distopt.load(folder).seed for folder in record.finals("averaging")}
    assert (len(of_loser), len(of_finals), of_loser & of_finals) == (2, 2, set())
