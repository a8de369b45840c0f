"""The programs of small runs compile for an A100, call no host, and fit into the predicted memory."""

import sys
from collections import OrderedDict
from functools import partial

import jax
import numpy as np
import pytest

import distopt
from distopt.training.plan import program_cache
from tests.gpu.a100 import OPTIONS, compile_for_gpu, count_bytes, lower_for_gpu, predict_memory

MAIN_JOB = "workers=4 local.learning_rate=0.02"


class Recording:
    """A jitted function that notes its program for a GPU when it is first called, or compiled ahead."""

    def __init__(self, jitted, programs):
        self._jitted, self._programs, self._is_new = jitted, programs, True

    def __getattr__(self, name):
        return getattr(self._jitted, name)

    def _record(self, arguments):
        if self._is_new and not any(isinstance(leaf, jax.core.Tracer) for leaf in jax.tree.leaves(arguments)):
            self._is_new = False
            self._programs.append(lower_for_gpu(self._jitted, *arguments))

    def lower(self, *arguments):
        self._record(arguments)
        return self._jitted.lower(*arguments)

    def __call__(self, *arguments):
        self._record(arguments)
        return self._jitted(*arguments)


def compile_run(overrides, monkeypatch):
    """Train briefly with the branches for GPUs; return the run, and the programs that it has made, for a GPU."""
    programs, real_jit = [], jax.jit

    def jit(*arguments, **options):
        is_ours = sys._getframe(1).f_globals["__name__"].startswith("distopt.")
        return Recording(real_jit(*arguments, **options), programs) if is_ours else real_jit(*arguments, **options)

    with monkeypatch.context() as patch:
        patch.setattr(jax, "default_backend", lambda: "gpu")
        patch.setattr(jax, "jit", jit)
        patch.setattr(program_cache, "_programs", OrderedDict())
        run = distopt.run(overrides, "steps=20 evaluate.points=1")
    assert run.finished, run.info["reason"]
    distinct = {lowered.as_text(): lowered for lowered in programs}
    compiled = [lowered.compile(OPTIONS) for lowered in distinct.values()]
    assert any(" while(" in each.as_text() and "cublas" in each.as_text() for each in compiled), "a window"
    return run, compiled


@pytest.fixture(autouse=True)
def in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.mark.parametrize("function", [lambda x: jax.pure_callback(np.sin, x, x), partial(jax.debug.print, "{}")])
def test_a_host_callback_is_noticed(function):
    with pytest.raises(AssertionError, match="host call"):
        compile_for_gpu(partial(jax.lax.map, function), np.ones(2, np.float32))


@pytest.mark.threads
def test_the_main_job(monkeypatch, capsys):
    _, programs = compile_run(MAIN_JOB, monkeypatch)
    assert max(map(count_bytes, programs)) <= predict_memory(MAIN_JOB, capsys)["memory_worker"]


def test_a_vectorized_simulation(monkeypatch, capsys):
    overrides = "launcher=sim optimizer=diloco workers=12"
    _, programs = compile_run(overrides, monkeypatch)
    assert any("jit__take" in each.as_text() for each in programs)
    assert max(map(count_bytes, programs)) <= predict_memory(overrides, capsys)["memory_sim"]


def test_no_step_of_a_batch_asks_the_host_whether_to_go_on(monkeypatch):
    _, programs = compile_run("launcher=sim optimizer=diloco optimizer.window=5 workers=12", monkeypatch)
    (steps,) = [each.as_text() for each in programs if "jit__take" in each.as_text()]
    loops = [line for line in steps.splitlines() if " while(" in line]
    assert any('"known_trip_count":{"n":"5"}' in line for line in loops)
    assert all("known_trip_count" in line for line in loops)
