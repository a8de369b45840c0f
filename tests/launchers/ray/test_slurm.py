"""The batch script for Slurm makes a run on two hosts; `srun` and `scontrol` are stand-ins that know these hosts."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from distopt.runs import results
from scripts.tools.network import LIMIT_S, Network, unavailable
from scripts.tools.processes import JOINED
from tests.launchers.records import assert_complete

WHY = unavailable()
pytestmark = [pytest.mark.slow, pytest.mark.ray, pytest.mark.skipif(WHY is not None, reason=str(WHY))]

SCRIPT = Path(__file__).parents[3] / "docs" / "examples" / "cluster" / "slurm.sh"
#: Each task sees the processes of its own host alone, as `ray stop` at the end would stop those of others, and has
#: Ray's temporary files for itself.
SRUN = """#!/bin/bash
while [[ $1 == --* ]]; do shift; done
export RAY_TMPDIR={folder}/tmp
mkdir $RAY_TMPDIR
for host in {hosts}; do
    mkdir {folder}/$host
    ip netns exec $host unshare --pid --fork --kill-child --mount-proc \\
        bash -c 'mount --bind "$0" "$RAY_TMPDIR" && exec "$@"' {folder}/$host "$@" &
    tasks+=($!)
done
for task in "${{tasks[@]}}"; do wait $task || code=$?; done
exit $code
"""


def stand_in(folder: Path, name: str, text: str) -> None:
    (folder / name).write_text(text)
    (folder / name).chmod(0o755)


def test_the_batch_script_makes_a_run_on_all_nodes(tmp_path: Path) -> None:
    with Network(1, 1, joined=False) as network:
        names = [network.on(host)[-1] for host in (1, 2)]
        (tmp_path / "bin").mkdir()
        (tmp_path / ".venv").symlink_to(Path(sys.executable).parent.parent)
        stand_in(
            tmp_path / "bin",
            "srun",
            SRUN.format(hosts=" ".join(names), folder=Path(network.environment["HOME"]).parent),
        )
        stand_in(tmp_path / "bin", "scontrol", f"#!/bin/bash\necho {network.ip(1)}\necho {network.ip(2)}\n")
        slurm = {"JOB_NODELIST": "host[1-2]", "NNODES": "2", "CPUS_PER_TASK": "1", "SUBMIT_DIR": str(tmp_path)}
        environment = os.environ | network.environment | {f"SLURM_{name}": value for name, value in slurm.items()}
        environment = {name: value for name, value in environment.items() if name not in JOINED}  # it makes a token
        environment["PATH"] = f"{tmp_path / 'bin'}:{environment['PATH']}"
        arguments = ["workers=2", "epochs=1", "name=run", "launcher.placement=STRICT_SPREAD", "evaluate.points=1"]
        made = subprocess.run(
            ["bash", SCRIPT, *arguments],
            cwd=tmp_path,
            env=environment,
            capture_output=True,
            text=True,
            timeout=LIMIT_S,
        )
        assert made.returncode == 0, made.stdout + made.stderr
        assert "results: " in made.stdout, made.stdout + made.stderr  # Ray's command may fail with 0
        left = [title for host in (1, 2) for title in network.titles(host)]
    run = results.load(tmp_path / "results" / "run")
    assert_complete(run.commits, workers=2)
    assert len(set(run.info["placement"]["workers"])) == 2
    assert left == []
