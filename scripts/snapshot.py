"""Record small files that a release stores, for `tests/compat`. Keep only those that a migration needs.

    python -m scripts.snapshot CHECKOUT tests/compat/releases/COMMIT

The files are made by the code in CHECKOUT, with the libraries of this environment.
"""

import argparse
import json
import os
import platform
import shutil
import subprocess
import sys
import tempfile
from contextlib import redirect_stdout
from io import StringIO
from pathlib import Path

BOOTH = "model=booth dataset=none local.learning_rate=0.01 epochs=null"
KEPT = "evaluate.every=10 checkpoint.every=10"
UNEQUAL = f"launcher=sim cluster=heterogeneous model.hidden=[2] epochs=null stop.updates=28 {KEPT}"
TABLE = f"{UNEQUAL} local=sgd local.learning_rate=0.2 optimizer.window=1"
RUNS = {
    "ace-single": f"{TABLE} workers=4 optimizer=ace optimizer.forget_after=4 launcher.width=1",
    "ca2fl-vectorized": f"{TABLE} workers=4 optimizer=ca2fl optimizer.buffer=3 launcher.width=4",
    "ringleader-vectorized": f"{TABLE} workers=3 optimizer=ringleader seed=4 launcher.width=4",
    "sandblaster-single": f"{UNEQUAL} optimizer=sandblaster optimizer.window=2 optimizer.portions=3 "
    "optimizer.memory=2 workers=2 launcher.width=1",
    "single": f"launcher=sim {BOOTH} workers=2 optimizer=fedopt local=rmsprop launcher.width=1 stop.updates=18 {KEPT}",
    "vectorized": f"launcher=sim model=logistic local=sgd workers=4 epochs=4 {KEPT}",
    "port": f"launcher=sim {BOOTH} workers=8 cluster=ethernet_1g cluster.network.up.bytes_per_s=300 "
    f"stop.updates=18 {KEPT}",
    "ray": f"{BOOTH} workers=2 stop.updates=600 evaluate.points=2 checkpoint.every=1",
}
TUNE = f"tune launcher=sim {BOOTH} workers=1 steps=20 optimizer=agn trials=2 seeds=1 final_seeds=1 output=tuning"


def record() -> None:
    """Write the snapshot of the importable distopt into the working folder."""
    import distopt
    from distopt import cli

    for name, words in RUNS.items():
        distopt.run([*words.split(), "output=runs", f"name={name}"])
    study = {
        "optimizers": ["agn", "adag"],
        "workloads": {"booth": f"launcher=sim {BOOTH} workers=1 steps=20 target=1000"},
    }
    Path("study.yaml").write_text(json.dumps(study | {"trials": 1, "seeds": 1, "final_seeds": 1, "output": "study"}))
    commands = ["calibrate runs/ray --output conf/cluster/measured.yaml", TUNE, "tune study.yaml"]
    for command in commands:
        with redirect_stdout(StringIO()):
            assert cli.main(command.split()) == 0, command


def main() -> None:
    """Record a checkout in a process of its own, and keep the files without figures, trials and the host's name."""
    from scripts.tools.processes import node_environment

    parser = argparse.ArgumentParser(prog="python -m scripts.snapshot", description=__doc__)
    parser.add_argument("checkout", type=Path)
    parser.add_argument("folder", type=Path)
    given = parser.parse_args()
    with tempfile.TemporaryDirectory() as home, tempfile.TemporaryDirectory() as work:
        environment = os.environ | node_environment(Path(home)) | {"PYTHONPATH": str(given.checkout.absolute())}
        program = f"import runpy; runpy.run_path({__file__!r})['record']()"
        subprocess.run([sys.executable, "-c", program], cwd=work, env=environment, check=True)
        shutil.copytree(
            work, given.folder, ignore=shutil.ignore_patterns("*.png", "*.svg", "*.html", "*.md", "*-s[0-9]-*")
        )
    for file in given.folder.rglob("run.json"):
        info = json.loads(file.read_text())
        info["host"] |= {"name": "host", "cpu": platform.machine(), "platform": platform.system()}
        file.write_text(json.dumps(info, indent=2))
    for file in given.folder.rglob("commands.json"):
        file.write_text(file.read_text().replace(work, "/project"))


if __name__ == "__main__":
    main()
