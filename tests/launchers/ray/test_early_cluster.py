"""The command starts its local cluster while it imports and checks, and a run that never begins leaves nothing."""

import json
import os
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

import psutil
import pytest

from distopt.config import compose
from distopt.launchers.ray import early_cluster
from distopt.launchers.ray.needs import LEAST_BYTES, Needs
from scripts.tools.processes import JOINED, LIMIT_S, Launched

RUN = "run workers=1 model=booth dataset=none steps=20 evaluate.points=1"
#: Notes the driver's imports and programs in their order. With HOLD it waits before it imports JAX.
RECORDER = """
import os, sys, time

def note(event, arguments):
    name = arguments[0] if event in ("import", "subprocess.Popen") else ""
    name = os.path.basename(str(name))
    if name in ("jax", "ray", "raylet"):
        with open(os.path.join(os.path.dirname(__file__), "order"), "a") as file:
            print(name, file=file)
    if name == "jax" and os.environ.get("HOLD"):
        time.sleep(86400)

if sys.orig_argv[1].endswith("distopt"):
    sys.addaudithook(note)
"""


class Command:
    """Launches commands with the recorder, in an empty folder, and with another for Ray's files."""

    def __init__(self, folder, temporary):
        self.work, self.temporary, self._order = folder / "work", Path(temporary), folder / "order"
        self.work.mkdir()
        self._order.touch()
        (folder / "sitecustomize.py").write_text(RECORDER)
        self._path = os.pathsep.join(filter(None, [str(folder), os.environ.get("PYTHONPATH")]))

    def launch(self, words, **variables):
        variables |= {"PYTHONPATH": self._path, "RAY_TMPDIR": str(self.temporary)}
        return Launched(*words.split(), cwd=self.work, **variables)

    def list_order(self):
        return self._order.read_text().split()

    def list_left_over(self):
        """Return files, and processes; all of Ray's have their session's folder in their command."""
        files = [path.name for path in (*self.work.iterdir(), *self.temporary.iterdir()) if path.name != "output.txt"]
        commands = [" ".join(process.info["cmdline"] or ()) for process in psutil.process_iter(["cmdline"])]
        return files + [command for command in commands if str(self.temporary) in command]


@pytest.fixture
def command(tmp_path):
    with tempfile.TemporaryDirectory(dir="/tmp") as temporary:  # short, for the names of sockets
        yield Command(tmp_path, temporary)


@pytest.mark.slow
@pytest.mark.ray
def test_a_run_starts_one_cluster_before_it_imports_jax_and_ends_it(command):
    with command.launch(RUN) as launched:
        assert launched.end() == 0, launched.output
    assert command.list_order() == ["ray", "raylet", "jax"]
    assert command.list_left_over() == ["results", "ray"]
    assert list(command.work.glob("results/*/plots/*.png"))


LARGER_STORE = """
import psutil
from distopt.config import compose
from distopt.launchers.ray import early_cluster
from distopt.launchers.ray.hosts import local_cluster
from distopt.launchers.ray.needs import LEAST_BYTES, Needs

with early_cluster.started_for(compose([])):
    assert psutil.Process().children()
    assert early_cluster.take(Needs(None, False, 2 * LEAST_BYTES)) is None
    assert not psutil.Process().children()
    with local_cluster.started(1, 2 * LEAST_BYTES) as ray:
        assert ray.cluster_resources()["object_store_memory"] == 2 * LEAST_BYTES
        assert ray.get(ray.remote(lambda: 1).remote()) == 1
"""


@pytest.mark.slow
@pytest.mark.ray
def test_a_cluster_that_turns_out_too_small_makes_way_for_another():
    variables = {name: value for name, value in os.environ.items() if name not in JOINED}
    subprocess.run([sys.executable, "-c", LARGER_STORE], env=variables, check=True, timeout=LIMIT_S)


@pytest.mark.slow
@pytest.mark.ray
def test_a_refused_command_leaves_no_process_and_no_folder(command):
    with command.launch("run optimizer=scaffold compression=topk") as launched:
        assert launched.end() == 1
        assert launched.output.startswith("distopt: ")
        assert len(launched.output.splitlines()) == 1, launched.output
    assert "raylet" in command.list_order()
    assert command.list_left_over() == []


@pytest.mark.slow
@pytest.mark.ray
@pytest.mark.parametrize("moment", ["ray", "jax"])
def test_ctrl_c_during_the_start_leaves_no_process_and_no_folder(command, moment):
    with command.launch(RUN, HOLD="1") as launched:
        launched.wait_for(lambda: moment in command.list_order())
        launched.interrupt()
        assert launched.end() == 130
        assert launched.output == ""
    assert command.list_left_over() == []


@pytest.mark.slow
@pytest.mark.ray
def test_sigterm_still_stops_a_run_in_order(command):
    with command.launch(f"{RUN} steps=100000000") as launched:
        launched.wait_for(launched.workers)
        launched.process.send_signal(signal.SIGTERM)
        assert launched.end() == 130, launched.output
        assert "SIGTERM received" not in launched.output  # by Ray's own handler
    (info,) = command.work.glob("results/*/run.json")
    assert json.loads(info.read_text())["status"] == "interrupted"


@pytest.mark.slow
def test_a_misspelt_command_is_refused_without_ray_and_jax(command):
    with command.launch("run optimiser=adag") as launched:
        assert launched.end() == 1
    assert command.list_order() == []


@pytest.mark.slow
@pytest.mark.parametrize(
    "words",
    ["launcher=sim", "cluster=wan", "launcher.address=auto", "launcher.address=${oc.env:NO_SUCH_VARIABLE}"],
)
def test_no_cluster_is_foreseen_for_a_run_that_needs_no_local_one(words):
    assert early_cluster.foresee_needs(compose([words])) is None


def test_a_cluster_is_foreseen_unless_a_variable_names_one_or_the_users_code_comes_first(monkeypatch):
    config = compose(["launcher.log_to_driver=true", "launcher.gpus_per_actor=0"])
    assert early_cluster.foresee_needs(config) == Needs(None, True, LEAST_BYTES)
    config.model.name = "mine.py:build"
    assert early_cluster.foresee_needs(config) is None
    monkeypatch.setenv("RAY_ADDRESS", "auto")
    assert early_cluster.foresee_needs(compose([])) is None
