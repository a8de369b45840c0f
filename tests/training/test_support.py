"""The support table is what runs: every cell is built and checked, and every remedy that a refusal names works."""

import pytest

from distopt.cli import main
from distopt.config import compose, validate
from distopt.errors import ConfigError
from distopt.launchers.workload import cluster
from distopt.runner.preparation import check
from distopt.training.building import build
from distopt.training.checks.support import CONFLICTS, FEATURES, REFUSED

MODES = {
    "server": "optimizer=diloco",
    "shards": "optimizer=diloco launcher.servers=2",
    "allreduce": "optimizer=diloco launcher.exchange=allreduce",
    "regions": "optimizer=halos",
    "gossip": "optimizer=dpsgd",
}
COMMON = {"ray": "launcher.cpus_per_actor=0.25 launcher.address=null", "sim": ""}


def checked(launcher, words):
    given = f"launcher={launcher} {COMMON[launcher]} workers=4 optimizer.window=4 model.hidden=[8] {words}".split()
    given = list({word.partition("=")[0]: word for word in given}.values())
    predicted = main(["predict", *given])
    try:
        experiment = build(validate(compose(given)))
        check([experiment])
    except ConfigError:
        assert predicted == 1, "predict accepts what a run refuses"
        raise
    assert predicted == 0, "predict refuses what a run accepts"
    return experiment


@pytest.mark.slow
@pytest.mark.parametrize("mode", MODES)
@pytest.mark.parametrize("name", FEATURES)
def test_a_cell_is_refused_with_its_reason_or_passes_all_checks(mode, name):
    words, refusal = f"{MODES[mode]} {FEATURES[name].example}", REFUSED[mode].get(name)
    if (mode, name) == ("regions", "weighting"):  # it needs rounds
        words += " optimizer=hierarchical"
    if refusal and refusal.real:
        with pytest.raises(ConfigError, match=refusal.reason) as refused:
            checked("sim", words)
        checked("sim", f"{words} {str(refused.value).rpartition('; set ')[2]}")
    if refusal is None or refusal.real:
        assert checked("ray", words).mode == mode
        return
    with pytest.raises(ConfigError) as refused:
        checked("ray", words)
    (problem,) = [problem for problem in refused.value.problems if refusal.reason in problem]
    if len(refused.value.problems) == 1:
        for remedy in problem.rpartition("; set ")[2].split(", or "):
            if remedy != "launcher=sim":
                kept = words.replace("attack.attackers=1", "") if remedy == "attack=none" else words
                checked("ray", f"{kept} {remedy}")
    if not refusal.simulated:
        with pytest.raises(ConfigError):
            checked("sim", words)
    else:
        assert checked("sim", words).mode == mode


@pytest.mark.slow
@pytest.mark.parametrize(
    ("conflict", "feature"),
    [
        pytest.param(each, it, id=f"{each.example} {it.example}")
        for each in CONFLICTS
        for it in (*each.excludes, *each.simulated)
    ],
)
def test_a_conflict_is_refused_with_its_reason_and_both_remedies_work(conflict, feature):
    is_real = "launcher." in feature.example or feature in conflict.simulated
    launcher, words = "ray" if is_real else "sim", f"{conflict.example} {feature.example}"
    with pytest.raises(ConfigError) as refused:
        checked(launcher, f"optimizer=diloco {words}")
    (problem,) = [problem for problem in refused.value.problems if conflict.reason in problem]
    for remedy in problem.rpartition("; set ")[2].split(", or "):
        checked("sim" if remedy == "launcher=sim" else launcher, f"optimizer=diloco {words} {remedy}")


@pytest.mark.slow
@pytest.mark.parametrize("launcher", COMMON)
@pytest.mark.parametrize(
    ("mode", "spellings"),
    [
        ("shards", ("launcher.servers=2", "cluster.server.count=2")),
        ("allreduce", ("launcher.exchange=allreduce", "cluster.network.collective=ring")),
    ],
)
def test_both_spellings_mean_the_same_in_both_launchers(launcher, mode, spellings):
    one, other = (checked(launcher, f"optimizer=diloco {spelling}") for spelling in spellings)
    assert one.mode == other.mode == mode
    assert cluster(one) == cluster(other) != cluster(checked(launcher, "optimizer=diloco"))


def test_two_numbers_of_shards_are_refused():
    with pytest.raises(ConfigError, match=r"launcher.servers=2 cluster.server.count=3: both are the number of shards"):
        checked("sim", "launcher.servers=2 cluster.server.count=3")


def test_a_refusal_names_the_spelling_that_was_used():
    told = "quorum.size=3 cluster.network.collective=tree: .*set quorum.size=null, or cluster.network.collective=server"
    with pytest.raises(ConfigError, match=told):
        checked("ray", "optimizer=diloco cluster.network.collective=tree quorum.size=3")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("words", "told"),
    [
        ("micro_batch_size=5", "must divide"),
        ("schedule=cosine schedule.length=99999", "longer than the budget"),
        ("optimizer=eamsgd local=sgd local.on_pull=reset dataset.partition=key", "local.on_pull=keep"),
    ],
)
def test_what_only_building_shows_is_refused_by_run_and_prediction(words, told):
    with pytest.raises(ConfigError, match=told):
        checked("sim", words)
