import os
import subprocess
import sys
from pathlib import Path

import pytest

from distopt.commands.completion import candidates

PRESS_TAB = """eval "$(distopt completion bash)"
function=$(complete -p distopt | sed 's/.*-F //; s/ .*//')
COMP_LINE=$1 COMP_POINT=${#1} COMP_TYPE=9 $function distopt 2>/dev/null
echo ${COMPREPLY[@]}"""


@pytest.mark.parametrize(
    ("line", "offered"),
    [
        ("distopt run -m optimizer=adag,dil", ["adag,diloco"]),
        ("distopt rep", ["report", "replay"]),
        ("distopt list to", ["topologies"]),
        ("distopt plot results --no", ["--no-caption"]),
        ("distopt tune optimizer=diloco optimizer.mom", ["optimizer.momentum="]),
    ],
)
def test_bash_completes(line, offered):
    environment = os.environ | {"PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}"}
    ended = subprocess.run(["bash", "-c", PRESS_TAB, "bash", line], env=environment, capture_output=True, text=True)
    assert ended.stdout.split() == offered, ended.stderr


@pytest.mark.slow
def test_groups_choices_and_keys():
    assert candidates("opt") == ["optimizer="]
    assert candidates("cluster=w") == ["cluster=wan"]
    assert candidates("stop.s") == ["stop.seconds="]
    assert candidates("dataset.fi") == []
    assert candidates("dataset.fi", ["dataset=csv"]) == ["dataset.file="]
    assert candidates("wor", ["dataset=nothing"]) == []
