"""The law for modules that return a loss: they train on it as in a plain loop, and are measured as any other model."""

import numpy as np
import pytest
import torch
from torch.nn import functional

import distopt
from distopt.config import compose, validate
from distopt.errors import ConfigError
from distopt.training.building import build
from distopt.training.worker.batches import Itinerary
from tests.models.faults import list_doubts
from tests.pytorch import labelled

pytestmark = pytest.mark.slow

STEPS, RATE, TOKENS, CONTEXT = 50, 0.2, 11, 6
SETTINGS = f"launcher=sim workers=1 steps={STEPS} batch_size=4 evaluate.points=1 local=sgd local.learning_rate={RATE}"
SETTINGS += f" optimizer=sequential optimizer.window={STEPS}"


@pytest.fixture
def text(tmp_path):
    np.save(tmp_path / "tokens.npy", np.arange(400) ** 2 // 3 % TOKENS)
    data = f"dataset=tokens dataset.file={tmp_path}/tokens.npy dataset.context={CONTEXT}"
    return f"{SETTINGS} {data} model={labelled.__name__}:Experts output={tmp_path}"


def assert_equals_plain_loop(overrides, make, compute_loss):
    """Return the run, the plain loop's module in evaluation mode, and the validation samples."""
    run, experiment = distopt.run(overrides), build(validate(compose(overrides)))
    data = experiment.problem.dataset
    torch.manual_seed(0)
    model = make()
    optimizer = torch.optim.SGD(model.parameters(), RATE)
    for rows in Itinerary(experiment, 0).next().indices[:STEPS]:
        optimizer.zero_grad()
        compute_loss(model, *(torch.tensor(np.asarray(part[rows])) for part in data.train)).backward()
        optimizer.step()
    for name, parameter in model.named_parameters():
        np.testing.assert_allclose(run.params[name], parameter.detach(), atol=3e-5, err_msg=name)
    return run, model.eval(), [torch.tensor(np.asarray(part[:])) for part in data.validation]


def pick_loss(returned):
    if isinstance(returned, dict):
        return returned["loss"]
    return min(returned, key=torch.Tensor.dim) if isinstance(returned, tuple) else returned


@pytest.mark.parametrize(
    ("how", "positions", "execution", "call"),
    [
        ("targets_last", 64, "converted", "x, labels=y"),
        ("targets_zero_flat", 64, "eager", "x, labels=y"),
        ("targets_late", 64, "eager", "x, labels=y"),
        ("targets_alone", 64, "converted", "x, labels=y"),
        ("shifts", 64, "converted", "block, labels=block"),
        ("shifts_zero", 64, "eager", "block, labels=block"),
        ("shifts", CONTEXT, "eager", "x, labels=x"),
    ],
)
def test_a_language_model_trains_on_its_loss_and_reports_cross_entropy(text, how, positions, execution, call):
    def compute_loss(model, blocks):
        tensors = {"block": blocks.long(), "x": blocks[:, :-1].long(), "y": blocks[:, 1:].long()}
        return pick_loss(model(*(tensors[name] for name in call.split(", labels="))))

    overrides = f"{text} model.how={how} model.positions={positions} adapter.execution={execution}"
    run, model, (blocks,) = assert_equals_plain_loop(
        overrides, lambda: labelled.Experts(TOKENS, how, positions), compute_loss
    )
    model.how = []
    logits = model(blocks[:, :-1].long())
    expected = functional.cross_entropy(logits.flatten(0, 1), blocks[:, 1:].long().flatten()).item()
    assert run.summary["validation_perplexity_final"] == pytest.approx(np.exp(expected), 1e-4)
    assert run.info["adapter"]["minimizes"] == f"the loss of model({call})"
    assert run.info["warnings"] == []
    probabilities = run.predict_proba(blocks[:2, :-1].tolist())
    np.testing.assert_allclose(probabilities, logits[:2, -1].softmax(-1).detach(), atol=1e-4)


def test_a_language_model_without_logits_may_shift_its_labels(text):
    how = "shifts_alone_last"
    run, *_ = assert_equals_plain_loop(
        f"{text} model.how={how} adapter.execution=eager",
        lambda: labelled.Experts(TOKENS, how),
        lambda model, blocks: model(blocks.long(), blocks.long()),
    )
    assert run.info["adapter"]["loss"] == "model(block, labels=block)"


def test_a_term_that_the_returned_loss_leaves_out_is_refused(text):
    with pytest.raises(ConfigError, match=r"output \['aux_loss'\] is not added to the loss"):
        distopt.run(f"{text} model.how=shifts_apart adapter.execution=eager")


@pytest.mark.parametrize(("how", "execution"), [("smooths", "converted"), ("alone", "eager")])
def test_a_classifier_trains_on_its_loss_and_is_evaluated_without_labels(tmp_path, how, execution):
    overrides = f"{SETTINGS} model={labelled.__name__}:Classifier model.how={how} adapter.execution={execution} "
    run, model, (x, y) = assert_equals_plain_loop(
        f"{overrides} model.statistics=average output={tmp_path} batch_size=32",
        lambda: labelled.Classifier(how),
        lambda model, x, y: pick_loss(model(x, y.long())),
    )
    expected = functional.cross_entropy(model(x), y.long()).item()
    assert run.summary["validation_loss_final"] == pytest.approx(expected, 1e-4)


def test_labels_that_give_no_loss_are_named():
    overrides = f"launcher=sim model={labelled.__name__}:Classifier adapter.execution=eager model.how="
    (doubt,) = list_doubts(f"{overrides}margin")
    assert doubt.startswith("with its argument labels it returns no loss")
    with pytest.raises(ConfigError, match="it fails with its argument labels"):
        list_doubts(f"{overrides}fails")
