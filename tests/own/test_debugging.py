"""Debugging a rule: it sees numbers, its first NaN names its line, and messages blame the right party."""

import sys
from pathlib import Path

import jax
import numpy as np
import pytest

import distopt
from distopt.cli import main
from distopt.errors import ConfigError
from tests.own.sources import center

RULE = """
import jax
import jax.numpy as jnp
from distopt.optimizers.parts import DELTA, mean
from distopt.rules import BARRIER, DistributedOptimizer, ServerRule, Update


def watched(*, breaks_at=0, entry=0):
    def update(commits, number, center):
        step = mean(commits.message)["x"]
        PROBE
        spoiled = (number == breaks_at) & (jnp.arange(2) == entry)
        step = step + jnp.sqrt(jnp.where(spoiled, -1.0, 0.0))
        return Update({"x": center["x"] + step}, number + 1, metrics={"step_norm": jnp.linalg.norm(step)})

    rule = ServerRule(lambda center, workers: jnp.ones((), jnp.int32), update)
    return DistributedOptimizer(DELTA, rule.declare(mean_only=True), BARRIER)
"""
NAN_LINE = "(line 13 of watched.py)"
TASK = "model=booth dataset=none steps=8 local=sgd local.learning_rate=0.01 optimizer=watched.py optimizer.window=2"
SIMULATED = f"{TASK} launcher=sim workers=4 evaluate.points=1"


def write_rule(probe="pass"):
    Path("watched.py").write_text(RULE.replace("PROBE", probe))


@pytest.mark.slow
@pytest.mark.parametrize("switch", ["debug", "JAX_DISABLE_JIT"])
def test_print_and_breakpoint_see_the_numbers_of_each_update_and_no_others(capsys, monkeypatch, switch):
    write_rule()
    compiled = distopt.run(SIMULATED)
    write_rule("print(f'{jnp.linalg.norm(step):.6f}'); breakpoint() if number > 2 else None")
    stops = []
    monkeypatch.setattr(sys, "breakpointhook", lambda: stops.append(int(sys._getframe(1).f_locals["number"])))
    capsys.readouterr()
    with jax.disable_jit(switch != "debug"):
        eager = distopt.run(SIMULATED, debug=switch == "debug")
    printed = [float(line) for line in capsys.readouterr().out.splitlines()]
    np.testing.assert_allclose(printed, compiled.commits.groupby("update")["step_norm"].first(), atol=1e-5)
    assert stops == [3, 4]
    np.testing.assert_allclose(center(eager), center(compiled), rtol=1e-5)


@pytest.mark.slow
@pytest.mark.parametrize("switch", ["debug", "JAX_DEBUG_NANS"])
def test_the_first_nan_ends_the_run_with_its_line(switch):
    write_rule()
    with jax.debug_nans(switch != "debug"):
        run = distopt.run(SIMULATED, "optimizer.breaks_at=3", debug=switch == "debug")
    assert run.status == "diverged"
    assert run.info["reason"] == f"update 3: invalid value (nan) encountered in sqrt {NAN_LINE}"
    assert run.commits["update"].max() == 2
    assert np.isfinite(center(run)).all()


@pytest.mark.slow
@pytest.mark.parametrize("step", ["0.1 * step / jnp.linalg.norm(step)", "jnp.where(step > 0, jnp.sqrt(step), 0)"])
def test_the_nan_of_a_trial_with_zeros_and_a_discarded_one_stop_nothing(step):
    write_rule(f"step = {step}")
    assert distopt.run(SIMULATED, debug=True).status == "done"


@pytest.mark.slow
def test_quitting_the_debugger_interrupts_the_run(monkeypatch):
    write_rule("import bdb; breakpoint(bdb.BdbQuit)")

    def quit_debugger(error):
        raise error

    monkeypatch.setattr(sys, "breakpointhook", quit_debugger)
    with pytest.raises(KeyboardInterrupt):
        distopt.run(SIMULATED, debug=True, name="quit")
    assert distopt.load("results/quit").status == "interrupted"


