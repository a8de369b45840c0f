"""First guesses select a choice, or the error names it."""

import pytest

from distopt.config import combine, compose
from distopt.config.overrides import GROUPS, canonical
from distopt.errors import ConfigError
from distopt.schema.choices import aliases, normalized


@pytest.mark.parametrize(
    ("typed", "meant"),
    [
        ("optimizer=local_sgd,ddp,asgd,DiLoCo", "optimizer=averaging,synchronous,downpour,diloco"),
        ("optimizer=FedAvg,LocalSGD,model_averaging", "optimizer=fedavg,averaging"),
        ("optimizer=D-PSGD", "optimizer=dpsgd"),
        ("dataset=CIFAR-10", "dataset=cifar10"),
        ("compression@optimizer.encoder=Top-K", "compression@optimizer.encoder=topk"),
        ("name=FedAvg", "name=FedAvg"),
        ("optimizer=glob(fed*)", "optimizer=glob(fed*)"),
        ("experiment=null", "experiment=null"),
    ],
)
def test_spellings(typed, meant):
    assert canonical([typed]) == [meant]


def test_an_alias_gives_the_same_configuration():
    assert compose("optimizer=LocalSGD") == combine(["optimizer=local_sgd"])[0].config == compose("optimizer=averaging")


@pytest.mark.slow
def test_a_file_of_the_user_takes_precedence(tmp_path):
    (tmp_path / "optimizer").mkdir()
    (tmp_path / "optimizer" / "fedsgd.yaml").write_text("name: mine:fedsgd\nwindow: 3\n")
    assert compose("optimizer=FedSGD", str(tmp_path)).optimizer.name == "mine:fedsgd"


@pytest.mark.parametrize(("typed", "meant"), [("fedavgg", "fedavg"), ("MuLoCo", "diloco"), ("DILOKO", "diloco")])
def test_other_guesses_get_a_hint(typed, meant):
    with pytest.raises(ConfigError, match=rf"did you mean {meant}\?"):
        compose(f"optimizer={typed}")


@pytest.mark.parametrize("group", GROUPS)
def test_no_spelling_is_ambiguous(group):
    spellings = [normalized(each) for name, others in aliases(group).items() for each in (name, *others)]
    assert len(spellings) == len(set(spellings))
