"""The verdict on loss curves of known shape, and where a user sees it."""

import numpy as np
import pytest

import distopt
from distopt.cli import main
from distopt.report.ends import summary
from distopt.report.longer import longer_command
from distopt.runs.health import diagnose_curves, diagnose_run
from distopt.runs.losses import LossCurve
from distopt.runs.unconverged import describe_health, list_result_warnings
from scripts.tools import folders

FALLING = [2.3, 1.0, 0.5, 0.2, 0.11, 0.1002, 0.1001, 0.1, 0.1]
BOOTH = "launcher=sim model=booth dataset=none workers=2 local=sgd optimizer=averaging optimizer.window=2 steps=20"


def judge(folder, train, validation=None, status="done", **facts):
    rows = folders.evals(points=len(train)).assign(loss=np.ravel([train, validation or train], order="F"))
    facts = folders.info(status, kind="classes", classes=10, **facts)
    diagnosis = diagnose_run(distopt.load(folders.write(folder / "run", eval_rows=rows, facts=facts)))
    return diagnosis and diagnosis.health


@pytest.mark.parametrize(
    ("losses", "health"),
    [
        pytest.param(FALLING, "converged", id="plateau"),
        pytest.param([2.3, 1, 0.3, 0.2, 0.5, 0.2, 0.6, 0.3, 0.2], "no verdict", id="noise"),
        pytest.param([2.3, 1, 0.3, 0.2, 0.2, 0.21, 0.19, 0.19, 0.21], "no verdict", id="noise without a trend"),
        pytest.param([2.3, 1, 0.3, 0.2, 0.2, 0.204, 0.208, 0.212, 0.216], "no verdict", id="slow rise"),
        pytest.param([2.3, *(0.5 - 0.02 * np.log2(range(1, 9)))], "no verdict", id="slow fall"),
        pytest.param([2.3, *(1.9 - 0.03 * np.log2(range(1, 9)))], "no verdict", id="high floor"),
        pytest.param([2.3, *(1.2 - 0.02 * np.log2(range(1, 9)))], "converged", id="negligible fall"),
        pytest.param([2.3, 4, 3, 0.3, 0.2, 0.1, 0.1, 0.1, 0.1], "converged", id="early overshoot"),
        pytest.param([0, -5, -7, -8, -8, -8], "converged", id="negative"),
        pytest.param([2.3, 2.0, 1.7, 1.4, 1.1], "still improving", id="line"),
        pytest.param([2.5, 2.45, 2.4, 2.35, 2.31], "still improving", id="passing chance"),
        pytest.param([2.3, 1, 0.8, 1.5, 0.5, 0.3, 0.2], "unstable", id="relapse"),
        pytest.param([2.3, 3, 5, 9, 20], "unstable", id="growth"),
        pytest.param([1.0, 1.02, 0.99, 1.02, 1.0], "learnt nothing", id="flat"),
        pytest.param([2.6, 9.0, 2.31, 2.33, 2.31], "learnt nothing", id="dead units"),
        pytest.param([2.3, 1.0, 0.5, 0.3, 0.2, 0.15, 0.12, 0.11, 0.1], "still improving", id="small but falling"),
        pytest.param([1, 1e-3, 1e-6, 1e-9, 1e-12], "converged", id="zero"),
        pytest.param([1, 1e-3, 1e-5, 1e-4, 1e-5, 1e-4], "no verdict", id="noise around zero"),
        pytest.param([2.3, 0.5, 0.2, 0.3, 0.2, 0.3], "past its best", id="oscillation"),
        pytest.param([2.3, 0.1], None, id="two evaluations"),
    ],
)
def test_curves(tmp_path, losses, health):
    assert judge(tmp_path, losses) == health


def test_a_run_without_a_verdict_gets_its_measured_change_and_no_warning(tmp_path, capsys):
    judge(tmp_path, [2.3, *(0.5 - 0.02 * np.log2(range(1, 9)))])
    run = distopt.load(tmp_path / "run")
    change = "the validation loss went from 0.4536 to 0.44 since update 125; its trend is -0.02 ± "
    assert diagnose_run(run).evidence.startswith(change)
    assert list_result_warnings(run) == []
    assert longer_command(run, []) is None
    assert distopt.compare(run)["health"].item() == "no verdict"
    assert main(["compare", str(tmp_path)]) == 0
    assert "".join(capsys.readouterr()).count("no verdict") == 1  # in the table, and in no warning


