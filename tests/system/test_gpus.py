"""Which process sees which GPU."""

import os
import subprocess
import sys

import pytest

from distopt.runner import placement
from distopt.system import gpus, process
from distopt.system.gpus import Gpu, build_trial_environment
from scripts.tools.processes import LIMIT_S
from tests.stand_in_gpus import StandIns, pretend_gpus

FOUR = [Gpu(name) for name in ("7", "5", "GPU-a", "1")]
SHORT = "launcher=sim model=logistic workers=1 optimizer=sequential steps=4 evaluate.points=1"


@pytest.mark.slow
@pytest.mark.parametrize(("chosen", "names"), [(None, ["0", "1"]), ("GPU-2a, MIG-x", ["GPU-2a", "MIG-x"])])
def test_the_gpus_are_those_that_jax_finds_in_a_child_process(tmp_path, monkeypatch, chosen, names):
    StandIns(tmp_path, 2, mebibytes=1000).install(monkeypatch)
    if chosen is not None:
        monkeypatch.setenv("CUDA_VISIBLE_DEVICES", chosen)
    assert gpus.list_visible() == [Gpu(names[0], 900 * 2**20, "cpu"), Gpu(names[1], 1800 * 2**20, "cpu")]
    assert (gpus.explain_unusable(), gpus.ask.cache_info().misses) == (None, 1)


@pytest.mark.slow
def test_the_error_of_a_plugin_reaches_the_user(tmp_path, monkeypatch):
    StandIns(tmp_path, 2).install(monkeypatch)
    monkeypatch.setenv("STAND_IN_ERROR", "Outdated cuDNN")
    assert gpus.list_visible() == []
    assert gpus.explain_unusable().startswith("this JAX finds no GPU that works (Outdated cuDNN; ")


def test_nobody_is_asked_without_a_gpu_build_or_against_the_users_wish(monkeypatch):
    monkeypatch.setattr(gpus, "ask", pytest.fail)
    monkeypatch.setenv("JAX_PLATFORMS", "cpu")
    for plugins, cause in ((("no_such_plugin",), "no CUDA support"), (("jax",), "JAX_PLATFORMS=cpu")):
        monkeypatch.setattr(gpus, "PLUGINS", plugins)
        assert cause in gpus.explain_unusable()
        assert gpus.list_visible() == []


TORCH = """
import os
from types import SimpleNamespace as Object

card = Object(name="Tesla T4", total_memory=1000)
cuda = Object(init=lambda: None, device_count=lambda: 2, get_device_properties=lambda index: card)

def ones(size, device):
    {failure}
    return Object(item=lambda: 1)
"""


@pytest.mark.parametrize(
    ("build", "failure", "cause"),
    [
        ("13.0", "pass", None),
        (None, "pass", "this PyTorch has no CUDA support"),
        ("13.0", "raise RuntimeError('no kernel image')", "(no kernel image)"),
        ("13.0", "os._exit(7)", "(exit code 7)"),
    ],
)
def test_pytorch_is_asked_in_the_same_way(tmp_path, monkeypatch, build, failure, cause):
    StandIns(tmp_path, 0).install(monkeypatch)
    (package := tmp_path / "gpus" / "torch").mkdir()
    (package / "version.py").write_text(f"cuda = {build!r}")
    (package / "__init__.py").write_text(TORCH.format(failure=failure))
    monkeypatch.delitem(sys.modules, "torch", raising=False)
    assert gpus.list_visible(gpus.TORCH) == ([] if cause else [Gpu(name, 900, "Tesla T4") for name in "01"])
    assert cause is None or cause in gpus.explain_unusable(gpus.TORCH)


@pytest.mark.parametrize(
    ("processes", "devices", "seen", "fractions"),
    [
        (4, 1, "7 5 GPU-a 1", [None] * 4),
        (2, 2, "7,5 GPU-a,1", [None] * 2),
        (2, 3, "7,5,GPU-a 7,5,GPU-a", ["0.450"] * 2),
        (5, 1, "7 5 GPU-a 1 7", ["0.450", None, None, None, "0.450"]),
    ],
)
def test_a_trial_process_sees_only_its_gpus_and_divides_those_that_it_shares(processes, devices, seen, fractions):
    variables = [build_trial_environment(index, processes, 8, FOUR, devices) for index in range(processes)]
    assert [each["CUDA_VISIBLE_DEVICES"] for each in variables] == seen.split()
    assert [each.get("XLA_CLIENT_MEM_FRACTION") for each in variables] == fractions


