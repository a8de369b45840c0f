"""A group of processes is connected as soon as it exists."""

import json
import os
import subprocess
import sys

import pytest

from distopt.launchers.ray.transport.collective import place
from scripts.tools.processes import LIMIT_S

pytestmark = pytest.mark.slow

MEMBER = """
import json, sys
import jax, psutil
from distopt.launchers.ray.transport.collective import Group

Group(sys.argv[1], int(sys.argv[2]), 2)
jax.jit(lambda x: x + 1)(1.0)
links = [link for link in psutil.Process().net_connections("tcp") if link.status == psutil.CONN_ESTABLISHED]
print(json.dumps([[link.laddr.port, link.raddr.port] for link in links]))
"""


def test_gloo_connects_before_the_first_program_which_may_compile_for_longer_than_it_waits(tmp_path):
    """Also, only the program of one device gets into the compilation cache."""
    variables = os.environ | {
        "JAX_COMPILATION_CACHE_DIR": str(tmp_path),
        "JAX_PERSISTENT_CACHE_MIN_COMPILE_TIME_SECS": "0",
    }
    address = place("127.0.0.1")
    commands = [[sys.executable, "-c", MEMBER, address, str(rank)] for rank in range(2)]
    members = [subprocess.Popen(command, stdout=subprocess.PIPE, text=True, env=variables) for command in commands]
    try:
        first, second = (json.loads(member.communicate(timeout=LIMIT_S)[0].splitlines()[-1]) for member in members)
    finally:
        for member in members:
            member.kill()
    coordinator = int(address.rpartition(":")[2])
    assert [ports for ports in first if ports[::-1] in second and coordinator not in ports]
    assert [path.name.partition("-")[0] for path in tmp_path.glob("jit__lambda*-cache")] == ["jit__lambda"], (
        "not the sum"
    )
