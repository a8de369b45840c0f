"""Text from the environment is in no file that a command writes, and is read again where a run needs it."""

import json
import traceback
from pathlib import Path

import numpy as np
import pytest

import distopt
from distopt.cli import main
from distopt.config import compose, validate
from distopt.errors import ConfigError, ResultsError
from distopt.runs import checkpoints
from distopt.runs.environment import conceal_config
from distopt.system import secrets
from distopt.system.files.untrusted import LONGEST

SECRET = "zq7secret"
CODE = """
import numpy as np
from flax import linen as nn

def data(token, header=None):
    if token.endswith("expired"):
        raise OSError(f"the server refuses {token} now")
    if "@" in token:
        raise OSError("." * int(header or 0) + f" the password {token.split(':')[2].split('@')[0]} is wrong")
    x = np.random.default_rng(token.endswith("other data")).normal(size=(60, 2)).astype("f")
    return [(row, int(row[0] > 0)) for row in x]

class Net(nn.Module):
    secret: str = ""

    @nn.compact
    def __call__(self, x):
        assert self.secret in ("", "zq7secret", "zq7second")
        return nn.Dense(2)(x)
"""
TASK = ["launcher=sim", "launcher.width=1", "workers=2", "steps=40", "evaluate.points=1", "dataset=./mine.py:data"]
TOKEN = ["model=logistic", "dataset.token=${oc.env:TOKEN}"]
KEY = ["model=./mine.py:Net", "model.secret=${oc.env:TOKEN}", "dataset.token=public"]


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("mine.py").write_text(CODE.replace("zq7", 'zq7" "'))
    monkeypatch.setenv("TOKEN", SECRET)


def list_holders():
    files = [path for path in Path().rglob("*") if path.is_file() and path.suffix != ".pyc"]
    return [str(path) for path in files if b"zq7s" in path.read_bytes()]


def interrupt(*overrides):
    run = distopt.run(TASK, *overrides, "checkpoint.every=3", "output=${oc.env:TOKEN_OUTPUT,results}")
    (run.folder / "summary.json").unlink()
    checkpoints.forget(run.folder, after=6)
    return run


@pytest.mark.slow
@pytest.mark.parametrize(
    "command",
    [
        "run trackers=[tensorboard,mlflow]",
        "run -m seed=0,1",
        "run -m seed=0,1 hydra/launcher=submitit_local",
        "tune optimizer=agn trials=2 seeds=1 final_seeds=1",
    ],
)
def test_no_file_has_the_value_and_reading_results_needs_no_variable(monkeypatch, capsys, command):
    # Hydra's launchers close all log handlers, and that of absl would close the stream with which pytest captures.
    monkeypatch.setattr("absl.logging.PythonHandler.close", lambda handler: None)
    monkeypatch.setenv("HEADER", f"{{key: {SECRET}}}")
    derived = "dataset.header=[key-${dataset.arguments.token},${oc.decode:${oc.env:HEADER}}]"
    assert main([*command.split(), *TASK, *TOKEN, derived, "output=out"]) == 0
    monkeypatch.delenv("TOKEN")
    assert main(["compare", "out"]) == main(["report", "out"]) == 0
    assert "zq7s" not in "".join(capsys.readouterr())
    assert list_holders() == []


@pytest.mark.slow
def test_a_message_of_the_users_code_is_concealed(monkeypatch, capsys):
    monkeypatch.setenv("TOKEN", f"{SECRET}-expired")
    assert main(["run", "-m", "seed=0,1", *TASK, *TOKEN]) == 1
    printed = " ".join("".join(capsys.readouterr()).split())
    assert "the server refuses ${oc.env:TOKEN} now" in printed
    assert list_holders() == []


@pytest.mark.slow
@pytest.mark.parametrize("command", ["run", "run -m seed=0,1", "tune", "advise", "predict"])
@pytest.mark.parametrize("padding", [0, LONGEST - 20])
def test_no_command_prints_a_password_within_an_address_or_a_part_of_it(capsys, command, padding):
    token = "dataset.token=db://reader:${oc.env:TOKEN}@host"
    words = [word for word in TASK if command != "advise" or word.startswith(("dataset", "workers"))]
    assert main([*command.split(), *words, "model=logistic", token, f"dataset.header={padding}"]) == 1
    printed = " ".join("".join(capsys.readouterr()).split())
    assert "the password ${oc" in printed
    assert "zq7s" not in printed
    assert list_holders() == []


@pytest.mark.slow
def test_a_traceback_in_python_has_no_secret(monkeypatch):
    monkeypatch.setenv("TOKEN", f"{SECRET}-expired")
    with pytest.raises(ConfigError) as raised:
        distopt.run(TASK, TOKEN)
    printed = "".join(traceback.format_exception(raised.value))
    assert "refuses ${oc.env:TOKEN} now" in printed
    assert "zq7s" not in printed


def test_an_unforeseen_error_and_its_cause_have_no_secret():
    @secrets.concealed()
    def fail():
        secrets.remember({SECRET: "${X}"})
        raise RuntimeError(f"key {SECRET}") from FileNotFoundError(2, "missing", f"/{SECRET}")

    with pytest.raises(RuntimeError) as raised:
        fail()
    assert (str(raised.value), str(raised.value.__cause__)) == ("key ${X}", "[Errno 2] missing: '/${X}'")
    assert secrets.conceal(SECRET) == SECRET, "the next command has its own"


@pytest.mark.slow
def test_a_name_is_concealed_and_resumes_without_its_variable(monkeypatch, capsys):
    monkeypatch.setenv("JOB", "zq7second")
    words = [*TASK, "model=logistic", "dataset.token=public", "name=job-${oc.env:JOB}", "checkpoint.every=3"]
    assert main(["run", *words]) == 0
    assert "zq7s" not in "".join(capsys.readouterr())
    assert list_holders() == []
    Path("results/job-zq7second/summary.json").unlink()
    monkeypatch.delenv("JOB")
    assert distopt.run(resume="results/job-zq7second").info["resumed"]


