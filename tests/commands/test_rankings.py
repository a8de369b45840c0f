"""A law over all commands: different problems never share a ranking, and different methods never share a row."""

import html
import io
import json
import re
import shlex
from pathlib import Path

import numpy as np
import pandas as pd
import pytest

import distopt
from distopt.cli import COMMANDS
from distopt.config import compose, fingerprint, validate
from distopt.runs.results import load_all
from tests.launchers.ray.replays import run_here

METHOD = """\
import jax
from distopt.optimizers.parts import DELTA, additive, mean
from distopt.rules import BARRIER, DistributedOptimizer

def method():
    return DistributedOptimizer(DELTA, additive(fold=lambda m: jax.tree.map(lambda d: {} * d, mean(m))), BARRIER)
"""
MODEL = """\
import flax.linen as nn

def net():
    with open("activation.txt") as file:
        return nn.Sequential([getattr(nn, file.read()), nn.Dense(2)])
"""
PROBLEM = "dataset=csv dataset.file=rows.csv model=./net.py:net workers=2 epochs=null steps=16 launcher.width=1"
SETTING = "optimizer.window=4 local=sgd local.learning_rate=0.3"
SEARCH = "metric=loss target=0.5 final_seeds=1"
BENCHMARK = {"version": 1, "workloads": {"rows": f"{PROBLEM} {SEARCH} local=sgd local.learning_rate=0.3"}}
BENCHMARK |= {"optimizers": [], "searches": 1, "windows": [4], "trials": 1, "ratios": [1]}
BENCHMARK |= {"clusters": {"even": "cluster=homogeneous"}}
TRAINERS = {
    "run": f"-m launcher=sim {PROBLEM} {SETTING} evaluate.points=2",
    "tune": f"launcher=sim {PROBLEM} {SETTING} {SEARCH} trials=1 seeds=1",
    "study": "study.yaml",
    "advise": f"{PROBLEM} {SETTING} {SEARCH} trials=1 compression=none fragments.overlap=0",
    "benchmark": "benchmark.yaml",
}
READERS = ("compare", "plot", "report")
UNRANKED = ("predict", "export", "replay", "calibrate", "list", "doctor", "completion")


def write_rows(seed):
    labels = np.arange(200) % 2
    features = np.random.default_rng(seed).normal(size=(200, 3)) + 2 * labels[:, None]
    pd.DataFrame(features).add_prefix("x").assign(label=labels).to_csv("rows.csv", index=False)


def write_activation(version):
    Path("activation.txt").write_text(("tanh", "elu")[version])


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("distopt.advice.search.timing.PACE_COMMITS", 40)
    for version in (1, 2):
        Path(f"v{version}.py").write_text(METHOD.format(version))
    Path("net.py").write_text(MODEL)
    Path("benchmark.yaml").write_text(json.dumps(BENCHMARK))
    write_rows(0)
    write_activation(0)


def name_command(trainer):
    return "tune" if trainer == "study" else trainer


def train(command, optimizers, *more):
    study = {"optimizers": optimizers.split(","), "workloads": {"rows": TRAINERS["tune"]}}
    Path("study.yaml").write_text(json.dumps(study))
    chosen = [] if command == "study" else [f"optimizer={optimizers}"]
    return run_here(
        [name_command(command), *TRAINERS[command].split(), *chosen, "output=out", "processes=1", *more], "."
    )


def list_rankings(rows):
    return sorted(sorted(labels) for _, labels in rows.fillna({"group": ""}).groupby("group")["configuration"])


def test_every_command_says_whether_it_ranks():
    assert sorted(COMMANDS) == sorted({*map(name_command, TRAINERS), *READERS, *UNRANKED})


@pytest.mark.slow
@pytest.mark.parametrize("command", TRAINERS)
def test_a_command_that_trains_keeps_methods_and_problems_apart(command):
    ended = train(command, "./v1.py,./v2.py")
    assert ended.returncode == 0, ended.stderr
    rankings = [["v1.py:method", "v2.py:method"]]
    for write, file in ((write_rows, "rows.csv"), (write_activation, "activation.txt")):
        write(1)
        ended = train(command, "averaging")
        if command == "benchmark":  # whose stored baselines would be the others of the ranking
            assert (ended.returncode, f"{file} has changed" in ended.stderr) == (1, True)
            rows = pd.read_json("out/benchmark.json").query("not baseline")
            assert [sorted(rows["optimizer"])] == rankings
            printed = run_here(["benchmark", "benchmark.yaml"], ".")
            assert (printed.returncode, f"{file} has changed" in printed.stderr) == (1, True)
        else:
            rankings.insert(0, ["averaging"])
            alone = ["one worker"] if command == "advise" else []
            expected = [sorted(labels + alone) for labels in rankings]
            folder = "out/rows" if command == "study" else "out"  # the study's own has only its latest result
            assert list_rankings(distopt.compare([folder])) == expected, ended.stderr
        write(0)


