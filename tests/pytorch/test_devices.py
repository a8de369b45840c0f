"""An eager module on a device other than the CPU. PyTorch's lazy device stands in for a GPU."""

import json
import os
import subprocess
import sys
import threading
from collections import Counter
from functools import cache
from types import SimpleNamespace

import jax
import numpy as np
import pytest
import torch
from safetensors.torch import load_file
from torch import nn
from torch.nn import functional
from torch.overrides import TorchFunctionMode
from torch.utils.data import DataLoader

import distopt
from distopt.config import compose, validate
from distopt.errors import ConfigError
from distopt.launchers.ray import launch
from distopt.launchers.ray.hosts.layout import layout
from distopt.pytorch import device_check, devices, executor, variables
from distopt.pytorch import placement as module_device
from distopt.pytorch import redirection as torch_redirection
from distopt.pytorch.aten.evaluation import Result
from distopt.pytorch.converted import Inputs, Placement
from distopt.pytorch.modules import Wrapped
from distopt.pytorch.redirection import DeviceRedirection
from distopt.runner import placement
from distopt.runner.resources import Resources
from distopt.system import gpu_query, gpus, process, randomness
from distopt.system.gpus import read_other_device
from distopt.training.building import build
from tests.pytorch.eager import split_weights
from tests.stand_in_gpus import StandIns

DEVICE = "cpu"  # what a script's `"cuda" if torch.cuda.is_available() else "cpu"` gives while it is imported
TEMPERATURES = torch.tensor([1.0, 2.0, 0.5])
SEEN = set()  # the devices of the batches in training steps, and whether TF32 was allowed
#: what PyTorch and distopt say on a machine without a GPU, which depends on the build of PyTorch
NO_CUDA = "Found no NVIDIA driver" if torch.version.cuda else "not compiled with CUDA"
NO_GPU = "this PyTorch finds no GPU that works" if torch.version.cuda else "this PyTorch has no CUDA support"
RUN = "optimizer=diloco optimizer.window=2 local=momentum workers=2 steps=8 batch_size=8 evaluate.points=2"


def phrases():
    def collate(sequences):
        tokens = nn.utils.rnn.pad_sequence(sequences, True)
        return {"tokens": tokens, "labels": tokens[:, 0] % 3}

    sequences = [torch.randint(1, 50, (length,)) for length in torch.randint(2, 5, (48,)).tolist()]
    return DataLoader(sequences[:40], collate_fn=collate), sequences[40:]


class Bag(nn.Module):
    """Has frozen and tied weights, one in a list, a tensor in an attribute, learnt state, and tensors on the CPU."""

    def __init__(self, fault=""):
        super().__init__()
        self.table = nn.Embedding(50, 4).requires_grad_(False)
        self.first, self.second, self.head = nn.Linear(4, 4), nn.Linear(4, 4), nn.Linear(4, 3)
        self.second.weight = self.first.weight
        self.listed, self.gain = [self.head.bias], torch.linspace(1, 2, 4)
        self.register_buffer("steps", torch.zeros(1))
        self.fault, self.copy = fault, self.head.weight.detach().clone()
        if fault == "hook":  # which the lazy device loses
            self.head.weight.register_hook(torch.neg)

    def forward(self, tokens, labels):
        if self.training:
            SEEN.add(tokens.device.type)
            self.steps += 1
            if self.fault == "memory" and not tokens.is_cpu and self.steps.item() > 4:
                raise torch.OutOfMemoryError("CUDA out of memory. Tried to allocate 2.00 GiB")
        hidden = (
            self.table(tokens).sum(1) * self.gain + torch.ones(4, device=DEVICE) + torch.ones(4).cuda() * self.steps
        )
        hidden = self.second(functional.dropout(self.first(hidden), 0.2, self.training).tanh())
        if self.fault == "evaluation" and not (self.training or hidden.is_cpu):
            hidden = hidden + 0.1
        with torch.autocast("cpu", enabled=self.fault == "autocast"):  # which rounds on one side of the check only
            logits = self.head(hidden)
        if self.fault == "float16" and not hidden.is_cpu:
            logits = logits.half().float()
        if self.fault == "overflow" and not hidden.is_cpu:
            logits = logits * torch.nan
        if self.fault == "stale" and not hidden.is_cpu:  # one layer keeps its first weights
            logits = logits + hidden @ (self.copy - self.head.weight.detach()).T
        SEEN.add(f"TF32 {torch.backends.cuda.matmul.allow_tf32}")
        return functional.cross_entropy(logits / logits.element_size() * TEMPERATURES + self.listed[0], labels)


