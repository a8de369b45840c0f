"""A Lightning module is evaluated as its author wrote it, and what a run leaves out is named."""

import numpy as np
import pytest
import torch
from safetensors.torch import load_file
from torch.nn import functional

import distopt
from distopt.config import compose, validate
from distopt.datasets.sampler import Sampler
from distopt.errors import ConfigError
from distopt.pytorch import lightning
from distopt.system import randomness
from distopt.training.building import build
from tests.pytorch import dynamic

DATA = f"dataset={dynamic.__name__}:points launcher=sim workers=2 steps=8 batch_size=8 evaluate.points=1"


class Mean:
    """Has the interface of torchmetrics."""

    def __init__(self):
        self.values = []

    def compute(self):
        return torch.stack(self.values).mean()

    def reset(self):
        self.values = []


class Smoothed(dynamic.Plain):
    def __init__(self, how="logs"):
        super().__init__()
        self.how, self.spread = how, Mean()

    def training_step(self, batch, batch_idx):
        logits = self(batch[0])
        self.log("train_size", logits.abs().mean())
        return functional.cross_entropy(logits, batch[1], label_smoothing=0.3)

    def validation_step(self, batch, batch_idx):
        logits = self(batch[0])
        loss = functional.cross_entropy(logits, batch[1], reduction="sum" if self.how == "sum" else "mean")
        accuracy = (logits.argmax(1) == batch[1]).float().mean()
        self.spread.values.append(logits.square().mean())
        self.log("val/spread", self.spread)
        if self.how == "returns":
            return {"val_loss": loss, "val_acc": accuracy, "logits": logits}
        self.log_dict({"val_acc": accuracy} | ({} if self.how == "no_loss" else {"val_loss": loss}))
        return self.trainer.logger if self.how == "fails" else logits


def mixup(model, batch):
    loss = dynamic.cross_entropy(model, batch)
    return {"loss": loss} | (
        {} if model.training else {"accuracy": (model(batch[0]).argmax(1) == batch[1]).float().mean()}
    )


def only_in_training(model, batch):
    return {"loss": dynamic.cross_entropy(model, batch)} | ({"size": batch[0].mean()} if model.training else {})


def evaluate_export(run):
    module = Smoothed()
    module.load_state_dict(load_file(run.export()))
    with randomness.seed_globals(0):
        x, y = torch.utils.data.default_collate(dynamic.points()[1])
    logits = module(x).detach()
    values = {"plain": functional.cross_entropy(logits, y), "acc": (logits.argmax(1) == y).float().mean()}
    values |= {"smoothed": functional.cross_entropy(logits, y, label_smoothing=0.3)}
    return values | {"size": logits.abs().mean(), "spread": logits.square().mean()}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("how", "execution", "columns", "warning"),
    [
        ("logs", "converted", {"loss": "plain"}, None),
        ("returns", "eager", {"loss": "plain"}, None),
        ("no_loss", "eager", {"loss": "smoothed"}, None),
        ("sum", "eager", {"loss": "smoothed", "val_loss": "plain"}, "its loss is the metric val_loss"),
    ],
)
def test_evaluations_are_those_of_the_validation_step(tmp_path, how, execution, columns, warning):
    run = distopt.run(
        f"model={__name__}:Smoothed model.how={how} adapter.execution={execution} {DATA}", output=tmp_path
    )
    expected, row = evaluate_export(run), run.evals.query("split == 'validation'").iloc[-1]
    for column, name in (columns | {"acc": "acc", "size": "size", "spread": "spread"}).items():
        assert row[column] == pytest.approx(expected[name].item(), 1e-4), column
    assert {"size", "acc"} & {*run.commits} == {"size"}
    assert [warning in each for each in run.info["warnings"] if "_step" in each] == [True] * bool(warning)


def test_a_validation_step_that_is_not_used_is_named():
    task = build(
        validate(compose(f"model={__name__}:Smoothed adapter.execution=eager {DATA} model.how=fails"))
    ).problem.model
    assert [metric.name for metric in task.metrics] == ["loss", "size"]
    assert any("no attribute 'trainer'" in warning and "validation_step" in warning for warning in task.warnings)


