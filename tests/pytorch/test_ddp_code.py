"""Code that was written for DistributedDataParallel is told what differs."""

from pathlib import Path

import pytest

from distopt.config import compose, validate
from distopt.errors import ConfigError
from distopt.training.building import build
from distopt.training.checks import probes
from distopt.training.checks.warnings import warnings_of

SCRIPT = Path(__file__).with_name("ddp_script.py")
LOSS = f"model.loss={SCRIPT}:loss"
EAGER = "adapter.execution=eager"


def list_warnings(model, overrides="", data="data"):
    request = f"launcher=sim workers=2 batch_size=4 model={SCRIPT}:{model} dataset={SCRIPT}:{data} {overrides}"
    return probes.warnings(build(validate(compose(request))))


@pytest.mark.parametrize(
    ("model", "overrides", "data"),
    [
        ("Net", "model.gathers_in=constructor", "data"),
        ("Net", "model.gathers_in=forward", "data"),
        ("Net", f"model.gathers_in=forward {LOSS}", "data"),
        ("Net", "model.gathers_in=training", "data"),
        ("Net", "model.gathers_in=training adapter.execution=converted", "data"),
        ("Net", f"model.gathers_in=training {LOSS} {EAGER}", "data"),
        ("wrapped", "", "data"),
        ("Net", "", "sharded"),
    ],
    ids=["constructor", "forward", "loss", "training", "converted", "eager", "wrapper", "sampler"],
)
def test_a_call_of_torch_distributed_is_named_with_its_line_and_no_other_remedy(model, overrides, data):
    with pytest.raises(ConfigError, match=r"it calls torch.distributed \(line \d+ of ddp_script.py\)") as caught:
        list_warnings(model, overrides, data)
    message = str(caught.value)
    assert message.rstrip(")").endswith("combines the updates")
    assert [words for words in ("init_process_group", "sizes", "conversion") if words in message] == []


def test_a_module_whose_validation_step_needs_a_process_group_still_trains():
    (warning,) = [each for each in list_warnings("Steps", EAGER) if "evaluations use training_step" in each]
    assert "it calls torch.distributed" in warning


@pytest.mark.slow
@pytest.mark.parametrize("overrides", ["", f"{LOSS} {EAGER}"], ids=["converted", "eager with a loss"])
def test_sync_batch_norm_is_refused_with_several_workers(overrides):
    with pytest.raises(ConfigError, match=r"SyncBatchNorm \(1\) is not synchronized.*conversion_check=warn"):
        list_warnings("normalized", overrides)
    alone = build(
        validate(compose(f"launcher=sim workers=1 model={SCRIPT}:normalized dataset={SCRIPT}:data {overrides}"))
    )
    assert "SyncBatchNorm" not in str(warnings_of(alone))


@pytest.mark.slow
def test_batch_norm_gets_no_warning():
    assert list_warnings("normalized", f"model.synchronized=false {EAGER}") == []