def find_commands(text):
    lines = html.unescape(re.sub(r"</?pre>", "\n", text)).replace("\\\n", " ").splitlines()
    return [shlex.split(line)[2:] for line in lines if line.strip().startswith("distopt run optimizer=")]


@pytest.mark.slow
@pytest.mark.parametrize("command", TRAINERS)
def test_every_printed_command_repeats_a_stored_run(command):
    ended = train(command, "./v1.py,averaging", *["local.learning_rate=0.1,0.3"] * (command == "run"))
    if command == "run":
        run_here(["report", "out"], ".")
    (page,) = Path("out").glob("advice.html" if command == "advise" else "report.html")
    stored = {fingerprint(run.config): run for run in load_all(["out"])[0]}
    on_screen, in_report = find_commands(ended.stdout + ended.stderr), find_commands(page.read_text())
    assert on_screen
    assert all(overrides in in_report for overrides in on_screen)
    assert {overrides[0] for overrides in in_report} >= {"optimizer=./v1.py:method", "optimizer=averaging"}
    for overrides in in_report:
        assert fingerprint(validate(compose(overrides))) in stored, overrides
    again = distopt.run(on_screen[0])
    for name, weights in distopt.load(stored[fingerprint(again.config)].folder).params.items():
        np.testing.assert_array_equal(again.params[name], weights)


@pytest.mark.slow
def test_a_command_that_reads_keeps_them_apart_too():
    train("run", "./v1.py")
    Path("v1.py").write_text(METHOD.format(3))
    train("run", "./v1.py", "steps=20")
    write_activation(1)
    train("run", "averaging")
    printed = {command: run_here([command, "out"], ".") for command in READERS}
    assert [ended.returncode for ended in printed.values()] == [0] * len(READERS)
    rows = pd.read_csv(io.StringIO(run_here(["compare", "out", "--format", "csv"], ".").stdout))
    alone, versions = list_rankings(rows)
    assert alone == ["averaging"]
    assert len({*re.findall(r"code=@\w+", str(versions))}) == 2
    assert list_rankings(pd.read_csv(next(Path("out").rglob("plots/comparison.csv")))) == [alone, versions]
    page = Path("out/report.html").read_text()
    titles = re.findall(r'<tr data-configuration="\d+">\s*<th scope="row"><i[^>]*></i>([^<]*)', page)
    assert set(re.findall(r"@\w+", str(titles))) == set(re.findall(r"code=(@\w+)", str(versions)))
    groups = {group.replace("read_files=", "read files ") for group in rows["group"]}
    assert len(groups) == 2
    assert groups <= set(re.findall(r"<option[^>]*>([^<]*)", page))


@pytest.mark.slow
def test_an_edited_baseline_gets_no_further_search():
    benchmark = BENCHMARK | {"optimizers": ["./v1.py"], "searches": 2}
    Path("benchmark.yaml").write_text(json.dumps(benchmark))
    assert run_here(["benchmark", "benchmark.yaml", "searches=1", "processes=1"], ".").returncode == 0
    Path("v1.py").write_text(METHOD.format(3))
    assert "v1.py:method has changed" in run_here(["benchmark", "benchmark.yaml", "processes=1"], ".").stderr
    assert train("benchmark", "./v1.py", "searches=1", "--cost").returncode == 0, "as yours it has a row of its own"


@pytest.mark.slow
def test_a_figure_joins_problems_only_along_the_setting_that_changes_them():
    source = (
        "import numpy as np\ndef rows(gap):\n    return [(np.float32([gap * (i % 2), i]), i % 2) for i in range(99)]\n"
    )
    Path("data.py").write_text(source)
    task = "launcher=sim model=logistic steps=2 evaluate.points=1 dataset=./data.py:rows"
    distopt.run(task, "dataset.gap=1 workers=2")
    distopt.run(task, "dataset.gap=2 workers=3")
    assert run_here(["plot", "results", "--x", "dataset.gap", "--output", "figures"], ".").returncode == 0
    assert len([*Path("figures").glob("*.png")]) == 1
    assert run_here(["plot", "results", "--x", "workers"], ".").returncode == 1
