"""A law over the commands that search: `compare` of a folder repeats the answer of the command that made it."""

import io
import json
import re
from pathlib import Path

import pandas as pd
import pytest

from tests.launchers.ray.replays import run_here

pytestmark = pytest.mark.slow

PROBLEM = "model=quadratic dataset=none local=sgd optimizer.window=2 epochs=null"
NOISY = f"launcher=sim {PROBLEM} workers=2 stop.seconds=1 cluster.step.law=exponential target=0.05"
STUDY = {"optimizers": ["agn", "averaging"], "workloads": {"bowl": NOISY}, "trials": 8, "seeds": 1}
ADVICE = f"advise {PROBLEM} workers=4 steps=100 target=0.001 trials=2 compression=none fragments.overlap=0"
COMMANDS = {
    "sweep": f"run -m {NOISY} optimizer=agn,averaging,adag local.learning_rate=0.05 seeds=[0,1,2,3,4,5]",
    "tuning": f"tune {NOISY} optimizer=agn,averaging trials=8 seeds=1",
    "study": "tune study.yaml",
    "advice led by one worker": f"{ADVICE} optimizer=synchronous,averaging cluster=wan",
    "advice with a re-timed method": f"{ADVICE} optimizer=synchronous,averaging,diloco,slowmo,dpsgd",
}


def read_output(line):
    ended = run_here(line.split(), ".")
    assert ended.returncode == 0, ended.stderr
    return ended.stdout


@pytest.mark.parametrize("name", COMMANDS)
def test_compare_gives_the_leaders_times_seeds_and_verdicts_of_the_command(name, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("study.yaml").write_text(json.dumps(STUDY))
    screen = " ".join(read_output(f"{COMMANDS[name]} output=out processes=1").split())
    best = json.loads(read_output("compare out --table best --format json"))
    statement = best["notes"][0]
    assert re.search("leads|wins|tied", statement)
    assert statement in screen

    rows = pd.read_csv(io.StringIO(read_output("compare out --format csv"))).set_index("optimizer")
    times = rows["time_to_hold_s"].to_dict()
    assert times == pytest.approx({row["contender"]: row["time_to_hold_s"] for row in best["rows"]})
    assert rows["seeds"].to_dict() == {row["contender"]: row["time_to_hold_s seeds"] for row in best["rows"]}
    if name.startswith("advice"):
        advice = json.loads(Path("out/advice.json").read_text())
        advised = [*advice["rows"], advice["one_worker"]]
        assert times == pytest.approx({row["optimizer"]: row["time_to_target_s"] for row in advised})
        assert rows["seeds"].to_dict() == {row["optimizer"]: 6 * (row["basis"] == "measured") for row in advised}
        assert ("One worker leads" in statement) if "one worker" in name else (rows["seeds"] == 0).any()
        assert set(best["notes"]) >= {note for note in advice["notes"] if "on an ideal cluster" in note} != set()
        assert "lacks final runs" in read_output("compare out --table best --target 0.1"), "its clock is another"
    elif name != "sweep":
        assert times == pytest.approx(pd.read_csv("out/table.csv", index_col=0)["time_to_target_s"].to_dict())
        (seeds,) = set(rows["seeds"])
        assert seeds > 6, "the final stage has added seeds"
        assert f"of {seeds} seeds" in screen
        assert f"configurations · {seeds} seeds" in Path("out/report.html").read_text()
    if name == "study":
        (ratio,) = pd.read_csv("out/races.csv")["speed_ratio"]
        assert ratio == pytest.approx(times["averaging"] / times["agn"], rel=1e-5)