def list_overrides(device, more=""):
    return f"launcher=sim model={__name__}:Bag dataset={__name__}:phrases adapter.device={device} {RUN} {more}"


@cache
def build_experiment(device, more=""):
    return build(validate(compose(list_overrides(device, more))))


def assert_same_model(run, reference):
    exported, expected = (load_file(each.export()) for each in (run, reference))
    assert exported.keys() == Bag().state_dict().keys()
    torch.testing.assert_close(exported, expected, rtol=0, atol=1e-5)
    np.testing.assert_allclose(run.evals["loss"].iloc[-1], reference.evals["loss"].iloc[-1], 1e-5)


@pytest.fixture(scope="module")
def on_cpu(tmp_path_factory):
    return distopt.run(list_overrides("cpu"), output=tmp_path_factory.mktemp("cpu"))


@pytest.mark.slow
def test_it_trains_resumes_and_exports_as_on_the_cpu(tmp_path, on_cpu):
    SEEN.clear()
    first = distopt.run(list_overrides("lazy", "stop.updates=2 checkpoint.every=1"), output=tmp_path)
    run = distopt.run(f"resume={first.folder} stop.updates=4")
    assert run.info["resumed"]
    assert run.info["device"] == "lazy"
    assert "lazy" in SEEN
    assert read_other_device() is None
    assert_same_model(run, on_cpu)


@pytest.mark.slow
def test_running_out_of_memory_names_settings_and_the_run_resumes_on_the_cpu(tmp_path, on_cpu):
    failed = distopt.run(list_overrides("lazy", "model.fault=memory checkpoint.every=1"), output=tmp_path)
    assert failed.status == "failed"
    assert all(part in failed.info["reason"] for part in ("2.00 GiB", "micro_batch_size", "adapter.device=cpu"))
    resumed = distopt.run(f"resume={failed.folder} adapter.device=cpu")
    assert (resumed.info["resumed"][0]["update"], resumed.info["device"]) == (2, "cpu")
    assert_same_model(resumed, on_cpu)


class Transfers(TorchFunctionMode):
    """Counts the arrays that go to and from the device, by their shapes."""

    def __init__(self):
        super().__init__()
        self.counts = Counter()

    def __torch_function__(self, func, types, args=(), kwargs=None):
        result = func(*args, **(kwargs or {}))
        source = args[1] if func is torch.Tensor.copy_ else args[0] if args else None
        if isinstance(source, torch.Tensor | np.ndarray) and isinstance(result, torch.Tensor | np.ndarray):
            was_on_host, is_on_host = (getattr(each, "is_cpu", True) for each in (source, result))
            if was_on_host != is_on_host:
                self.counts["up" if was_on_host else "down", tuple(source.shape)] += 1
        return result


@pytest.mark.slow
def test_a_step_copies_each_parameter_and_gradient_once_and_no_frozen_weight():
    experiment = build_experiment("lazy")
    converted = experiment.problem.model.backend.portable
    module = converted.load(converted.frozen, 1, Placement("lazy"))
    inputs = Inputs(*split_weights(experiment), (np.arange(8),), np.zeros(2, np.uint32))
    with Transfers() as transfers:
        for _ in range(3):
            outputs, _, ticket = module.forward("train", inputs, keep=True)
            module.backward(ticket, inputs, np.ones_like(outputs))
    assert transfers.counts["up", (3, 4)] == transfers.counts["down", (3, 4)] == 3
    assert transfers.counts["up", (4, 4)] <= 2 * 3, "the tied weight once, and perhaps a batch of that shape"
    assert transfers.counts["down", (4, 4)] == 3
    assert transfers.counts["up", (4,)] == (2 + 2) * 3, "two biases, and the two tensors that a step makes on the CPU"
    assert not transfers.counts["up", (50, 4)]