def test_without_gpus_trial_processes_divide_the_cores():
    assert build_trial_environment(1, 2, 8, []) == {"PJRT_NPROC": "4"}


@pytest.mark.parametrize(
    ("is_own", "asked", "devices", "line"),
    [
        (True, None, 1, "4 of 4 GPUs, in 4 processes"),
        (True, None, 3, "3 of 4 GPUs, in 1 process"),
        (True, 8, 2, "4 of 4 GPUs, in 8 processes"),
        (False, None, 2, "2 of 4 GPUs, in 1 process; processes=2 uses more"),
    ],
)
def test_a_command_has_a_process_for_each_gpu(monkeypatch, is_own, asked, devices, line):
    pretend_gpus(monkeypatch, 4)
    monkeypatch.delenv("JAX_PLATFORMS", raising=False)
    monkeypatch.setattr(process, "is_own", lambda: is_own)
    assert placement.describe_use(asked, [{"launcher": {}}, {"launcher": {"devices_per_worker": devices}}]) == line


def start(folder, machine, *arguments):
    """Run Python beside the stand-ins, and return its process id and its output."""
    options = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True}
    variables = os.environ | machine.variables
    with subprocess.Popen([sys.executable, *arguments], cwd=folder, env=variables, **options) as started:
        output, _ = started.communicate(timeout=LIMIT_S)
    assert started.returncode == 0, output
    return started.pid, output


@pytest.mark.slow
@pytest.mark.parametrize(
    "command",
    [
        f"tune {SHORT} trials=1 seeds=1 final_seeds=2",
        f"tune {SHORT} trials=2 seeds=1 final_seeds=1 searches=2",
        f"run -m {SHORT} batch_size=4,8",
        "advise model=logistic workers=2 steps=40 optimizer=adag,diloco target=0.2 trials=1 final_seeds=1",
    ],
)
def test_trials_take_one_gpu_each_and_their_driver_none(tmp_path, command):
    machine = StandIns(tmp_path, 2)
    driver, output = start(tmp_path, machine, "-m", "distopt", *command.split())
    openings = machine.list_openings()
    assert {seen for _, seen in openings} == {"0", "1"}
    assert driver not in dict(openings)
    assert "2 of 2 GPUs, in 2 processes" in output


@pytest.mark.slow
@pytest.mark.parametrize("command", [f"run {SHORT}", f"run -m {SHORT} batch_size=4,8", f"tune {SHORT} trials=1"])
def test_with_one_gpu_the_command_trains_on_it(tmp_path, command):
    machine = StandIns(tmp_path, 1)
    driver, _ = start(tmp_path, machine, "-m", "distopt", *command.split())
    assert machine.list_openings() == [(driver, "all")]


@pytest.mark.slow
@pytest.mark.parametrize(("accelerator", "openings"), [("a100", 0), ("here", 1)])
def test_a_prediction_opens_a_gpu_only_to_time_it(tmp_path, accelerator, openings):
    machine = StandIns(tmp_path, 1)
    start(tmp_path, machine, "-m", "distopt", "predict", "model=cnn", f"cluster.step.accelerator={accelerator}")
    assert len(machine.list_openings()) == openings


def test_a_process_that_has_imported_jax_still_gets_its_platforms(monkeypatch):
    updates = []
    monkeypatch.setattr("jax.config.update", lambda *update: updates.append(update))
    monkeypatch.setenv("JAX_PLATFORMS", "cuda")
    gpus.adopt({"JAX_PLATFORMS": "cuda,cpu"})
    assert (os.environ["JAX_PLATFORMS"], updates) == ("cuda,cpu", [("jax_platforms", "cuda,cpu")])


PROGRAM = f"""
import distopt, jax
from pathlib import Path
from distopt.launchers.ray import launch
from distopt.records import News, Outcome

def compute_in_the_driver(*_):
    kept.append(jax.numpy.ones(2) + 1)
    yield News([], [], outcome=Outcome("failed", "no Ray here", None, {{}}))

kept, launch.launch = [], compute_in_the_driver
assert distopt.run("model=logistic workers=1 steps=4").info["reason"] == "no Ray here"
assert Path("opened").read_text() == ""
assert (kept[0] * 2).tolist() == [4, 4]
assert Path("opened").read_text(), "the program's own code has the GPU"
assert distopt.run("{SHORT}").finished
"""


@pytest.mark.slow
def test_a_program_that_drives_ray_gets_the_gpu_only_afterwards(tmp_path):
    machine = StandIns(tmp_path, 1)
    driver, _ = start(tmp_path, machine, "-c", PROGRAM)
    assert machine.list_openings() == [(driver, "all")]
