"""A run names its release, and keeps that release's behaviour wherever it is opened."""

from importlib.metadata import version

import numpy as np
import pytest
import yaml

import distopt
from distopt.cli import main
from distopt.compat.corrections import SWITCHES, find_equivalent_release
from distopt.compat.layouts import guess_for_max_norm
from distopt.config import compose, fingerprint, validate
from distopt.errors import ConfigError
from distopt.schema.choices import packaged
from distopt.schema.run import RELEASE

RUN = "launcher=sim launcher.width=1 model=logistic workers=2 steps=40 evaluate.points=1 compression=randomk"


def test_the_package_and_its_configuration_name_one_release():
    assert packaged("config")["release"] == RELEASE
    assert version("distopt").startswith(f"{RELEASE}.")


@pytest.mark.parametrize(
    ("overrides", "release"),
    [
        ("local=muon compression=topk", RELEASE),
        ("local=muon model=gpt", "0.4"),
        ("compression=both compression.replies.name=powersgd", "0.4"),
        ("fragments.count=2", "0.4"),
        ("launcher=ray launcher.exchange=allreduce workers=3", "0.4"),
        ("launcher=ray cluster.network.collective=ring workers=2", RELEASE),
        ("launcher=sim cluster.network.collective=ring workers=3", RELEASE),
        ("clients.epochs=1 schedule=cosine schedule.clock=share", RELEASE),
        ("clients.epochs=1 schedule=cosine schedule.clock=share clients.share=0.5", "0.4"),
    ],
)
def test_an_old_run_counts_as_a_new_one_unless_a_correction_concerns_it(overrides, release):
    assert find_equivalent_release(compose(f"release=0.2 {overrides}")) == release


def test_a_release_sets_the_switches_that_the_user_does_not():
    config = validate(compose("release=0.3 model=cnn optimizer=fedavg clients.epochs=2 legacy_kernels=false"))
    assert (config["clients"]["legacy"], config["legacy_kernels"]) == (True, False)
    with pytest.raises(ConfigError, match=r"release=9.9"):
        validate(compose("release=9.9"))


def test_a_configuration_without_a_release_is_a_request_for_this_one():
    config = validate(compose(RUN))
    without = {key: value for key, value in config.items() if key != "release"}
    assert validate(distopt.config.from_plain(without))["release"] == RELEASE
    assert fingerprint(without) == fingerprint(config)


def test_a_stored_run_is_replayed_and_compared_by_its_release(tmp_path):
    old, new = (distopt.run(f"{RUN} output={tmp_path}/runs release={release}") for release in ("0.4", RELEASE))
    assert not np.allclose(old.params["Dense_0/kernel"], new.params["Dense_0/kernel"])
    assert any(line.startswith("release=0.4: ") for line in old.info["warnings"])
    (old.folder / "config.yaml").write_text(yaml.safe_dump({k: v for k, v in old.config.items() if k != "release"}))
    assert main(["replay", str(old.folder)]) == 0
    replay = RUN.replace("launcher=sim launcher.width=1", f"launcher=replay launcher.trace={old.folder}")
    replayed = distopt.run(f"{replay} output={tmp_path}/again")
    np.testing.assert_array_equal(replayed.params["Dense_0/kernel"], old.params["Dense_0/kernel"])
    labels = distopt.compare(tmp_path / "runs")["configuration"]
    assert [label.split()[-1] for label in labels] == ["release=0.4", f"release={RELEASE}"]


def test_the_help_shows_no_switch(capsys):
    assert main(["run", "dataset=object", "--help"]) == 0
    text = capsys.readouterr().out
    assert "batch_size" in text
    assert [key for key in SWITCHES if key in text] == []


def test_max_norm_of_a_stored_run_bounds_only_arrays_named_kernel():
    params = {"dense": {"kernel": np.zeros((3, 2)), "weight": np.zeros((2, 3))}}
    guessed = guess_for_max_norm(params)["dense"]
    assert (guessed["kernel"].role, guessed["kernel"].inputs, guessed["weight"].role) == ("hidden", (0,), "other")


FLAX_MODEL = """
import flax.linen as nn
import optax

class Net(nn.Module):
    @nn.compact
    def __call__(self, x):
        return nn.Dense(10)(x.reshape(len(x), -1))

def loss(model, batch):
    return optax.softmax_cross_entropy_with_integer_labels(model(batch[0]), batch[1]).mean()
"""


@pytest.mark.parametrize(("settings", "count"), [("", 0), ("micro_batch_size=8", 0), ("micro_batch_size=8 LOSS", 1)])
def test_an_old_run_warns_only_of_what_concerns_its_model(tmp_path, settings, count):
    (tmp_path / "net.py").write_text(FLAX_MODEL)
    settings = settings.replace("LOSS", f"model.loss={tmp_path}/net.py:loss")
    run = distopt.run(
        f"launcher=sim model={tmp_path}/net.py:Net workers=1 steps=1 release=0.9 {settings}", output=tmp_path
    )
    warnings = [each for each in run.info["warnings"] if "0.10 corrects" in each]
    assert ["the probe of a loss" in each for each in warnings] == [True] * count