@pytest.mark.slow
def test_a_program_that_was_compiled_before_has_both_passes_on_the_device_in_the_runs_precision():
    experiment = build_experiment("lazy", "model.fault=autocast matmul_precision=high")
    task, arguments = experiment.problem.model, (*split_weights(experiment), (np.arange(8),), jax.random.key(0))
    compute_gradient = jax.jit(jax.grad(task.loss, has_aux=True)).lower(*arguments).compile()
    task.backend.place(experiment.config)
    SEEN.clear()
    jax.block_until_ready(compute_gradient(*arguments))
    module_device.release()
    assert {"lazy", "TF32 True"} == SEEN


def lose_writes(monkeypatch):
    def write_to_a_copy(variable, array):
        variable.value.numpy(force=True)[...] = array

    move = executor.Executor.move

    def move_initial(self, target):
        self.forward("eval", Inputs(*split_weights(build_experiment("lazy")), (np.arange(8),), np.zeros(2, np.uint32)))
        move(self, target)
        write = variables.Variable.write
        monkeypatch.setattr(
            variables.Variable,
            "write",
            lambda it, array: (write_to_a_copy if isinstance(it.value, nn.Parameter) else write)(it, array),
        )

    monkeypatch.setattr(executor.Executor, "move", move_initial)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("more", "cause"),
    [
        ("model.fault=overflow", "outputs in train mode are not finite"),
        ("model.fault=stale", "do not follow a change of the parameters"),
        ("model.fault=float16", "no loss scaling"),
        ("", "do not follow a change of the parameters"),
    ],
)
def test_a_named_device_that_is_broken_is_refused(monkeypatch, more, cause):
    experiment = build_experiment("lazy", more)
    if not more:
        lose_writes(monkeypatch)
    with pytest.raises(ConfigError, match=f"adapter.device=lazy: .*{cause}.*; set adapter.device=cpu"):
        experiment.problem.model.backend.place(experiment.config)
    assert read_other_device() is None


@pytest.mark.parametrize(
    ("fault", "difference"),
    [("hook", "gradients for head.weight in train mode differ from the CPU's by 200.0%"), ("evaluation", "eval mode")],
)
def test_another_difference_only_warns(fault, difference):
    experiment = build_experiment("lazy", f"model.fault={fault}")
    (warning,) = experiment.problem.model.backend.place(experiment.config)
    assert read_other_device() == "lazy"
    module_device.release()
    assert difference in warning


def test_evaluations_that_ignore_new_parameters_are_broken():
    before, after, rounded = (Result(np.full(2, output), {}, {}) for output in (1.0, 2.0, 2.01))
    cpu = device_check.Results(before, after)
    assert device_check._misses_change(device_check.Results(before, before), cpu)
    assert not device_check._misses_change(device_check.Results(before, rounded), cpu)


def test_a_buffer_that_is_zero_up_to_rounding_is_no_difference():
    cpu, rounded, wrong = (Result(np.ones(1), {}, {"mean": np.full(8, mean)}) for mean in (1e-9, -3e-8, 1e-3))
    assert device_check._measure_differences("train", rounded, cpu) == {}
    assert [*device_check._measure_differences("train", wrong, cpu)] == ["buffers for mean in train mode"]


