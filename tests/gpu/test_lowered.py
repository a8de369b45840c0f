"""What the programs of a language model hold once they are lowered for a GPU."""

import jax
import pytest
from jax.extend.core import primitives

import distopt
from distopt.config import compose, validate
from distopt.errors import ConfigError
from distopt.launchers import footprint, sim
from distopt.launchers.inprocess.engine_plan import plan_engine
from distopt.launchers.inprocess.vectorized.pool import Pool
from distopt.launchers.saved_state import EngineKind
from distopt.tasks.rewriting import contains
from distopt.training.building import build
from distopt.training.checks import capacity
from distopt.training.plan import flops, passes
from distopt.training.plan.model_flops import count_model_flops
from distopt.training.plan.step_time import step_seconds
from distopt.training.worker.batches import Itinerary
from distopt.training.worker.worker_programs import Replica
from tests.gpu.pretend import lower_window, pretend_gpu, stand_in_for_cudnn
from tests.launchers.four_devices import four_devices

pytestmark = pytest.mark.slow

GPT = (
    "launcher=sim model=gpt model.layers=6 model.width=32 model.heads=2 model.precision=bf16 dataset=pydoc "
    "dataset.context=46 batch_size=4 workers=2 optimizer=diloco steps=4"
)
SCORES = "x46x46x"


def build_gpt(overrides=""):
    return build(validate(compose(f"{GPT} {overrides}")))


def has_second_forward_pass(experiment):
    return contains(Replica(experiment).trace_window().jaxpr, lambda equation: equation.primitive is primitives.remat_p)


def assert_is_tuned(text):
    assert "__cudnn$fmhaSoftmaxBackward" in text
    assert SCORES not in text
    assert "callback" not in text


@pytest.mark.parametrize("overrides", ["", "micro_batch_size=2", "model.layers=2 model.dropout=0.1"])
def test_a_window_has_no_scores_and_calls_no_host(monkeypatch, overrides):
    assert SCORES in lower_window(build_gpt(overrides))
    pretend_gpu(monkeypatch, 8.0)
    assert_is_tuned(lower_window(build_gpt(overrides)))
    assert not has_second_forward_pass(build_gpt(overrides))


def lower_sharded(overrides):
    with pytest.MonkeyPatch.context() as patch:
        pretend_gpu(patch, 8.0)
        experiment = build_gpt(f"launcher.devices_per_worker=2 {overrides}")
        with jax.default_device(jax.devices()[0]):  # the host, as in a sharded run
            return lower_window(experiment)


def train_with_stand_in(overrides, folder):
    with pytest.MonkeyPatch.context() as patch:
        pretend_gpu(patch)
        stand_in_for_cudnn(patch)
        short = "model.precision=float32 model.layers=2 workers=1 local=sgd evaluate.points=1 evaluate.samples=4"
        run = distopt.run(GPT, short, overrides, output=folder)
    return run.info["attention_kernel"], [*run.commits["loss"], *run.evals["loss"]]


def test_a_sharded_window_is_fused_on_each_device_and_has_the_loss_of_one(tmp_path):
    with four_devices() as call:
        _, expected = call(train_with_stand_in, "", tmp_path)
        for sharding in ("fsdp", "tensor", "pipeline micro_batch_size=2"):
            text = call(lower_sharded, f"model.sharding={sharding}")
            assert_is_tuned(text)
            assert "CustomSPMDPartitioning" not in text, "which may split what the kernel needs whole"
            assert {"fsdp": "2x46x2x16", "tensor": "4x46x1x16"}.get(sharding, "") in text, "a device's queries"
            sharded = f"launcher.devices_per_worker=2 model.sharding={sharding}"
            assert call(train_with_stand_in, sharded, tmp_path) == ("cudnn", pytest.approx(expected, rel=1e-5))


def test_small_workers_take_their_steps_in_one_program(monkeypatch):
    pretend_gpu(monkeypatch, 8.0)
    experiment = build_gpt("workers=6 model.layers=2")
    plan = plan_engine([experiment])
    assert (plan.kind, plan.width) == (EngineKind.BATCHED, 6)

    class Lowered(Exception):
        pass

    def lower_steps(pool, program, sizes, *arguments):
        if program is not pool._steps.take:
            return program.jitted
        raise Lowered(program.jitted.trace(*arguments).lower(lowering_platforms=("cuda",)).as_text())

    monkeypatch.setattr(Pool, "_ready", lower_steps)
    pool = Pool([experiment], [Replica(experiment)], None, plan.width, prepare=False)
    pool.request_windows(0, [(Itinerary(experiment, worker), 2) for worker in range(6)])
    with pytest.raises(Lowered) as raised:
        pool.work()
    assert_is_tuned(str(raised.value))
    assert "tensor<24x46x2x16xbf16>" in str(raised.value), "the queries of all workers"


