"""The examples of the rule interface in the reference do what it says, and mistakes in them get clear messages."""

import doctest
import re
from pathlib import Path

import numpy as np
import pytest

import distopt
from distopt.config import compose, validate
from distopt.errors import ConfigError
from distopt.runner.preparation import check
from distopt.training.building import build
from scripts.tools.manual import DOCS, read
from tests.own.sources import center, edit

pytestmark = pytest.mark.slow

PAGE = read(DOCS / "reference" / "extending.md")
START, CURVATURES, RATE = np.array([1.0, -2.0]), np.array([1.0, 3.0]), 0.01
TASK = "launcher=sim launcher.width=1 model=quadratic model.start=[1,-2] model.curvatures=[1,3] dataset=none workers=4"
TASK += f" steps=12 evaluate.points=1 local=sgd local.learning_rate={RATE} optimizer.window=2"
HALVED = "schedule=step schedule.milestones=[5] schedule.factor=0.5 schedule.warmup=0"
RATES = np.where(np.arange(12) < 5, RATE, RATE / 2)
DAMPED = "optimizer=damped.py local=momentum local.momentum=0.9"


@pytest.fixture(autouse=True)
def examples(project):
    for name, text in re.findall(r"^# (\w+\.py)\n(.*?)^```", PAGE, re.MULTILINE | re.DOTALL):
        Path(name).write_text(text)


def test_the_exchange_by_hand_prints_what_the_page_shows():
    example = doctest.DocTestParser().get_doctest(PAGE, {}, "extending.md", None, 0)
    failed, attempted = doctest.DocTestRunner().run(example)
    assert attempted
    assert not failed


@pytest.mark.parametrize(
    "feature",
    [
        "",
        "launcher.width=4",
        "compression=topk compression.share=1",
        "schedule=warmup schedule.warmup=1 schedule.clock=samples",
    ],
)
def test_adopt_replaces_the_momentum(feature):
    x, momentum = START, 0
    for step in range(1, 13):
        momentum = 0.9 * momentum + CURVATURES * x
        x = x - RATE * momentum
        momentum *= 1 if step % 2 else 0.5
    np.testing.assert_allclose(center(distopt.run(TASK, DAMPED, feature)), x, rtol=1e-5)


def test_a_periodic_part_is_charged_and_seen_only_when_it_is_due():
    edit("rarely.py", '{"mean_loss": loss}', '{"seen": params.value["x"][0]}')
    edit("rarely.py", "params, commits.message[0])", 'Periodic({"x": jnp.full(2, 7.0)}, period), commits.message[0])')
    edit("rarely.py", "reply.received(window.number, otherwise=window.end)", "reply.value")
    commits = distopt.run(TASK, "optimizer=rarely.py").commits.query("worker == 0")
    assert commits["bytes_up"].tolist() == [4, 4, 12] * 2
    assert commits["bytes_down"].tolist() == [0, 0, 8] * 2
    assert commits["start_x0"].tolist() == [1, 0, 0, 7, 0, 0]
    assert commits["seen"].tolist()[:2] == [0, 0]


def test_rare_averages_of_equal_workers_are_gradient_descent():
    run = distopt.run(TASK, "optimizer=rarely.py")
    np.testing.assert_allclose(center(run), START * (1 - RATE * CURVATURES) ** 12, rtol=1e-5)
    np.testing.assert_allclose(run.commits["mean_loss"], run.commits["loss"], rtol=1e-5)


def test_a_step_knows_its_learning_rate_and_records_the_loss_of_its_first_gradient():
    run = distopt.run(TASK, HALVED, "optimizer=extragradient.py")
    shrink = np.outer(RATES, CURVATURES)
    path = START * np.cumprod([np.ones(2), *(1 - shrink * (1 - shrink))], axis=0)
    np.testing.assert_allclose(center(run), path[-1], rtol=1e-5)
    losses = (CURVATURES * path[:-1] ** 2).sum(axis=1) / 2
    np.testing.assert_allclose(run.commits["loss"][::4], losses.reshape(-1, 2).mean(axis=1), rtol=1e-5)