def test_the_batch_sizes_of_a_packed_sequence_stay_on_the_host(monkeypatch):
    def recur(data, batch_sizes, hidden):
        if hidden.is_cpu:
            raise RuntimeError("Input and hidden tensors are not at the same device")
        return batch_sizes

    monkeypatch.setattr(torch_redirection, "PACKED", (recur,))
    operands = torch.ones(3, device="meta"), torch.tensor([2, 1]), torch.ones(2)
    assert DeviceRedirection(torch.device("meta")).__torch_function__(recur, (), operands).is_cpu


def test_the_highest_precision_overrules_a_global_tf32():
    with torch.backends.flags(fp32_precision="tf32"), devices.activate_device(torch.device("lazy"), "highest"):
        assert {torch.backends.cudnn.conv.fp32_precision, torch.backends.cudnn.rnn.fp32_precision} == {"ieee"}
    torch.backends.cuda.matmul.allow_tf32 = False  # what was inherited has been restored as a value of its own
    torch.backends.cuda.matmul.fp32_precision = "none"


def test_a_full_gpu_does_not_hide_the_others(monkeypatch):
    def allocate(*_, device):
        if str(device) in ("cuda", "cuda:0"):
            raise torch.OutOfMemoryError("CUDA out of memory")
        return torch.tensor(1)

    for name in ("ones", "zeros"):
        monkeypatch.setattr(torch, name, allocate)
    monkeypatch.setattr(torch.cuda, "init", lambda: None)
    monkeypatch.setattr(torch.cuda, "device_count", lambda: 2)
    monkeypatch.setattr(torch.cuda, "get_device_properties", lambda _: SimpleNamespace(name="T4", total_memory=100))
    answer = json.dumps([gpu_query.list_torch_gpus(0.9), ""])
    monkeypatch.setattr(subprocess, "run", lambda *_, **__: SimpleNamespace(stdout=answer))
    assert gpus.ask.__wrapped__(gpus.TORCH, "3,5") == ([gpus.Gpu("5", 90, "T4")], "")
    assert module_device._find_working_device("cuda") == "cuda:1"


@pytest.mark.slow
def test_running_statistics_are_checked_too():
    """The lazy device does not update them."""
    model = "tests.pytorch.dynamic"
    experiment = build(
        validate(compose(f"launcher=sim model={model}:Attending dataset={model}:points adapter.device=lazy"))
    )
    (warning,) = experiment.problem.model.backend.place(experiment.config)
    module_device.release()
    assert "buffers for norm.running_" in warning


@pytest.mark.slow
def test_auto_warns_and_takes_the_cpu_if_cuda_fails(tmp_path, monkeypatch, on_cpu):
    monkeypatch.setattr(module_device, "_has_cuda", lambda: True)
    run = distopt.run(list_overrides("auto"), output=tmp_path)
    (warning,) = [each for each in run.info["warnings"] if each.startswith("adapter.device=auto")]
    assert NO_CUDA in warning
    np.testing.assert_equal(run.params, on_cpu.params)


@pytest.mark.parametrize(
    ("device", "launcher", "cause"),
    [
        ("cuda", "sim", NO_CUDA),
        ("cdua", "sim", "Expected one of cpu, cuda"),
        ("cdua", "ray", "Expected one of cpu, cuda"),
        ("cuda", "ray", NO_GPU),
        ("cuda:1", "ray", "CUDA_VISIBLE_DEVICES"),
        ("0", "sim", "the name of a device in PyTorch"),
    ],
)
def test_a_device_that_is_not_there_is_refused_before_anything_is_written(tmp_path, device, launcher, cause):
    with pytest.raises(ConfigError, match=f"adapter.device={device}.*{cause}"):
        distopt.run(list_overrides(device).replace("=sim", f"={launcher}"), output=tmp_path)
    assert not list(tmp_path.glob("*/run.json"))


