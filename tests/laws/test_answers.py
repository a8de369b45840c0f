"""The laws of answers hold on drawn sweeps and tunings of a quadratic."""

import html
import io
import json
import os
import re
import shlex
import tempfile
from pathlib import Path

import pandas as pd
import pytest
from hypothesis import HealthCheck, assume, given, seed, settings
from hypothesis import strategies as st

from distopt.config import choices
from distopt.runs.results import load_all
from distopt.schema.costs import COSTS
from tests.launchers.ray.replays import run_here
from tests.laws.draws import pick

pytestmark = pytest.mark.slow

PROBLEM = "launcher=sim model=quadratic dataset=none model.noise=0.05 local=sgd epochs=null steps=48 processes=1"
COMMANDS = {
    "sweep": "run -m local.learning_rate=0.02 optimizer.window=2 workers=4 seeds=[0,1,2]",
    "tuning": "tune workers=4 trials=3 seeds=1 final_seeds=2 local.clip_norm=null",
}
VARIED = ("", "workers=2,4", "cluster=homogeneous,wan", "optimizer.window=1,4", "compression=none,int8")
VARIED += ("local.learning_rate=0.01,0.08",)
GOALS = ["metric=loss", "target=0.1", *(f"target=0.1 cost={axis}" for axis, kind in COSTS.items() if not kind.needs)]
#: settings of which some change a result here, and others cannot
FURTHER = (
    *("batch_size=8", "epochs=7", "evaluate.samples=50", "evaluate.decay=0.5", "distillation.share=0.3"),
    *("cluster.stragglers.factor=3", "cluster.step.mfu=0.2", "cluster.step.cv=0.3", "schedule=cosine", "debug=false"),
)
UNITS = {"B": 1, "kB": 1e3, "MB": 1e6}


@st.composite
def requests(draw, command):
    optimizers = {pick(draw, choices("optimizer")) for _ in range(pick(draw, [2, 1, 3]))}
    line = f"{COMMANDS[command]} {PROBLEM} optimizer={','.join(sorted(optimizers))} {pick(draw, VARIED)}"
    by_key = {word.partition("=")[0]: word for word in f"{line} {pick(draw, GOALS)}".split()}
    return " ".join(by_key.values())


def ask(line, folder):
    """Return the screen of a command. A refusal, or a method without a setting, is no example."""
    ended = run_here([*line.split(), "output=out"], folder)
    assert not re.search("Traceback|warning: no (comparison|figures|report|table)", ended.stdout + ended.stderr)
    assume(ended.returncode == 0)
    return ended.stdout


def compare(folder, *options):
    ended = run_here(["compare", "out", *options], folder)
    assert ended.returncode == 0, ended.stderr
    return ended.stdout


def read_cells(text):
    """Return the first number of each cell, and how far the value that it was rounded from may lie."""
    cells = []
    for number, exponent, unit in re.findall(
        r"(?<![\w.\[])(\d[\d,]*\.?\d*)(e[-+]\d+)?(?: \[[^]]*\])?(?: (B|kB|MB)\b)?", text
    ):
        factor = float(f"1{exponent}") * UNITS.get(unit, 1)
        cells.append((float(number.replace(",", "")) * factor, 0.51 * factor / 10 ** len(number.partition(".")[2])))
    return cells


def assert_outputs_agree(screen, folder):
    best = json.loads(compare(folder, "--table", "best", "--format", "json"))
    run_here(["report", "out"], folder)
    report = html.unescape(Path(folder, "out/report.html").read_text().partition('id="curves"')[0])
    latex, markdown = (Path(folder, f"out/answer.{ending}").read_text() for ending in ("tex", "md"))
    statements = [note for note in best["notes"] if re.search(r" (leads|wins|are tied|misses the target)\b[.,]", note)]
    for statement in (each for each in statements if "rank by" not in each and "tune for" not in each):
        assert statement in " ".join(screen.split())
        assert statement in report
    for text in (" ".join(screen.split()), report, markdown):
        assert best["caption"].partition(";")[0] in text

    rows = pd.read_csv(io.StringIO(compare(folder, "--table", "best", "--format", "csv")))
    columns = [name for name in rows if f"{name} seeds" in rows]
    pd.testing.assert_frame_equal(rows[columns], pd.DataFrame(best["rows"])[columns].astype(float), check_dtype=False)
    full = pd.read_csv(io.StringIO(compare(folder, "--format", "csv")))[best["quantity"]]
    tables = screen.partition("───")[2], latex.partition("midrule")[2], markdown.partition("|:--")[2]
    tables += (report.partition("<tbody>")[2].partition("</tbody>")[0],)
    for value in filter(lambda value: 0 < value < float("inf"), rows[columns].to_numpy().ravel()):
        assert (full - value).abs().min() <= 1e-9 * value
        for table in tables:
            assert any(abs(shown - value) <= error for shown, error in read_cells(table)), (value, table)


def assert_command_repeats_its_run(screen, folder):
    for command in re.findall(r"^  distopt (run .*)", screen.replace("\\\n", ""), re.MULTILINE)[:1]:
        assert run_here([*shlex.split(command), "output=again"], folder).returncode == 0
        (again,), stored = (load_all([Path(folder, name)])[0] for name in ("again", "out"))
        assert any(again.evals.equals(run.evals) for run in stored), command


def assert_caption_names_only_causes(line, further, folder):
    with tempfile.TemporaryDirectory() as other:
        ask(" ".join([*(word for word in line.split() if word.split("=")[0] != further.split("=")[0]), further]), other)
        captions = {Path(each, "out/answer.md").read_text().partition("\n")[0] for each in (folder, other)}
        results = [{run.evals.to_csv() for run in load_all([Path(each, "out")])[0]} for each in (folder, other)]
    assert len(captions) == 1 or results[0] != results[1], f"{further} changes nothing, but {captions}"


@pytest.mark.parametrize(("command", "examples"), [("sweep", 4), ("tuning", 2)])
def test_answers_keep_the_laws(command, examples):
    is_long = os.environ.get("DISTOPT_FUZZ") == "many"

    @seed(1)
    @settings(
        max_examples=examples * (12 if is_long else 1),
        deadline=None,
        database=None,
        suppress_health_check=list(HealthCheck),
    )
    @given(requests(command), st.composite(lambda draw: pick(draw, FURTHER))())
    def check_request(line, further):
        with tempfile.TemporaryDirectory() as folder:
            screen = ask(line, folder)
            assert_outputs_agree(screen, folder)
            assert_command_repeats_its_run(screen, folder)
            if command == "sweep":
                assert_caption_names_only_causes(line, further, folder)

    check_request()
