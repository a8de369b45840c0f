"""The laws hold on a seeded sample of configurations."""

import os
import shutil
import subprocess
import sys

import pytest

from distopt.config import choices
from tests.laws.campaign import describe_violations, try_optimizer
from tests.laws.draws import write_inputs
from tests.laws.laws import is_listed
from tests.suite import ROOT

BATCH = 10  # of `campaign.py`, whose first draws these are
NOVEL = """
from hypothesis import Phase, find, settings
from tests.laws.draws import configurations, list_settings, write_inputs

write_inputs()
is_bold = lambda drawn: "optimizer=novel" in drawn.base and "optimizer.boldness=" in str(drawn.features)
drawn = find(configurations(), is_bold, settings=settings(phases=[Phase.generate], derandomize=True, database=None))
assert list_settings(drawn._replace(features=()))["novelty"] == 3
"""


@pytest.fixture(autouse=True)
def inputs(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write_inputs()


def assert_laws(name, **options):
    violations = describe_violations(list(try_optimizer(name, f"{BATCH} {name}", **options)))
    assert not violations, "\n".join(violations)


@pytest.mark.slow
@pytest.mark.parametrize("name", choices("optimizer"))
def test_simulations_keep_the_laws(name):
    assert_laws(name, count=2)


@pytest.mark.slow
@pytest.mark.threads
@pytest.mark.parametrize("name", ["eamsgd", "noloco", "synchronous", "dana", "gem", "sandblaster"])
def test_real_runs_in_threads_keep_the_laws(name):
    assert_laws(name, launcher="ray")


@pytest.mark.slow
@pytest.mark.ray
@pytest.mark.parametrize("name", ["agn", "noloco"])
def test_real_runs_keep_the_laws(name):
    assert_laws(name, launcher="ray")


def test_a_refusal_is_not_listed_for_naming_a_setting():
    assert not is_listed("label_smoothing=0.1 optimizer=adag: not implemented")
    assert not is_listed("compression=int8 schedule=cosine: not implemented")


@pytest.mark.slow
def test_a_new_optimizer_and_new_settings_are_drawn_without_an_edit(tmp_path):
    package = tmp_path / "distopt"
    shutil.copytree(ROOT / "conf", package / "conf")
    for part in (ROOT / "distopt").iterdir():
        if part.name != "conf":
            (package / part.name).symlink_to(part)
    for name in set(choices("optimizer")) - {"adag"}:  # so that few draws find the new one
        (package / f"conf/optimizer/{name}.yaml").unlink()
    (package / "conf/optimizer/novel.yaml").write_text("name: novel.py:novel\nwindow: 2\nboldness: 0.5\n")
    factory = "from distopt.optimizers.agn import agn\n\n\ndef novel(*, boldness):\n    return agn()\n"
    (tmp_path / "novel.py").write_text(factory)
    with (package / "conf/config.yaml").open("a") as file:
        file.write("novelty: 3\n")
    subprocess.run([sys.executable, "-c", NOVEL], check=True, env=os.environ | {"PYTHONPATH": str(ROOT)})