def test_overfitting_is_no_instability(tmp_path):
    assert judge(tmp_path, FALLING, [2.3, 1.2, 0.9, 1.0, 1.3, 1.6, 2.0, 2.4, 2.8]) == "past its best"
    description = describe_health(distopt.load(tmp_path / "run"))
    assert "rose to 2.8 from its best, 0.9 at update 50; the model overfits" in description


def test_a_rise_of_both_losses_is_no_overfitting(tmp_path):
    judge(tmp_path, [2.3, 0.5, 0.2, 0.3, 0.2, 0.3])
    assert "; lower local.learning_rate" in describe_health(distopt.load(tmp_path / "run"))


@pytest.mark.parametrize(
    ("constant_loss", "health"), [(0.1, "learnt nothing"), (0.2, "converged"), (None, "converged")]
)
def test_a_plateau_must_be_below_the_constant_prediction(tmp_path, constant_loss, health):
    assert judge(tmp_path, FALLING, constant_loss=constant_loss) == health


def test_leaving_a_plateau_late_in_a_schedule_is_no_annealing():
    updates = np.arange(41.0)
    progress = np.sin(updates * np.pi / 80)
    losses = np.interp(progress, [0, 0.05, 0.8, 1], [5.5, 3.08, 3.07, 2.7])
    assert diagnose_curves([LossCurve("train", updates, progress, losses)], 3.08).health == "still improving"


@pytest.mark.slow
def test_a_curve_that_only_its_schedule_flattens_is_still_improving(tmp_path):
    schedule = "schedule=step schedule.milestones=[0.5] schedule.factor=0.001"
    run = distopt.run(f"{BOOTH} {schedule} local.learning_rate=0.002 output={tmp_path}")
    assert run.evals["loss"].iloc[-1] > 0.99 * run.evals["loss"].iloc[-5]
    assert diagnose_run(run).health == "still improving"


def test_improvement_is_judged_by_the_validation_loss(tmp_path):
    falling, rising = [2.3, 2.0, 1.7, 1.4, 1.1], [2.3, 1.5, 1.4, 1.45, 1.5]
    assert judge(tmp_path / "overfitting", train=falling, validation=rising) != "still improving"
    assert judge(tmp_path / "generalizing", train=rising, validation=falling) == "still improving"


@pytest.mark.parametrize(("status", "health"), [("diverged", "unstable"), ("interrupted", None)])
def test_runs_that_did_not_finish(tmp_path, status, health):
    assert judge(tmp_path, FALLING, status=status) == health


@pytest.mark.slow
def test_python_and_the_summary_show_an_unstable_run_with_its_remedy(tmp_path, capsys):
    run = distopt.run(f"{BOOTH} local.learning_rate=0.12 output={tmp_path}")  # above 2 / 18, the limit of stability
    (warning,) = run.info["warnings"]
    assert warning.startswith("unstable: the train loss rose")
    assert warning.endswith("lower local.learning_rate or optimizer.window")
    assert capsys.readouterr() == ("", f"warning: {warning}\n")
    assert warning in summary(run)


@pytest.mark.slow
@pytest.mark.parametrize(("length", "final", "warns"), [(10, 0, True), (10, 0.1, False), (20, 0, False)])
def test_steps_at_the_learning_rate_zero_get_a_warning(tmp_path, capsys, length, final, warns):
    distopt.run(f"{BOOTH} schedule=wsd schedule.length={length} schedule.final={final} output={tmp_path}")
    assert ("the learning rate is 0 from there on" in capsys.readouterr().err) == warns


def test_an_attack_is_not_blamed_on_the_learning_rate(tmp_path):
    settings = folders.config() | {"attack": {"name": "sign_flip"}}
    run = distopt.load(folders.write(tmp_path / "run", settings=settings, facts=folders.info("diverged")))
    assert describe_health(run).endswith("; compare with attack=none to see whether attack=sign_flip causes that")


@pytest.mark.parametrize(
    ("losses", "is_warned"),
    [([2.3, 2.0, 1.7, 1.4, 1.1], True), ([2.3, 1.0, 0.5, 0.3, 0.2, 0.15, 0.12, 0.11, 0.1], False)],
)
def test_an_improving_run_is_told_to_go_on_only_if_much_is_left_to_gain(tmp_path, losses, is_warned):
    assert judge(tmp_path, losses) == "still improving"
    assert diagnose_run(distopt.load(tmp_path / "run")).falls_steeply == is_warned
