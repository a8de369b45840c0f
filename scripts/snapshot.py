"""Record what a release promises, for `tests/compat`: its public API, and small files that it stored.

    python -m scripts.snapshot CHECKOUT tests/compat/releases/COMMIT

The files are made by the code in CHECKOUT, with the libraries of this environment.
"""

import argparse
import importlib
import inspect
import json
import os
import platform
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import redirect_stdout, suppress
from io import StringIO
from pathlib import Path
from typing import Any

#: modules that the manual has named, and `distopt.metrics`
PUBLIC = """distopt distopt.adapters.equinox distopt.adapters.linen distopt.adapters.nnx distopt.adapters.plain
    distopt.config distopt.errors distopt.metrics.convergence distopt.metrics.diagnostics distopt.metrics.edges
    distopt.metrics.efficiency distopt.metrics.staleness distopt.metrics.statistics distopt.models
    distopt.models.classifier distopt.models.dense distopt.optimizers distopt.optimizers.parts distopt.records
    distopt.results distopt.rules distopt.runs.results distopt.settings distopt.tasks distopt.testing distopt.topologies
    distopt.rules.layout distopt.trees distopt.declarations distopt.report.comparison.compare"""
BOOTH = "model=booth dataset=none local.learning_rate=0.01 epochs=null"
KEPT = "evaluate.every=10 checkpoint.every=10"
RUNS = {
    "single": f"launcher=sim {BOOTH} workers=2 optimizer=fedopt local=rmsprop launcher.width=1 stop.updates=18 {KEPT}",
    "vectorized": f"launcher=sim model=logistic local=sgd workers=4 epochs=4 {KEPT}",
    "port": f"launcher=sim {BOOTH} workers=8 cluster=ethernet_1g cluster.network.up.bytes_per_s=300 "
    f"stop.updates=18 {KEPT}",
    "ray": f"{BOOTH} workers=2 stop.updates=600 evaluate.points=2 checkpoint.every=1",
}
TUNE = f"tune launcher=sim {BOOTH} workers=1 steps=20 optimizer=agn trials=2 seeds=1 final_seeds=1 output=tuning"


def parameters(thing: Any) -> list[str]:
    """Return the parameters of a callable: `*` marks those that are keyword-only, `=` those with a default."""
    try:
        found = inspect.signature(thing).parameters.values()
    except (TypeError, ValueError):
        return []
    named = [p for p in found if p.kind not in (p.VAR_KEYWORD, p.VAR_POSITIONAL)]
    return ["*" * (p.kind == p.KEYWORD_ONLY) + p.name + "=" * (p.default is not p.empty) for p in named]


def flags(command: str) -> list[str]:
    """Return the options of a command."""
    parser = argparse.ArgumentParser()
    importlib.import_module(f"distopt.commands.{command}").add_arguments(parser)
    return sorted(parser._option_string_actions)


def keys(choice: str) -> list[str]:
    """Return the keys that a choice such as `optimizer=agn` offers in its group; for `seed=0`, all keys."""
    from omegaconf import OmegaConf

    from distopt.config import compose

    def walk(node: Any, prefix: str) -> Iterator[str]:
        for key, value in node.items():
            yield from walk(value, f"{prefix}{key}.") if isinstance(value, dict) else [f"{prefix}{key}"]

    config: Any = OmegaConf.to_container(compose([choice]))
    group = config.get(choice.partition("=")[0]) or {}
    return list(walk(config if choice == "seed=0" else group, ""))


def _names() -> Iterator[tuple[str, Any]]:
    for name in PUBLIC.split():
        with suppress(ModuleNotFoundError):  # not in this release
            module = importlib.import_module(name)
            own = [key for key, value in vars(module).items() if getattr(value, "__module__", None) == name]
            for key in getattr(module, "__all__", [key for key in own if not key.startswith("_")]):
                yield f"{name}:{key}", getattr(module, key)


def record() -> None:
    """Write the snapshot of the importable distopt into the working folder."""
    import distopt
    from distopt import cli
    from distopt.config import GROUPS, choices

    offered = ["seed=0", *(f"{group}={name}" for group in GROUPS for name in choices(group))]
    api = {
        "names": {name: " ".join(parameters(thing)) for name, thing in _names()},
        "flags": {command: " ".join(flags(command)) for command in cli.COMMANDS},
        "keys": {choice: " ".join(keys(choice)) for choice in offered},
    }
    Path("api.json").write_text(json.dumps(api, indent=1) + "\n")
    for name, words in RUNS.items():
        distopt.run([*words.split(), "output=runs", f"name={name}"])
    commands = ["calibrate runs/ray --output conf/cluster/measured.yaml"]
    if "study" in cli.COMMANDS:
        study = {
            "optimizers": ["agn", "adag"],
            "workloads": {"booth": f"launcher=sim {BOOTH} workers=1 steps=20 target=1000"},
        }
        Path("study.yaml").write_text(
            json.dumps(study | {"trials": 1, "seeds": 1, "final_seeds": 1, "output": "study"})
        )
        commands += [TUNE, "study study.yaml"]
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