def test_the_keys_of_steps_differ():
    edit("extragradient.py", "return step.gradient_at(jax", 'return {"x": jax.random.normal(step.key, (2,))} or (jax')
    commits = distopt.run(TASK, "optimizer=extragradient.py").commits
    moves = (commits["end_x0"] - commits["start_x0"]).round(6)
    assert moves.nunique() == len(commits)
    single = distopt.run(TASK, "optimizer=extragradient.py steps=1").commits
    assert not np.allclose(2 * (single["end_x0"] - single["start_x0"]), moves[:4], atol=1e-5)


@pytest.mark.parametrize(("schedule", "rates"), [("", [RATE] * 6), (HALVED, RATES[::2])])
def test_a_commit_knows_the_learning_rate_of_its_first_step(schedule, rates):
    edit("rarely.py", "window.loss / window.steps", "window.rate")
    np.testing.assert_allclose(
        distopt.run(TASK, schedule, "optimizer=rarely.py").commits["mean_loss"][::4], rates, 1e-6
    )


def test_windows_follow_the_learning_rate_of_each_run_of_a_sweep():
    settings = "optimizer=steady.py optimizer.window=5 steps=14 launcher.width=4 local.learning_rate=0.01,0.005"
    runs = distopt.sweep(TASK.replace(f"local.learning_rate={RATE}", ""), HALVED, settings)
    assert [run.commits["steps"][::4].tolist() for run in runs] == [[2, 2, 2, 4, 4], [4, 4, 5, 1]]


def test_windows_follow_an_edit_of_a_schedule_from_a_file():
    chosen = f"{TASK} optimizer=steady.py optimizer.window=9 schedule=parts.py"
    edit("parts.py", "(1 - now / length) ** power", "0.5")
    before = build(validate(compose(chosen))).budget.windows
    edit("parts.py", "length: 0.5", "length: 0.25")
    assert (before, build(validate(compose(chosen))).budget.windows) == ([3] * 4, [2] * 4)


def test_with_fragments_a_step_starts_from_the_center_that_it_last_received():
    edit("extragradient.py", "return step.gradient_at(jax", 'return {"x": step.start["x"]} or (jax')
    run = distopt.run(TASK, "optimizer=extragradient.py fragments.count=2 steps=4")
    # Each entry is sent once; all four steps of the second follow its initial value.
    np.testing.assert_allclose(center(run), START * (1 - RATE * np.array([2, 4])), rtol=1e-5)


@pytest.mark.parametrize(
    ("chosen", "old", "new", "told"),
    [
        (DAMPED, ", local=local", "", r"pass it on as DistributedOptimizer\(local=local\)"),
        (DAMPED, "keep * m", "m[0]", r"change the inner optimizer's state: .* \(line 8 of damped.py\)"),
        (f"{DAMPED} fragments.count=2", "keep", "keep", "fragments adopt only parameters; set fragments.count=1"),
        ("optimizer=rarely.py", ', sends="periodic"', "", r'needs WorkerRule\(sends="periodic"\) \(line 8 of'),
        ("optimizer=rarely.py", ", server, BARRIER", ", server", "give it the synchrony BARRIER"),
        ("optimizer=extragradient.py", "step.gradient_at", "dict", "must call `step.gradient_at`"),
        ("optimizer=extragradient.py", "return step", "return 1, step", r"change the gradient: .*\(line 7 of"),
        ("optimizer=steady.py", "round(", "(", r"gives 2.0 steps at step 0 \(line 6 of steady.py\); return an int"),
        ("optimizer=steady.py", "rate(step)", "step", r"fails at step 0: .*division by zero \(line 6 of steady.py\)"),
    ],
)
def test_a_mistake_is_told_before_training(chosen, old, new, told):
    edit(re.search(r"\w+\.py", chosen)[0], old, new)
    with pytest.raises(ConfigError, match=told):
        check([build(validate(compose(f"{TASK} {chosen}")))])
