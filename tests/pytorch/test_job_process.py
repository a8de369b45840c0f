"""The process that describes and converts a Hugging Face model; a stand-in for `library` spares it the imports."""

import os
import sys
from pathlib import Path

import psutil
import pytest

from distopt.errors import ConfigError
from distopt.pytorch.hf import job_process, jobs

#: notes the process of each job, and ends it on request
LIBRARY = """
import json, os, sys, types

def main(given):
    job, settings, folder, arguments = json.loads(given)
    with open(os.path.join(folder, "jobs"), "a") as file:
        print(job, os.getpid(), file=file)
    if "signal" in arguments:
        os.kill(os.getpid(), arguments["signal"])
    if "code" in arguments:
        os._exit(arguments["code"])

for name in ("distopt", "distopt.models", "distopt.pytorch.hf"):  # packages without their imports of JAX
    sys.modules[name] = types.ModuleType(name)
    sys.modules[name].__path__ = [os.path.join(ROOT, *name.split("."))]
sys.modules["distopt.pytorch.hf"].library = types.SimpleNamespace(main=main)
"""


@pytest.fixture
def run(tmp_path, monkeypatch):
    root = str(Path(jobs.__file__).parents[3])
    (tmp_path / "sitecustomize.py").write_text(f"ROOT = {root!r}\n{LIBRARY}")
    monkeypatch.setenv("PYTHONPATH", str(tmp_path), prepend=os.pathsep)
    monkeypatch.delitem(sys.modules, "torch", raising=False)

    def run(job, **arguments):
        jobs.run(job, {"id": "tiny"}, tmp_path, arguments)
        name, pid = (tmp_path / "jobs").read_text().splitlines()[-1].split()
        assert name == job
        return int(pid)

    yield run
    jobs._close_waiting()


def test_one_process_describes_and_converts_and_then_ends(run):
    pid = run("describe")
    assert run("convert") == pid
    assert not psutil.pid_exists(pid)
    assert not psutil.pid_exists(run("export"))


def test_an_idle_process_ends_and_is_replaced(run, monkeypatch):
    monkeypatch.setattr(job_process, "IDLE_SECONDS", 0.0)
    pid = run("describe")
    os.waitid(os.P_PID, pid, os.WEXITED | os.WNOWAIT)
    assert run("convert") != pid


@pytest.mark.parametrize(("end", "told"), [({"signal": 9}, "was killed"), ({"code": 3}, "failed with the error")])
def test_a_process_that_dies_in_a_job_is_reported_and_not_started_again(run, tmp_path, end, told):
    run("describe")
    with pytest.raises(ConfigError, match=f"model.id=tiny: the process that loads it {told}"):
        run("convert", **end)
    assert len((tmp_path / "jobs").read_text().splitlines()) == 2