def test_real_workers_cannot_be_debugged():
    with pytest.raises(ConfigError, match=r"debug=true launcher=ray: .*set launcher=sim"):
        distopt.run("debug=true")


def assert_server_is_blamed(run, update):
    assert run.status == "diverged"
    assert run.info["reason"].startswith(f"update {update}: the server rule made a non-finite center")
    assert run.commits["update"].max() == update - 1
    assert not any("finite" in column for column in run.commits)
    assert all(np.isfinite(array).all() for array in np.load(run.folder / "model.npz").values())


@pytest.mark.slow
@pytest.mark.parametrize("update", [2, 4])
@pytest.mark.parametrize(
    "engine",
    ["launcher.width=1", "launcher.width=4", "steps=1000", "launcher.width=4 evaluate.average=ema"],
)
def test_a_nan_of_the_server_rule_is_blamed_on_it_and_not_saved(engine, update):
    write_rule()
    run = distopt.run(SIMULATED, engine, f"optimizer.breaks_at={update}")
    assert_server_is_blamed(run, update)
    sound = distopt.run(SIMULATED, engine, f"optimizer.breaks_at={update}", f"stop.updates={update - 1}")
    np.testing.assert_allclose(center(run), center(sound), rtol=1e-6)


SHARDED_RULE = """
import jax
import jax.numpy as jnp
from distopt.optimizers.parts import DELTA, mean
from distopt.rules import BARRIER, DistributedOptimizer, ServerRule, Update


def watched(*, breaks_at=0, start=0.0):
    def update(commits, state, center):
        number, marked = state
        spoil = lambda c, d, mark: jnp.where(mark & (number == breaks_at), jnp.nan, c + d)
        return Update(jax.tree.map(spoil, center, mean(commits.message), marked), (number + 1, marked))

    init = lambda center, workers: (jnp.ones((), jnp.int32), jax.tree.map(lambda c: c == start, center))
    return DistributedOptimizer(DELTA, ServerRule(init, update).declare(mean_only=True, elementwise=True), BARRIER)
"""


@pytest.mark.slow
@pytest.mark.threads
@pytest.mark.parametrize(("servers", "start", "update"), [(1, 1, 2), (2, 1, 2), (2, 2, 2), (2, 2, 4)])
def test_real_servers_blame_the_rule_whichever_shard_is_not_finite(servers, start, update):
    Path("watched.py").write_text(SHARDED_RULE)
    settings = f"launcher.servers={servers} optimizer.start={start} optimizer.breaks_at={update}"
    assert_server_is_blamed(distopt.run(TASK, "workers=2 model.start=[1,2] evaluate.points=1", settings), update)


@pytest.mark.slow
@pytest.mark.ray
def test_workers_that_all_reduce_blame_the_rule():
    write_rule()
    settings = "workers=2 launcher.exchange=allreduce optimizer.breaks_at=4 evaluate.average=ema"
    assert_server_is_blamed(distopt.run(TASK, settings), 4)


@pytest.mark.slow
def test_an_oscillating_run_is_not_told_to_train_longer(capsys):
    undamped = "optimizer=diloco optimizer.window=1 optimizer.learning_rate=1 optimizer.momentum=0.999"
    task = "launcher=sim model=quadratic model.start=[1,1] model.curvatures=[1,1] dataset=none local=sgd workers=1"
    for steps, told in ((10, True), (39, False)):  # the loss has its minimum after 15 steps, and falls again after 31
        settings = f"{task} {undamped} local.learning_rate=0.01 evaluate.every=1 steps={steps}"
        assert main(["run", *settings.split()]) == 0
        printed = " ".join("".join(capsys.readouterr()).split())
        assert ("still falling" in printed) == told
        assert printed.count("distopt run") == told