@pytest.mark.parametrize(
    ("value", "message", "result"),
    [
        ("1", "update 1 of 10", "update 1 of 10"),
        ("20270109", "on 20270109", "on 20270109"),
        ("train", "train loss", "train loss"),
        ("validation", "no validation, no validations", "no ${X}, no validations"),
        ("a+b/c=", "?key=a%2Bb%2Fc%3D&a+b/c=x", "?key=${X}&${X}x"),
    ],
)
def test_short_values_garble_no_text(value, message, result):
    assert secrets.replace_values(message, secrets.add_encodings({value: "${X}"})) == result


def test_a_value_that_begins_with_another_is_concealed_whole():
    expressions = {SECRET: "${USER}", f"{SECRET}:password": "${LOGIN}"}
    assert secrets.replace_values(f"{SECRET}:password, {SECRET}", expressions) == "${LOGIN}, ${USER}"


def test_an_error_during_the_handling_of_another_conceals_both():
    error = RuntimeError("no data")
    error.__context__ = OSError(f"{SECRET} was rejected")

    def fail():
        with secrets.concealed():
            secrets.remember({SECRET: "${X}"})
            raise error

    with pytest.raises(RuntimeError):
        fail()
    assert "OSError: ${X} was rejected" in "".join(traceback.format_exception(error))


@pytest.mark.slow
def test_a_word_and_the_output_stay_in_the_results(monkeypatch, capsys):
    monkeypatch.setenv("TOKEN", "validation")
    monkeypatch.setenv("SCRATCH", "scratch/17")
    assert main(["run", *TASK, *TOKEN, "dataset.header=${oc.env:SCRATCH}/x", "output=${oc.env:SCRATCH}/out"]) == 0
    printed = capsys.readouterr().out
    assert "validation" in printed
    assert "scratch/17/out" in printed


@pytest.mark.slow
def test_resuming_reads_the_variable_again_and_checks_the_data(monkeypatch):
    whole = interrupt(TOKEN)
    monkeypatch.delenv("TOKEN")
    with pytest.raises(ConfigError, match=r"dataset\.arguments\.token: .* variable TOKEN, which is not set"):
        distopt.run(resume=whole.folder)
    assert distopt.load(whole.folder).predict(np.ones((1, 2), "f")).shape == (1,)
    monkeypatch.setenv("TOKEN", "for other data")
    with pytest.raises(ResultsError, match="other data from"):
        distopt.run(resume=whole.folder)
    monkeypatch.setenv("TOKEN", "zq7second")
    resumed = distopt.run(resume=whole.folder)
    assert resumed.info["resumed"][0]["update"] == 6
    np.testing.assert_equal(resumed.params, whole.params)
    assert main(["replay", str(resumed.folder)]) == 0
    assert list_holders() == []


@pytest.mark.slow
def test_a_model_needs_its_variable_and_the_same_value(monkeypatch):
    whole = interrupt(KEY)
    assert distopt.load(whole.folder).predict(np.ones((1, 2), "f")).shape == (1,)
    monkeypatch.setenv("TOKEN", "zq7second")
    with pytest.raises(ResultsError, match=r"another value of model\.secret=\$\{oc\.env:TOKEN\}"):
        distopt.run(resume=whole.folder)
    monkeypatch.delenv("TOKEN")
    with pytest.raises(ConfigError, match="variable TOKEN, which is not set"):
        distopt.load(whole.folder).predict(np.ones((1, 2), "f"))
    monkeypatch.setenv("TOKEN", SECRET)
    teacher = distopt.run(resume=whole.folder)
    assert distopt.run(TASK, TOKEN, teacher=teacher.folder).finished
    assert list_holders() == []


@pytest.mark.slow
def test_two_values_are_two_runs_and_two_tunings(monkeypatch):
    for value in (SECRET, "zq7second"):
        monkeypatch.setenv("TOKEN", value)
        distopt.run(TASK, KEY)
        assert main(["tune", "optimizer=agn", "trials=1", "seeds=1", "final_seeds=1", *TASK, *KEY]) == 0
    assert len(distopt.compare("results")) == 2
    assert len(json.loads(Path("tuning/tuning.json").read_text())["tunings"]) == 2


@pytest.mark.slow
def test_a_path_from_the_environment_trains_resumes_and_predicts(monkeypatch):
    Path("zq7store").mkdir()
    Path("zq7store/rows.csv").write_text("a,b,label\n" + "".join(f"{i % 7},{i % 5},{i % 2}\n" for i in range(60)))
    monkeypatch.setenv("DATA", "zq7store")
    words = [*TASK[:-1], "model=logistic", "dataset=csv", "dataset.file=${oc.env:DATA}/rows.csv", "checkpoint.every=3"]
    run = distopt.run(words, "name=a")
    (run.folder / "summary.json").unlink()
    Path("zq7store").rename("moved")
    monkeypatch.setenv("DATA", "moved")
    assert distopt.run(words, "name=a").info["resumed"][0]["update"] == 6
    monkeypatch.delenv("DATA")
    assert len(distopt.load(run.folder).predict({"a": [1], "b": [2]})) == 1
    assert list_holders() == []


def test_the_address_of_a_cluster_is_concealed_too(monkeypatch):
    monkeypatch.setenv("RAY_ADDRESS", "127.0.0.1:1")
    stored = conceal_config(validate(compose([])))
    assert (stored["launcher"]["address"], stored["from_environment"]) == ("${oc.env:RAY_ADDRESS,null}", [])
