"""`distopt.run`, `sweep`, `tune` and `plot` from Python, and from a real Jupyter kernel."""

import json
import os
import subprocess
import sys
import threading
from functools import partial
from pathlib import Path

import numpy as np
import optax
import pytest

import distopt
from distopt.cli import main
from distopt.config import combine, compose
from distopt.config.python import command
from distopt.errors import ConfigError
from distopt.optimizers.parts import MEAN_DELTA, additive
from distopt.rules import DistributedOptimizer
from scripts.tools.processes import LIMIT_S
from tests.own.sources import BOOTH, MINE, SGD, center

ENVIRONMENT = {"PYTHONPATH": str(Path(distopt.__file__).parents[1])}


def scaled(factor=1.0):
    return DistributedOptimizer(MEAN_DELTA, additive(optax.scale(factor)))


@pytest.mark.parametrize(
    "parts",
    [
        [["optimizer=agn", "optimizer.window=5"], "model.hidden=[3,4] epochs=null 'output=a, b'"],
        [
            {
                "optimizer": "agn",
                "optimizer.window": np.int64(5),
                "model.hidden": (3, 4),
                "epochs": None,
                "output": "a, b",
            }
        ],
        [
            "epochs=7",
            {
                "optimizer": {"name": "agn", "window": 5},
                "model": {"hidden": [3, 4]},
                "epochs": None,
                "output": Path("a, b"),
            },
        ],
    ],
)
def test_strings_lists_and_mappings_mean_the_same(parts):
    config = compose(*command(parts))
    assert (config.optimizer.name, config.optimizer.window) == ("agn", 5)
    assert (config.model.hidden, config.epochs, config.output) == ([3, 4], None, "a, b")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("settings", "runs"),
    [
        ({"workers": range(2, 5), "optimizer": [scaled, "adag"]}, 6),
        ({"model.hidden": [8, 8], "seeds": [0, 1], "trackers": []}, 2),
        ({"model.hidden": [[8], [8, 8]], "local.learning_rate": np.array([1e-5, 1e-3])}, 4),
        ({"model": "booth", "model.start": [1, 2], "local.clip_norm": [None, 1]}, 2),
    ],
)
def test_a_list_is_swept_unless_its_setting_takes_one(settings, runs):
    assert len(combine(*command([settings], several=True))) == runs


def test_a_folder_of_configuration_files_is_an_argument_or_a_word():
    assert command(["-m --config-dir mine seed=1"]) == command([{"seed": 1}], Path("mine")) == (["seed=1"], "mine")


@pytest.mark.parametrize(
    ("call", "told"),
    [
        (lambda: distopt.run(workers=object()), "workers: cannot take an object of type object"),
        (lambda: distopt.run(seeds=[0, 1]), "distopt.sweep"),
        (lambda: distopt.run(compose(), seed=1), "takes no overrides"),
        (lambda: distopt.run("--config-dir"), "expected one argument"),
        (lambda: distopt.run("optimizer=__main__:absent"), "define it in this notebook"),
        (lambda: distopt.sweep(optimizer=[]), "holds no value"),
        (lambda: distopt.run(dataset=[([0.5], 1)] * 9), "^dataset: .* give a function that returns them$"),
        (lambda: distopt.sweep(BOOTH, workers=[0, -1]), "workers=0 must be"),
    ],
)
def test_mistakes_are_told(call, told):
    with pytest.raises(ConfigError, match=told):
        call()


@pytest.mark.slow
def test_functions_closures_and_optax_objects_are_swept_and_replayed():
    closures = [(lambda factor: lambda: scaled(factor))(each) for each in (1.0, 0.5)]
    runs = distopt.sweep(BOOTH, optimizer=[*closures, partial(scaled, factor=0.5)], local=optax.sgd(0.01))
    np.testing.assert_allclose(center(runs[1]), center(runs[2]), rtol=1e-6)
    assert not np.allclose(center(runs[0]), center(runs[1]))
    assert len(runs.table) == 3
    assert repr(runs) == f"<3 runs of lambda, lambda_2, scaled, in {Path('results').absolute()}>"
    assert len(repr(runs[0])) < 80 + len(str(runs[0].folder))
    distopt.run(closures[1], BOOTH, SGD)  # takes the name of the first
    assert main(["replay", str(runs[0].folder)]) == 0


@pytest.mark.slow
def test_a_function_that_another_python_has_pickled_is_replayed_from_its_source(capsys):
    run = distopt.run(BOOTH, SGD, optimizer=lambda: scaled())
    record = json.loads((run.folder / "run.json").read_text())
    record["versions"]["python"] = "3.11.7"
    (run.folder / "run.json").write_text(json.dumps(record))
    assert main(["replay", str(run.folder), "--trust-code"]) == 0
    assert "identical" in capsys.readouterr().out
    assert list(run.folder.glob("code/*.pickle"))
    assert distopt.load(run.folder).evals.equals(run.evals)