@pytest.mark.slow
def test_a_loss_may_return_metrics_in_evaluation_only(tmp_path):
    overrides = f"model={dynamic.__name__}:Plain adapter.execution=eager {DATA} model.loss={__name__}"
    run = distopt.run(f"{overrides}:mixup debug=true", output=tmp_path)
    assert run.summary["validation_accuracy_final"] == pytest.approx(evaluate_export(run)["acc"].item())
    assert "accuracy" not in run.commits
    assert np.isfinite(run.commits["loss"]).all()
    with pytest.raises(ConfigError, match="returns size in only some calls"):
        distopt.run(f"{overrides}:only_in_training", output=tmp_path)


class Hooked:
    def training_step(self, batch, index):
        return self.predict_step(batch)

    def validation_step(self, batch, batch_idx):
        self.log("loss", 0)

    def predict_step(self, batch): ...
    def on_train_epoch_start(self): ...
    def configure_optimizers(self): ...
    def test_step(self, batch, batch_idx): ...
    def helper(self): ...


def test_hooks_that_are_never_called_are_named():
    (ignored,) = lightning.list_warnings(Hooked, lightning.Steps(validates=True), "instead")
    assert ignored == "Hooked: the run ignores its on_train_epoch_start, configure_optimizers, test_step; instead"
    (ignored,) = lightning.list_warnings(Hooked, dynamic.cross_entropy, "instead")
    assert "training_step, validation_step, predict_step" in ignored


class Counting(dynamic.Plain):
    """Without a Trainer its counters are properties that give 0, as in Lightning."""

    current_epoch = global_step = property(lambda self: 0)

    def __init__(self, how):
        super().__init__()
        self.how, self.steps = how, 0

    def log(self, name, value):
        pass

    def weigh(self, epoch, step, index):
        if self.how == "late":
            self.steps += self.training
            return 1 if self.steps < 12 else 1 + epoch
        if self.how == "tensor":
            return torch.tensor(index) / 4
        return 1 if self.how in ("passes", "logs") else (1 + epoch) / (1 + index % 3) + step / 50

    def training_step(self, batch, batch_idx):
        loss = dynamic.cross_entropy(self, batch)
        if self.how == "logs":
            self.log("seldom" if batch_idx % 5 else "first", loss)
        return loss * self.weigh(self.current_epoch, self.global_step, batch_idx)


def eighty():
    train, validation = dynamic.points()
    return [train[i % len(train)] for i in range(80)], validation


@pytest.mark.slow
@pytest.mark.parametrize(
    ("how", "parts", "execution"),
    [
        ("weighs", 1, "eager"),
        ("weighs", 2, "eager"),
        ("tensor", 1, "eager"),
        ("late", 1, "eager"),
        ("logs", 1, "eager"),
        ("passes", 1, "converted"),
    ],
)
def test_fifty_steps_equal_a_plain_loop_with_lightnings_counters(tmp_path, how, parts, execution):
    overrides = f"model={__name__}:Counting model.how={how} dataset={__name__}:eighty launcher=sim workers=1 steps=50 "
    overrides += f"batch_size=8 micro_batch_size={8 // parts} optimizer=synchronous local=sgd evaluate.points=1"
    run, experiment = distopt.run(overrides, output=tmp_path), build(validate(compose(overrides)))
    assert (run.status, run.info["execution"]) == ("done", execution), run.info["reason"]

    torch.manual_seed(0)
    model = Counting(how)
    optimizer = torch.optim.SGD(model.parameters(), run.config["local"]["learning_rate"])
    for step, rows in enumerate(Sampler(experiment.problem.shards[0], 8, 0, 0).batches(0, 50)):
        optimizer.zero_grad()
        for part, some in enumerate(np.split(rows, parts)):
            x, y = (torch.tensor(array[some]) for array in experiment.problem.dataset.train)
            weight = model.weigh(step // 10, step, step % 10 * parts + part)
            (dynamic.cross_entropy(model, (x, y.long())) * weight / parts).backward()
        optimizer.step()
    torch.testing.assert_close(load_file(run.export()), model.state_dict(), rtol=0, atol=2e-5)
