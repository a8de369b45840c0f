"""The start of a local cluster on a busy machine, and on one without `prctl`."""

import os
import subprocess
import sys
from contextlib import nullcontext

import psutil
import pytest

from distopt.errors import DistoptError
from distopt.launchers.ray.hosts import local_cluster, session
from scripts.tools.processes import LIMIT_S, wait_for_end

pytestmark = pytest.mark.slow

TIMED_OUT = Exception("The current node timed out during startup. This could happen because")


@pytest.mark.parametrize(
    ("errors", "retries", "starts"),
    [([TIMED_OUT] * 2, 2, True), ([TIMED_OUT] * 3, 2, False), ([ValueError("no such folder")], 0, False)],
)
def test_only_a_start_that_times_out_is_tried_again(monkeypatch, capsys, errors, retries, starts):
    left = list(errors)
    daemons = []

    def init(ray, **_):
        if left:
            daemons.append(ray._private.services.start_ray_process(["sleep", "600"], "raylet", fate_share=False))
            raise left.pop()

    monkeypatch.setattr(session, "init", init)
    with nullcontext() if starts else pytest.raises(DistoptError, match="Ray does not start"), local_cluster.started(1):
        assert starts
    assert capsys.readouterr().err.count("Ray starts slowly") == retries
    assert [daemon.process.poll() for daemon in daemons] == [-9] * len(errors)


WITHOUT_PRCTL = """
import os, signal, ray
from distopt.launchers.ray.hosts import local_cluster

ray._private.utils.detect_fate_sharing_support = lambda: False
with local_cluster.started(1, 100 * 2**20):
    print(os.getpid(), flush=True)
    signal.pause()
"""


@pytest.mark.ray
def test_without_prctl_the_driver_stays_in_its_group_and_its_daemons_die_with_it():
    script = ["sh", "-c", '"$0" -c "$1"; echo survived', sys.executable, WITHOUT_PRCTL]
    with subprocess.Popen(script, stdout=subprocess.PIPE, text=True, start_new_session=True) as shell:
        driver = psutil.Process(int(shell.stdout.readline()))
        group, daemons = os.getpgid(driver.pid), driver.children()
        driver.kill()
        assert group == shell.pid
        assert shell.communicate(timeout=LIMIT_S)[0] == "survived\n"
    assert len(daemons) >= 3
    assert wait_for_end(daemons) == []
