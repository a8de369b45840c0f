"""PyTorch code that asks for `cuda` or `mps` computes what it computes when it asks for the CPU."""

import io
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

import numpy as np
import pytest
import torch

import distopt
from distopt.system.torch_devices import keep_on_cpu

SCRIPT = Path(__file__).with_name("gpu_script.py")
SMALL = ["launcher=sim", "optimizer=sequential", "optimizer.window=3", "steps=3", "batch_size=4", "evaluate.points=1"]


@pytest.fixture
def gpu(monkeypatch):
    monkeypatch.setattr(torch.cuda, "is_available", lambda: True)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("device", "overrides"),
    [
        ("cuda:1", [f"model={SCRIPT}:Net", f"dataset={SCRIPT}:Noisy"]),
        ("mps", [f"model={SCRIPT}:factory", f"dataset={SCRIPT}:Noisy", f"model.loss={SCRIPT}:loss"]),
        ("cuda", [f"model={SCRIPT}:Net", f"dataset={SCRIPT}:Noisy", "model.branches=true"]),
        ("cuda", [f"model={SCRIPT}:Net", f"dataset={SCRIPT}:loader", f"model.loss={SCRIPT}:loss"]),
    ],
    ids=["converted", "factory", "eager", "collate_fn"],
)
def test_a_run_has_the_bits_of_one_that_asks_for_the_cpu(device, overrides, tmp_path):
    def train(device):
        devices = [f"model.device={device}", f"dataset.device={device}"]
        return distopt.run([*SMALL, *overrides, *devices, "seed=1", f"output={tmp_path}"])

    run, expected = train(device), train("cpu")
    assert run.info["adapter"] == expected.info["adapter"]
    np.testing.assert_equal(run.params, expected.params)
    assert run.evals["loss"].iloc[-1] != run.evals["loss"].iloc[0]
    assert run.export().is_file()


@pytest.mark.parametrize(
    "code",
    [
        "torch.ones(2, device='cuda')",
        "torch.ones(2, device=GPU)",
        "torch.ones(2, device=0, pin_memory=True)",
        "torch.ones(2).cuda(1).pin_memory()",
        "torch.ones(2).to('mps', torch.float32)",
        "torch.ones(2).to(device=GPU, non_blocking=True)",
        "torch.ones(2).to(torch.cuda.current_device())",
        "torch.ones(2).to(torch.device('cuda', 1)).to(torch.device(type='cuda', index=1))",
        "torch.ones(2).long().type('torch.cuda.FloatTensor')",
        "torch.ones(2).long().type(GPU_TYPE)",
        "torch.cuda.FloatTensor([1, 1])",
        "torch.nn.LayerNorm(2).cuda().to(GPU).weight",
        "torch.nn.DataParallel(torch.nn.ReLU(), [0, 1])(torch.ones(2))",
        "torch.cuda.set_device(0) or torch.cuda.synchronize() or torch.mps.synchronize() or torch.ones(2)",
    ],
)
def test_each_way_to_ask_for_a_gpu_gives_the_cpu(code, gpu):
    variables = {"torch": torch, "GPU": torch.device("cuda"), "GPU_TYPE": torch.cuda.FloatTensor}
    with keep_on_cpu():
        tensor = eval(code, variables)
    torch.testing.assert_close(tensor.detach(), torch.ones(2))


def test_other_devices_and_numbers_stay():
    with keep_on_cpu():
        assert torch.ones(2).to("meta").is_meta
        assert torch.ones(2, device="meta").is_meta
        assert torch.ones(2).to(torch.int8).type() == "torch.CharTensor"


@pytest.mark.parametrize("map_location", [None, "cuda:0"])
def test_a_checkpoint_from_a_gpu_loads(map_location, monkeypatch):
    file = io.BytesIO()
    monkeypatch.setattr(torch.serialization, "location_tag", lambda storage: "cuda:0")
    torch.save(torch.arange(3), file)
    with pytest.raises(RuntimeError, match="CUDA"):
        torch.load(io.BytesIO(file.getvalue()), map_location)
    with keep_on_cpu():
        assert torch.load(io.BytesIO(file.getvalue()), map_location).tolist() == [0, 1, 2]


def test_a_default_device_from_before_is_overruled_and_comes_back():
    torch.set_default_device("cuda")
    try:
        with keep_on_cpu():
            assert torch.ones(1).is_cpu
        assert torch.utils._device.CURRENT_DEVICE.type == "cuda"
    finally:
        torch.set_default_device(None)


def test_a_default_device_that_is_set_in_the_block_is_the_cpu():
    try:
        with keep_on_cpu():
            torch.set_default_device("cuda")
            assert torch.ones(1).is_cpu
    finally:
        torch.set_default_device(None)


def test_the_caches_of_torch_are_not_misled():
    torch.get_device_module.cache_clear()
    with keep_on_cpu(), keep_on_cpu():
        assert torch.device("cuda").type == "cpu"
        torch.get_device_module("cuda")
    assert torch.get_device_module("cuda") is torch.cuda


def test_the_gpu_is_hidden_only_within_the_block_and_its_thread(gpu):
    original, tensor_type = torch.cuda.is_available, torch.cuda.FloatTensor
    with ThreadPoolExecutor(1) as other, suppress(KeyError), keep_on_cpu():
        with keep_on_cpu():
            kept = torch.cuda.is_available
        answers = kept(), torch.cuda.is_available(), other.submit(kept).result()
        raise KeyError
    assert answers == (False, False, True)
    assert kept()
    assert (torch.cuda.is_available, torch.cuda.FloatTensor) == (original, tensor_type)
    assert torch.device("cuda").type == "cuda"


FIRST_IMPORT = """
import sys
from distopt import plugins

assert plugins.find("models", "json:loads") and "torch" not in sys.modules
print(plugins.find("models", sys.argv[1] + ":OFFSET").device, sys.modules["torch"].device("cuda"))
"""


@pytest.mark.slow
def test_a_file_may_be_the_first_to_import_torch():
    process = subprocess.run([sys.executable, "-c", FIRST_IMPORT, SCRIPT], capture_output=True, text=True, check=False)
    assert process.stdout == "cpu cuda\n", process.stderr
