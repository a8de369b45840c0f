"""A failure of the machine is never the score of a setting, and the setting's own failure is."""

import errno
import json

import jax
import pytest

import distopt
from distopt.config import compose
from distopt.errors import ConfigError, DataError, DistoptError, is_lack_of_memory, out_of_memory
from distopt.launchers import sim
from distopt.launchers.ray.hosts.host import ServerHost
from distopt.launchers.ray.transport.link import Lost
from distopt.launchers.ray.worker_loop import WorkerLoop
from distopt.runner import run as runner
from distopt.system.files.scratch import NoRoom
from distopt.system.model_errors import wrap_error
from tests.launchers.ray.threads import _known

SEARCH = "launcher=sim optimizer=sequential workers=1 model=logistic steps=8 evaluate.points=1"
SEARCH += " trials=3 seeds=1 final_seeds=1"
FULL = jax.errors.JaxRuntimeError("RESOURCE_EXHAUSTED: Out of memory while trying to allocate 8 bytes.")


def fail_launches(monkeypatch, numbers, error, place=(sim, "launch")):
    """Raise an error in some calls of a function; return the list that counts all calls."""
    function, calls = getattr(*place), []

    def raise_error():
        raise error
        yield

    def call_or_fail(*arguments):
        calls.append(arguments)
        if len(calls) - 1 not in numbers:
            return function(*arguments)
        if place[1] == "launch":
            return raise_error()
        raise error

    monkeypatch.setattr(*place, call_or_fail)
    return calls


def tune(folder, words=SEARCH):
    """Return the setting, the failed trials and the final value of a tuning, and the values in its journal."""
    table = distopt.tune(words, output=folder, progress=False).table
    records = map(json.loads, (folder / "tuning.journal").read_text().splitlines())
    values = [record["value"] for record in records if "value" in record]
    assert values
    return *table.loc[0, ["setting", "failed", "final"]], values


@pytest.fixture(scope="module")
def undisturbed(tmp_path_factory):
    """The answer of a tuning, and the number of its launches."""
    with pytest.MonkeyPatch.context() as patch:
        calls = fail_launches(patch, (), None)
        return tune(tmp_path_factory.mktemp("undisturbed")), len(calls)


def chain(error, context):
    error.__context__ = context
    return error


@pytest.mark.slow
@pytest.mark.parametrize(
    ("error", "place", "stage"),
    [
        (FULL, (sim, "launch"), "trial"),
        (Lost("the node is gone"), (sim, "launch"), "final run"),
        (OSError(errno.EIO, "Input/output error"), (sim, "launch"), "trial"),
        (chain(DataError("data.csv: cannot be read"), OSError()), (runner, "build_runs"), "trial"),
    ],
    ids=["memory", "node", "disk", "data"],
)
def test_a_run_that_the_machine_fails_is_repeated_and_then_stops_the_tuning(tmp_path, undisturbed, error, place, stage):
    answer, launches = undisturbed
    first = 1 if stage == "trial" else launches - 1
    with pytest.MonkeyPatch.context() as patch:
        fail_launches(patch, {first}, error, place)
        assert tune(tmp_path / "once") == answer
    with pytest.MonkeyPatch.context() as patch:
        fail_launches(patch, {first, first + 1}, error, place)
        with pytest.raises(DistoptError, match="the machine is no score"):
            tune(tmp_path / "twice")
    assert tune(tmp_path / "twice") == answer


@pytest.mark.slow
@pytest.mark.parametrize(
    "error",
    [ConfigError("refused"), ZeroDivisionError(), wrap_error(ValueError("not a probability"))],
    ids=["refusal", "code", "model"],
)
def test_a_settings_own_failure_is_a_score(tmp_path, monkeypatch, error):
    fail_launches(monkeypatch, {1}, error)
    assert tune(tmp_path)[1] == 1


@pytest.mark.slow
def test_a_refusal_after_a_failure_of_the_machine_is_no_score(tmp_path, monkeypatch):
    fail_launches(monkeypatch, {1}, Lost("the node is gone"))
    fail_launches(monkeypatch, {2}, ConfigError("too few nodes"), (runner, "build_runs"))
    with pytest.raises(DistoptError, match="too few nodes"):
        tune(tmp_path)


@pytest.mark.slow
@pytest.mark.threads
@pytest.mark.parametrize(
    ("error", "is_by_machine"),
    [(ValueError("shapes differ"), False), (NoRoom("no room"), True), (Lost("the server is gone"), True), (None, True)],
    ids=["own", "disk", "server", "killed"],
)
def test_a_failure_on_ray_is_stored_with_its_cause(tmp_path, monkeypatch, error, is_by_machine):
    def fail(*_):
        if error:
            raise error
        next(each for each in reversed(_known.values()) if isinstance(getattr(each, "_host", None), ServerHost)).kill()
        return train(*_)

    train = WorkerLoop._train_windows
    monkeypatch.setattr(WorkerLoop, "_train_windows", fail)
    words = "model=booth dataset=none optimizer=averaging workers=1 steps=6 launcher.on_server_loss=fail"
    run = distopt.load(runner.run(compose(f"{words} output={tmp_path}")).folder)
    assert (run.status, run.stop.is_by_machine) == ("failed", is_by_machine)


@pytest.mark.parametrize(
    ("reason", "expected"),
    [
        (out_of_memory(FULL), True),
        (out_of_memory(MemoryError()), True),
        ("workers 0, 1 failed: JaxRuntimeError: RESOURCE_EXHAUSTED: Failed to allocate 2.00GiB", True),
        ("JaxRuntimeError: INTERNAL: Failed to load module: CUDA_ERROR_OUT_OF_MEMORY", True),
        ("JaxRuntimeError: INTERNAL: CUBLAS_STATUS_ALLOC_FAILED", True),
        ("workers=8: the run needs about 3.0 GB of memory, and 1.0 GB are free; take fewer workers", True),
        ("no worker is left: workers 0 failed: ValueError: shapes differ", False),
        ("optimizer.memory=0: must be positive", False),
    ],
)
def test_a_lack_of_memory_is_known_by_its_reason(reason, expected):
    assert is_lack_of_memory(reason) == expected
