"""An optional extra that fails is a warning: the run keeps its status, and the command its exit code."""

import pytest

import distopt
from distopt.cli import main
from distopt.runs import results
from distopt.system import preload
from distopt.system.extras import optional
from distopt.system.terminal import warn_once

BOOTH = "launcher=sim model=booth dataset=none local.learning_rate=0.01 workers=2 epochs=null steps=20"
TEXT = "launcher=sim dataset=pydoc dataset.context=8 workers=1 steps=2 evaluate.points=1 evaluate.samples=8"
CLIENTS = "launcher=sim model=logistic workers=2 steps=10 evaluate.points=1 evaluate.clients=true"
TUNE = f"tune {BOOTH} optimizer=agn trials=1 seeds=1 final_seeds=1"
STUDY = f"optimizers: [agn]\ntrials: 1\nseeds: 1\nfinal_seeds: 1\nworkloads: {{booth: {BOOTH} target=1000}}"
INDEXING = """
import flax.linen as nn
class Net(nn.Module):
    @nn.compact
    def __call__(self, x):
        return self.param("table", nn.initializers.normal(), (256, 256))[x]
"""


@pytest.fixture(autouse=True)
def _work_in(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "net.py").write_text(INDEXING)
    (tmp_path / "study.yaml").write_text(STUDY)
    warn_once.cache_clear()


def fail(*arguments, **options):
    raise LookupError("planted")


@pytest.mark.slow
def test_a_model_that_indexes_a_parameter_writes_its_sample():
    run = distopt.run(f"{TEXT} model=./net.py:Net")
    assert len((run.folder / "sample.txt").read_text()) > 100


@pytest.mark.slow
@pytest.mark.parametrize(
    ("function", "overrides", "consequence"),
    [
        ("tasks.tokens._writer", f"{TEXT} model=./net.py:Net", "no sample.txt"),
        ("runner.kept.client_table", CLIENTS, "no clients.csv"),
        ("runner.kept.step_flops", BOOTH, "no count of a local step's operations"),
        ("runner.kept.compute_constant_loss", BOOTH, "no loss of a constant prediction"),
        ("runner.kept.with_state", BOOTH, "model.npz lacks the model state"),
        ("runs.unconverged.diagnose_run", BOOTH, "the checks of the result are incomplete"),
    ],
)
def test_a_run_records_the_warning(monkeypatch, capsys, function, overrides, consequence):
    monkeypatch.setattr(f"distopt.{function}", fail)
    run = distopt.run(overrides)
    stored = distopt.load(run.folder)
    assert run.status == stored.status == "done"
    assert stored.info["warnings"] == run.info["warnings"]
    (warning,) = (each for each in stored.info["warnings"] if each.endswith(": LookupError: planted"))
    assert warning.startswith(consequence)
    assert f"warning: {warning}" in capsys.readouterr().err


@pytest.mark.slow
@pytest.mark.parametrize(
    ("function", "command", "consequence"),
    [
        ("report.ends.summary", f"run {BOOTH}", "no summary"),
        ("report.figures.run_plots.save", f"run {BOOTH}", "no figures"),
        ("report.figures.run_plots.save", f"run -m {BOOTH} seed=0,1 processes=1", "no figures"),
        ("analysis.comparison.compare.compare_runs", f"run -m {BOOTH} seed=0,1 processes=1", "no comparison"),
        ("commands.compare.save_tables", f"run -m {BOOTH} seed=0,1 processes=1", "the table is not saved"),
        ("report.figures.plots.save", f"{TUNE} processes=1", "no figures"),
        ("report.page.render", f"{TUNE} processes=1", "no report"),
        ("report.views.plan_figures", "tune study.yaml processes=1", "no figures"),
    ],
)
def test_a_command_succeeds(tmp_path, monkeypatch, capsys, failing_figures, function, command, consequence):
    monkeypatch.setattr(f"distopt.{function}", fail)
    assert main(command.split()) == 0
    assert capsys.readouterr().err.count(f"warning: {consequence}: LookupError: planted") == 1
    assert {results.load(file.parent).status for file in tmp_path.rglob("run.json")} <= {"done", "stopped"}
    assert list(tmp_path.rglob("summary.json"))


def test_a_broken_module_does_not_stop_the_start_of_real_workers(monkeypatch):
    monkeypatch.setattr(preload, "_wanted", ["json", "no_such_module"])
    preload.now()
    assert preload._wanted == []


def test_a_figure_that_cannot_be_drawn_fails_any_other_test():
    with pytest.raises(pytest.fail.Exception, match="no figures: KeyError"), optional("no figures"):
        raise KeyError("line")


def test_ctrl_c_passes():
    with pytest.raises(KeyboardInterrupt), optional("no figures"):
        raise KeyboardInterrupt


def test_a_full_disk_is_named_with_its_remedy():
    warnings = []
    with optional("no figures", warnings.append):
        raise OSError(28, "No space left on device", "plots/a.png")
    assert warnings == ["no figures: plots/a.png: No space left on device; make room or choose another place"]