@pytest.mark.slow
def test_a_converted_module_beside_a_gpu_of_pytorch_says_how_to_use_it(monkeypatch):
    overrides = "launcher=sim model=tests.pytorch.dynamic:Plain dataset=tests.pytorch.dynamic:points"
    experiment = build(validate(compose(overrides)))
    assert module_device.warn_of_idle_gpu(experiment.config) == []
    monkeypatch.setattr(module_device, "_has_cuda", lambda: True)
    assert "set adapter.device=cuda" in module_device.warn_of_idle_gpu(experiment.config)[0]
    assert build(validate(compose(f"{overrides} adapter.device=cuda"))).problem.model.backend.observed


@pytest.mark.slow
def test_the_generator_of_a_device_follows_the_seed_and_is_left_as_it_was(monkeypatch):
    seeds, generator = [], torch.Generator()
    library = SimpleNamespace(get_rng_state=generator.get_state, set_rng_state=generator.set_state)
    library.manual_seed = lambda seed: seeds.append(generator.manual_seed(seed).initial_seed())
    monkeypatch.setattr(torch, "lazy", library, raising=False)
    experiment, before = build_experiment("lazy"), generator.get_state()
    module = experiment.problem.model.backend.portable.load(
        experiment.problem.model.backend.portable.frozen, 1, Placement("lazy")
    )
    for seed in (1, 2, 1):
        module.forward("train", Inputs(*split_weights(experiment), (np.arange(8),), np.array([0, seed], np.uint32)))
    assert seeds[-3] == seeds[-1] != seeds[-2]
    assert generator.get_state().equal(before)


def test_the_check_leaves_no_draw_to_the_device():
    """The meta device has no generator, so it leaves the CPU's untouched unless a draw is moved there."""
    torch.manual_seed(0)
    before, x = torch.get_rng_state(), torch.ones(2, 4, 4)
    layers = nn.TransformerEncoderLayer(4, 2, 4), nn.LSTM(4, 4, 2, dropout=0.5), nn.Dropout1d()
    torch.set_rng_state(before)
    with device_check._WithoutDeviceDraws():
        for layer in layers:
            layer(x)
        functional.scaled_dot_product_attention(x, x, x, dropout_p=0.5)
        assert torch.get_rng_state().equal(before)
        assert torch.rand(3, device="meta").is_meta
    assert not torch.get_rng_state().equal(before)


def test_a_write_to_a_tensor_on_the_cpu_is_not_lost():
    device, total = devices.open_device("lazy"), torch.zeros(3)
    with DeviceRedirection(device):
        ones = torch.ones(3, device="cuda")
        total += ones
        joined, labels = torch.cat([total, ones]), ones.numpy()
    assert (total.tolist(), joined.device.type, labels.tolist()) == ([1, 1, 1], "lazy", [1, 1, 1])


@pytest.mark.parametrize(
    ("name", "argument", "value"),
    [
        ("cudnn_batch_norm", "exponential_average_factor", 1),
        ("_batch_norm_with_update", "momentum", 1),
        ("_scaled_dot_product_efficient_attention", "dropout_p", 0),
        ("_cudnn_rnn", "dropout", 0),
        ("_cudnn_init_dropout_state", "dropout", 0.5),
    ],
)
def test_statistics_are_recomputed_with_the_operators_of_cuda_too(name, argument, value):
    schema = getattr(torch.ops.aten, name).default._schema
    names = [each.name for each in schema.arguments]

    def operator(*given):
        return dict(zip(names, given, strict=True))

    operator.__name__, operator._schema = f"{name}.default", schema
    given = executor._Statistics().__torch_dispatch__(operator, (), [0.5] * len(names))
    assert given == dict.fromkeys(names, 0.5) | {argument: value}


@pytest.mark.parametrize(
    ("precision", "allowed"), [("highest", [False, False]), ("high", [True, True]), (None, [False, True])]
)
def test_matmul_precision_decides_tf32_during_a_step(precision, allowed):
    matmul, cudnn = torch.backends.cuda.matmul, torch.backends.cudnn
    with devices.activate_device(torch.device("lazy"), precision):
        assert [matmul.allow_tf32, cudnn.allow_tf32] == allowed
    assert (matmul.allow_tf32, cudnn.allow_tf32, matmul.fp32_precision) == (False, True, "none")


