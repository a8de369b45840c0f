"""The law: in each execution that accepts it, a module trains as in a plain PyTorch loop."""

import inspect

import pytest
import torch
from safetensors.torch import load_file
from torch import nn
from torch.utils.data import default_collate

import distopt
from distopt.config import compose, validate
from distopt.system import randomness
from distopt.training.building import build
from distopt.training.worker.batches import Itinerary
from tests.pytorch import doubtful, dynamic, late

pytestmark = pytest.mark.slow

STEPS, RATE, MOMENTUM, DECAY = 50, 0.1, 0.5, 0.02
SETTINGS = (
    f"launcher=sim dataset={dynamic.__name__}:points workers=1 steps={STEPS} batch_size=8 evaluate.points=1 "
    f"local=momentum local.learning_rate={RATE} local.momentum={MOMENTUM} local.weight_decay={DECAY} "
    "local.coupled_decay=true"
)
AT_WORKER, AT_SERVER = "optimizer=sequential optimizer.window=25", "optimizer=synchronous"
#: modules of the same files that no plain loop on `points` with cross-entropy describes, and why
EXEMPT = {
    "Noisy": "draws",
    "Attending": "draws",
    "Stepping": "has its own loss",
    "Recognizer": "has other data",
    "Tagger": "has other data",
    "Listing": "has layers that are not registered",
    "OnlyListing": "is refused",
    "Balancing": "is refused",
    "Growing": "is refused",
    "Mixing": "mixes its samples",
    "doubtful.Clamping": "returns probabilities",
}


def list_modules():
    """Return the modules that can be built without arguments."""
    modules = []
    for file in (dynamic, doubtful, late):
        for name, kind in vars(file).items():
            is_own = inspect.isclass(kind) and issubclass(kind, nn.Module) and kind.__module__ == file.__name__
            is_exempt = name in EXEMPT or f"{file.__name__.rpartition('.')[2]}.{name}" in EXEMPT
            if is_own and not is_exempt and not inspect.signature(kind).parameters:
                modules.append(kind)
    return modules


def train_in_pytorch(kind, experiment):
    """Return the module after the steps of a plain loop, and the validation samples."""
    with randomness.seed_globals(0):
        train, validation = dynamic.points()
    torch.manual_seed(0)
    model = kind()
    if kind in (late.Sizing, doubtful.Late):  # the optimizer must get their parameters
        model(train[0][0][None])
    optimizer = torch.optim.SGD(model.parameters(), RATE, MOMENTUM, weight_decay=DECAY)
    itinerary, steps = Itinerary(experiment, 0), 0
    while steps < STEPS:
        batches = itinerary.next()
        steps += batches.steps
        for rows in batches.indices[: batches.steps]:
            optimizer.zero_grad()
            dynamic.cross_entropy(model, default_collate([train[row] for row in rows])).backward()
            optimizer.step()
    return model, default_collate(validation)


def assert_equals_plain_loop(kind, overrides, folder):
    overrides = f"model={kind.__module__}:{kind.__name__} {SETTINGS} {overrides}"
    if kind is dynamic.Routed:  # by default, running statistics are computed anew
        overrides += " model.statistics=average"
    run = distopt.run(overrides, output=folder)
    assert run.status == "done", run.info["reason"]
    model, validation = train_in_pytorch(kind, build(validate(compose(overrides))))
    exported, expected = load_file(run.export()), model.state_dict()
    assert exported.keys() == expected.keys()
    for name in expected.keys() - {"norm.num_batches_tracked"}:
        torch.testing.assert_close(exported[name], expected[name], rtol=0, atol=2e-5, check_dtype=False, msg=name)
    loss = dynamic.cross_entropy(model.eval(), validation).item()
    assert run.summary["validation_loss_final"] == pytest.approx(loss, 1e-4)
    return run


@pytest.mark.parametrize("kind", list_modules(), ids=lambda kind: kind.__name__)
def test_a_module_equals_a_plain_loop_in_each_execution_that_accepts_it(kind, tmp_path):
    if assert_equals_plain_loop(kind, AT_SERVER, tmp_path).info["execution"] == "converted":
        assert_equals_plain_loop(kind, f"{AT_SERVER} adapter.execution=eager", tmp_path)


@pytest.mark.parametrize(
    ("kind", "method"),
    [
        (late.Unfreezing, AT_WORKER),
        (late.Renorming, AT_WORKER),
        (late.Pruning, AT_WORKER),
        (late.Clamping, f"{AT_WORKER} micro_batch_size=4"),
        (late.Satisfied, AT_WORKER),
        (dynamic.Routed, AT_WORKER),
        (late.Refreshing, AT_WORKER),
    ],
)
def test_so_it_does_where_the_workers_take_the_steps(kind, method, tmp_path):
    run = assert_equals_plain_loop(kind, f"{method} adapter.execution=eager", tmp_path)
    assert run.info["warnings"] == []


def test_the_constraints_of_the_modules_bind():
    """Otherwise the law would hold for a run that drops them."""
    experiment = build(validate(compose(f"model={dynamic.__name__}:Plain adapter.execution=eager {SETTINGS}")))
    free = train_in_pytorch(dynamic.Plain, experiment)[0].state_dict()
    for kind in (late.Renorming, late.Clamping, late.Shrinking):
        bound = train_in_pytorch(kind, experiment)[0].state_dict()
        assert max((bound[name] - free[name]).abs().max() for name in free) > 0.05
        torch.manual_seed(0)
        initial = kind().state_dict()
        torch.manual_seed(0)
        (called := kind())(torch.zeros(2, 6))
        torch.testing.assert_close(called.state_dict(), initial)
