"""Starting Ray contacts nothing outside the machine, and leaves nothing that changes a later start."""

import os
import subprocess
import sys

import pytest

from distopt.errors import DistoptError
from distopt.launchers.ray.hosts import local_cluster, nodes
from scripts.tools.processes import Cluster, Launched

pytestmark = [pytest.mark.slow, pytest.mark.ray]

#: Loaded by every Python process. Requests and connections beyond loopback are written down and fail unsent.
RECORDER = """
import os, sys
import requests

def note(name, line):
    with open(os.path.join(os.path.dirname(__file__), name), "a") as file:
        print(line, file=file)

def recorder(self, method, url, **options):
    note("requests", requests.Request(method, url).prepare().url)  # without a URL this fails, as the original does
    raise requests.ConnectionError("recorded, not sent")

def audit(event, arguments):
    if event in ("socket.connect", "socket.sendto") and isinstance(arguments[1], tuple):
        if arguments[1][0] not in ("127.0.0.1", "::1", "localhost"):
            note("connections", arguments[1])
            raise OSError("recorded, not sent")

requests.Session.request = recorder
sys.addaudithook(audit)
note("processes", sys.orig_argv)
"""
RUN = "run workers=1 model=booth dataset=none steps=20 evaluate.points=1"


@pytest.fixture
def recorded(tmp_path):
    """The environment of a user with an empty home, whose processes have the recorder."""
    (tmp_path / "sitecustomize.py").write_text(RECORDER)
    (tmp_path / "home").mkdir()
    for name in ("requests", "connections"):
        (tmp_path / name).touch()
    path = os.pathsep.join(filter(None, [str(tmp_path), os.environ.get("PYTHONPATH")]))
    variables = {"PYTHONPATH": path, "HOME": str(tmp_path / "home")}
    variables |= dict.fromkeys(("XDG_CACHE_HOME", "XDG_CONFIG_HOME"), str(tmp_path / "cache"))
    python("import requests; assert requests.Session.request.__name__ == 'recorder'", variables)
    return variables


def python(code, variables):
    subprocess.run([sys.executable, "-c", code], env=os.environ | variables, check=True)


def test_the_recorder_sees_the_metadata_queries_of_ray(tmp_path, recorded):
    python("from ray._common.usage import usage_lib; usage_lib.get_cluster_config_to_report('absent')", recorded)
    assert "metadata" in (tmp_path / "requests").read_text()


def test_a_local_run_sends_nothing_and_leaves_the_home_empty(tmp_path, recorded):
    with Launched(*RUN.split(), cwd=tmp_path, **recorded) as launched:
        assert launched.end() == 0, launched.output
        assert launched.left_over() == []
    assert "default_worker.py" in (tmp_path / "processes").read_text()
    assert (tmp_path / "requests").read_text() == ""
    assert (tmp_path / "connections").read_text() == ""
    assert list((tmp_path / "home").iterdir()) == []


def test_the_clusters_of_tests_and_scripts_send_no_request(tmp_path, recorded):
    with Cluster(tmp_path, **recorded):
        assert "dashboard.py" in (tmp_path / "processes").read_text()
    assert (tmp_path / "requests").read_text() == ""


def test_a_process_joins_an_authenticated_cluster_after_a_local_one(monkeypatch, tmp_path):
    token = tmp_path / "token"
    token.write_text(os.environ["RAY_AUTH_TOKEN"])
    monkeypatch.delenv("RAY_AUTH_TOKEN")
    monkeypatch.setenv("RAY_AUTH_TOKEN_PATH", str(token))
    for _ in range(2):
        with local_cluster.started(1, 100 * 2**20) as ray:
            assert [node["NodeManagerAddress"] for node in ray.nodes()] == ["127.0.0.1"]
            assert ray.get(ray.remote(lambda: 1).remote()) == 1
        assert "RAY_AUTH_TOKEN" not in os.environ
        with nodes.joined(os.environ["RAY_ADDRESS"]) as ray:
            assert ray.get(ray.remote(lambda: 2).remote()) == 2


@pytest.mark.parametrize("variable", [("RAY_AUTH_MODE", "disabled"), ("RAY_AUTH_TOKEN", "x" * 64)], ids=["no", "wrong"])
def test_a_rejected_token_is_named_as_the_cause(variable, monkeypatch):
    monkeypatch.setenv(*variable)
    monkeypatch.setattr("ray._private.ray_constants.NUM_REDIS_GET_RETRIES", 2)  # Ray would ask for twenty seconds
    with pytest.raises(DistoptError, match="token authentication failed"), nodes.joined(os.environ["RAY_ADDRESS"]):
        pass