@pytest.mark.slow
@pytest.mark.parametrize("framework", [gpus.JAX, gpus.TORCH])
def test_actors_and_trials_get_gpus_only_if_pytorch_can_use_them(monkeypatch, framework):
    monkeypatch.setattr(gpus, "has_gpu_build", framework.__eq__)
    monkeypatch.setattr(gpus, "ask", lambda *_: ([gpus.Gpu("0"), gpus.Gpu("1")], ""))
    monkeypatch.setattr(process, "is_own", lambda: True)
    monkeypatch.delenv("JAX_PLATFORMS", raising=False)
    experiment = build(validate(compose(list_overrides("auto", "workers=4").replace("=sim", "=ray"))))
    planned = layout(experiment, 4, 2)
    assert (len(planned.hosted), planned.gpus) == ((2, 1) if framework == gpus.TORCH else (4, 0))
    assert launch._needs(experiment).gpus == (("0", "1") if framework == gpus.TORCH else ())
    chosen, visible = placement.list_gpus([compose(list_overrides("auto"))])
    variables = gpus.build_trial_environment(1, 2, 4, visible, 1, chosen)
    assert (variables["CUDA_VISIBLE_DEVICES"], variables["JAX_PLATFORMS"] == "cpu") == ("1", framework == gpus.TORCH)
    with gpus.withheld():
        placement.place_driver(Resources(), [build_experiment("auto").config])
        assert gpus.are_left_to_others(), "also a few trials go to the processes"
    assert not gpus.are_left_to_others()
    assert "CUDA_VISIBLE_DEVICES" not in gpus.build_environment(1, 1, framework=framework), "Ray sets it"
    assert gpus.build_environment(1, 0, framework=framework)["CUDA_VISIBLE_DEVICES"] == ""


PROGRAM = """
import distopt, jax, numpy as np
from jax._src import compiler

compile_program, backends = compiler.compile_or_get_cached, []

def note_backend(backend, computation, *rest, **named):
    if "callback" in str(computation):
        backends.append(backend)
    return compile_program(backend, computation, *rest, **named)

compiler.compile_or_get_cached = note_backend
gpu = jax.numpy.ones(2).device
run = distopt.run("launcher=sim model=tests.pytorch.dynamic:Routed dataset=tests.pytorch.dynamic:points steps=2 "
                  "workers=1 adapter.execution=eager evaluate.points=1")
run.predict(np.eye(6))
assert set(backends) == {jax.devices("cpu")[0].client} != {gpu.client}
assert jax.numpy.ones(3).device == gpu
"""


@pytest.mark.slow
def test_jax_stays_on_the_cpu_beside_its_gpu(tmp_path):
    variables = os.environ | StandIns(tmp_path, 1).variables
    variables["PYTHONPATH"] += f"{os.pathsep}{os.getcwd()}"
    ended = subprocess.run(
        [sys.executable, "-c", PROGRAM], cwd=tmp_path, env=variables, capture_output=True, check=False
    )
    assert ended.returncode == 0, ended.stderr.decode()


def test_no_other_thread_can_compute_while_a_module_moves_to_its_device():
    was_lock_free = []

    def try_lock():
        was_lock_free.append(randomness.LOCK.acquire(blocking=False))
        if was_lock_free[-1]:
            randomness.LOCK.release()

    class LockProbe(TorchFunctionMode):
        def __torch_function__(self, func, types, args=(), kwargs=None):
            if func in (torch.zeros, torch.Tensor.to):
                thread = threading.Thread(target=try_lock)
                thread.start()
                thread.join()
            return func(*args, **(kwargs or {}))

    module = executor.Executor(Wrapped(nn.Linear(2, 2), lambda layer, x: layer(x)), torch.ones(1, 2), (), {})
    with LockProbe():
        module.move(Placement("lazy", None))
    assert set(was_lock_free) == {False}