@pytest.mark.slow
def test_a_function_that_cannot_be_pickled_runs_with_a_warning():
    lock = threading.Lock()
    (warning,) = distopt.run(BOOTH, SGD, optimizer=lambda: lock and scaled()).info["warnings"]
    assert "gets no copy of it (cannot pickle" in warning
    with pytest.raises(ConfigError, match="cannot be sent to workers"):
        distopt.run(BOOTH, optimizer=lambda: lock and scaled(), launcher="ray")


@pytest.mark.slow
def test_equal_cells_have_one_hash_in_every_process_and_what_they_read_counts():
    cells = """
import dataclasses, typing
from distopt import plugins
import constants
class State(typing.NamedTuple):
    count: int = 0
@dataclasses.dataclass
class Options:
    rate: float = 0.1
def helper(form): return State(LIMIT * constants.GAIN) if form in {"a", "b", "c"} else Options()
def rule(): return helper("a")
for LIMIT in (1, 2):
    print(plugins.bundle_of("__main__:rule").digest)
assert "constants.py" in plugins.bundle_of("__main__:rule").files
"""
    first, second = (
        subprocess.check_output([sys.executable, "-c", "\n" * n + cells], env=ENVIRONMENT | {"PYTHONHASHSEED": str(n)})
        for n in (1, 2)
    )
    assert first == second
    assert len({*first.split()}) == 2


@pytest.mark.slow
@pytest.mark.parametrize(
    ("swept", "text", "count"),
    [
        pytest.param("seed=1,2", "seed=1, and perhaps others: still improving", 1, id="a warning for seeds"),
        pytest.param("local.learning_rate=0.001,0.002", "2 of these 2 runs were still", 1, id="a count for rivals"),
        pytest.param("model.noise=0,9", "still improving", 1, id="a count for workloads"),
    ],
)
def test_a_sweep_prints_each_warning_once_and_no_summaries(capsys, swept, text, count):
    words = [*BOOTH.split(), "optimizer=sequential", swept, "evaluate.points=8", "optimizer.window=2"]
    assert main(["run", "-m", *words]) == 0
    out, err = capsys.readouterr()
    assert err.count("uses 1 of the 2 workers") == 1
    assert (out + err).count(text) == count
    assert (out + err).count("still falling") == swept.startswith("seed")
    assert "start-up" not in out
    assert out.endswith("2 runs: 2 done\n")


@pytest.fixture
def cell(project, tmp_path):
    """Runs a cell in a Jupyter kernel, and returns what the notebook shows as its value."""
    from jupyter_client.manager import KernelManager

    manager = KernelManager(transport="ipc", ip=str(tmp_path / "k"))
    manager.start_kernel(cwd=str(project), env=os.environ | ENVIRONMENT | {"IPYTHONDIR": str(tmp_path)})
    client = manager.blocking_client()

    def execute(source):
        messages = []
        reply = client.execute_interactive(source, output_hook=messages.append, timeout=LIMIT_S)["content"]
        assert reply["status"] == "ok", "\n".join(reply["traceback"])
        assert not any("\x1b[" in each["content"].get("text", "") for each in messages)
        return next((each["content"]["data"] for each in messages if each["msg_type"] == "execute_result"), None)

    try:
        client.start_channels()
        client.wait_for_ready(120)
        yield execute
    finally:
        client.stop_channels()
        manager.shutdown_kernel()


@pytest.mark.slow
def test_a_notebook_tunes_its_function_and_shows_table_and_figure(cell, capsys):
    words = f"{BOOTH} {SGD} optimizer.window=2 target=30 trials=2 seeds=1 final_seeds=2"
    cell(MINE)
    shown = cell(f"import distopt\nresult = distopt.tune({words!r}, optimizer=[scaled, 'agn'], processes=2)\nresult")
    assert "scaled, agn" in shown["text/plain"]
    assert len(shown["text/plain"]) < 300
    assert "<table" in cell("result.table.to_json('rows.json', orient='records'); result.table")["text/html"]
    assert "image/png" in cell("next(iter(distopt.plot(result).values()))")

    assert main(["tune", *words.split(), "optimizer=mine.py,agn", "--format", "json", "output=file"]) == 0
    printed, rows = json.loads(capsys.readouterr().out)["rows"], json.loads(Path("rows.json").read_text())
    assert any(row["success_rate"] for row in rows)
    assert [[*row] for row in rows] == [[*row] for row in printed]
    assert [row["time_to_target_s"] for row in rows] == pytest.approx(
        [row["time_to_target_s"] for row in printed], rel=1e-4
    )
    Path("constants.py").unlink()
    assert main(["replay", str(next(Path("tuning").glob("*-scaled-*")))]) == 0