@pytest.mark.parametrize(("steps", "constants"), [(6, {True}), (7, {False}), (2002, {True, False})])
def test_whole_windows_have_a_constant_length_and_the_result_of_single_ones(monkeypatch, tmp_path, steps, constants):
    pretend_gpu(monkeypatch)
    overrides = f"launcher=sim optimizer=diloco optimizer.window=3 workers=2 steps={steps} evaluate.points=1"
    single = distopt.run(overrides, "launcher.width=1", output=tmp_path)
    found, ready = set(), Pool._ready

    def record(pool, program, sizes, *arguments):
        if program is pool._steps.take:
            found.add(arguments[3].steps is None)
        return ready(pool, program, sizes, *arguments)

    monkeypatch.setattr(Pool, "_ready", record)
    batched = distopt.run(overrides, output=tmp_path)
    assert found == constants
    assert batched.commits["steps"].tolist() == single.commits["steps"].tolist()
    assert batched.commits["loss"][:20].tolist() == pytest.approx(single.commits["loss"][:20].tolist(), rel=1e-4)


@pytest.mark.parametrize(("share", "recomputes"), [(100, False), (1.01, False), (0.99, True)])
def test_activations_are_recomputed_only_if_they_do_not_fit(monkeypatch, share, recomputes):
    pretend_gpu(monkeypatch)
    experiment = build_gpt("batch_size=16")
    arrays = capacity.MARGIN * footprint.simulated_on_gpu(experiment)
    kept = flops.step_bytes(experiment)
    monkeypatch.setattr(capacity, "read_device_limit", lambda: arrays + int(share * kept))
    fitted = sim.fit_to_device(experiment)
    assert passes.describe_passes(fitted) == {"attention_kernel": "plain", "saves_memory": recomputes}
    assert has_second_forward_pass(fitted) == recomputes


def test_the_predicted_activations_are_those_that_the_gpu_would_hold(monkeypatch):
    pretend_gpu(monkeypatch, limit=10**12)
    experiment = build_gpt("batch_size=16")
    kept = footprint.activation_bytes(experiment)
    monkeypatch.setattr(capacity, "read_device_limit", lambda: kept)
    assert footprint.activation_bytes(experiment) < kept / 2


def test_workers_of_one_actor_divide_its_room(monkeypatch):
    pretend_gpu(monkeypatch)
    experiment = build_gpt("batch_size=16")
    monkeypatch.setattr(capacity, "read_device_limit", lambda: 3 * flops.step_bytes(experiment))
    assert [capacity.fit_to_device(experiment, 0, n).problem.model.saves_memory for n in (3, 4)] == [False, True]


def test_activations_that_never_fit_are_refused(monkeypatch):
    pretend_gpu(monkeypatch, limit=10**5)
    with pytest.raises(ConfigError, match=r"batch_size=16: gradients and activations need .* smaller micro_batch_size"):
        capacity.fit_to_device(build_gpt("batch_size=16"), 0)


def test_a_run_that_recomputes_says_so_and_has_the_same_loss(monkeypatch, tmp_path):
    overrides = f"{GPT} model.precision=float32 workers=1 evaluate.points=1 evaluate.samples=4"
    pretend_gpu(monkeypatch, limit=10**12)
    roomy = distopt.run(overrides, output=tmp_path)
    monkeypatch.setattr(capacity, "_has_room", lambda *_: False)
    tight = distopt.run(overrides, output=tmp_path)
    assert [(run.info["saves_memory"], run.info["attention_kernel"]) for run in (roomy, tight)] == [
        (False, "plain"),
        (True, "plain"),
    ]
    assert tight.commits["loss"].tolist() == pytest.approx(roomy.commits["loss"].tolist(), rel=1e-5)


def test_the_fused_kernel_is_named(monkeypatch):
    pretend_gpu(monkeypatch, 8.0)
    assert passes.describe_passes(build_gpt())["attention_kernel"] == "cudnn"
    assert passes.describe_passes(build(validate(compose("model=mlp"))))["attention_kernel"] is None


@pytest.mark.parametrize("overrides", [GPT, "launcher=sim model=resnet"])
def test_operations_and_simulated_times_are_those_of_a_cpu(monkeypatch, overrides):
    def count(saves_memory):
        experiment = build(validate(compose(overrides)))
        experiment = experiment.with_problem(model=experiment.problem.model._replace(saves_memory=saves_memory))
        return [each(experiment) for each in (flops.step_flops, flops.forward_flops, count_model_flops, step_seconds)]

    on_cpu = count(False)
    pretend_gpu(monkeypatch, 9.0)
    assert count(False) == count(True) == on_cpu
