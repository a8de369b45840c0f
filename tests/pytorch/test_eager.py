"""A module that does not convert runs eagerly, and trains as in plain PyTorch."""

import threading
from functools import partial

import jax
import numpy as np
import pytest
import torch
from safetensors.torch import load_file
from torch.utils.data import default_collate

import distopt
from distopt.config import compose, validate
from distopt.errors import ConfigError
from distopt.pytorch.converted import Inputs
from distopt.system import randomness
from distopt.training.building import build
from distopt.training.checks import probes
from distopt.training.evaluation import whole_split
from distopt.training.worker.batches import Itinerary
from tests.pytorch import dynamic
from tests.pytorch.eager import EAGER, HERE, build_experiment, list_overrides, split_weights


def make_samples(name):
    """Return the samples in the order of their numbers, and the function that collates them."""
    with randomness.seed_globals(0):
        made = getattr(dynamic, name)()
    parts = made if isinstance(made, tuple) else [made]
    samples = [sample for part in parts for sample in getattr(part, "dataset", part)]
    return samples, getattr(parts[0], "collate_fn", default_collate)


def replay_mixup(model, batch):
    draws = [draws for x, *draws in dynamic.DRAWS if x == batch[0].numpy().tobytes()]
    return dynamic.mix(model, batch, *draws[-1]) if model.training else dynamic.cross_entropy(model, batch)


#: model, data, the loss that the run names, that of the script, and more overrides
CASES = {
    "ctc": ("Recognizer", "utterances", "ctc", dynamic.ctc, ""),
    "mixup": ("Plain", "points", "mixup", replay_mixup, ""),
    "control flow": ("Routed", "points", None, dynamic.cross_entropy, ""),
    "training_step": ("Stepping", "points", None, lambda model, batch: model.training_step(batch, 0), ""),
    "gradient penalty": ("Plain", "points", "penalized", dynamic.penalized, EAGER),
    "attributes": ("Counting", "points", None, dynamic.cross_entropy, ""),
    "micro-batches of tokens": ("Tagger", "tagged", None, lambda model, batch: model(**batch), "micro_batch_size=2"),
    "sorted batches": ("Reader", "sorted_pairs", None, dynamic.cross_entropy, ""),
}


@pytest.mark.slow
@pytest.mark.parametrize("case", CASES)
def test_thirty_steps_equal_plain_pytorch(case, tmp_path, monkeypatch):
    name, data, loss, compute_loss, more = CASES[case]
    dynamic.DRAWS.clear()
    monkeypatch.setattr(dynamic.Stepping, "log", lambda *_: None, raising=False)
    seed = 0 if name == "Routed" else 3  # frozen weights are those of seed 0
    overrides = f"optimizer=sequential optimizer.window=30 steps=30 batch_size=8 seed={seed} evaluate.points=1 "
    overrides += f"local=sgd local.learning_rate=0.1 {more}"
    run = distopt.run(f"{list_overrides(name, data, loss)} {overrides} output={tmp_path}")
    assert run.info["execution"] == "eager"
    assert sum("So it runs eagerly" in warning for warning in run.info["warnings"]) == (more != EAGER)

    experiment, (samples, collate) = build_experiment(name, overrides, data=data, loss=loss), make_samples(data)
    numbers = experiment.problem.dataset.train[0] if experiment.problem.dataset.collate else np.arange(64)
    torch.manual_seed(seed)
    model = dynamic.Reader(2) if name == "Reader" else getattr(dynamic, name)()
    optimizer = torch.optim.SGD(model.parameters(), 0.1)
    for rows in Itinerary(experiment, 0).next().indices[:30]:
        optimizer.zero_grad()
        compute_loss(model, collate([samples[number] for number in numbers[rows]])).backward()
        optimizer.step()

    exported = load_file(run.export())
    assert exported.keys() == model.state_dict().keys()
    for key, parameter in model.named_parameters():
        torch.testing.assert_close(exported[key], parameter.detach(), rtol=0, atol=1e-5)
        assert not parameter.requires_grad or np.abs(run.params[key] - experiment.problem.weights[key]).max() > 1e-3, (
            key
        )
    if case not in ("attributes", "gradient penalty"):
        model.load_state_dict(exported)
        held_out = experiment.problem.dataset.validation[0] if experiment.problem.dataset.collate else range(64, 80)
        expected = compute_loss(model.eval(), collate([samples[number] for number in held_out])).item()
        assert run.summary["validation_loss_final"] == pytest.approx(expected, 1e-5)


@pytest.mark.slow
def test_one_warning_names_the_line():
    (warning,) = build_experiment("Routed").problem.model.warnings
    line = dynamic.Routed.forward.__code__.co_firstlineno + 5
    assert f"(line {line} of dynamic.py)" in warning
    assert "steps are slower" in warning
    assert not build_experiment("Plain").problem.model.backend.observed


def test_running_statistics_are_those_of_the_batch_without_dropout():
    experiment = build_experiment("Attending", EAGER)
    task, x = experiment.problem.model, experiment.problem.dataset.train[0][:16]
    params, state = split_weights(experiment)
    state = task.refresh(params, state, (x, None))
    np.testing.assert_allclose(state["norm.running_mean"], x.mean(0), atol=1e-6)
    np.testing.assert_allclose(state["norm.running_var"], x.var(0, ddof=1), 1e-5)


def test_a_fused_layer_shows_its_products():
    projections, attention, head = 3 * (2 * 6 + 2 * 2 + 2 * 4 + 4 * 2), 2 * 3 * 3 * 2, 6 * 3
    flops = 2 * (projections + attention + head)
    module = build_experiment("Attending", EAGER).problem.model.backend.observed
    assert (module.eval_flops, module.train_flops) == (flops, 3 * flops)


def make_inputs(experiment, seed, size=8):
    x = experiment.problem.dataset.train[0][seed : seed + size]
    return Inputs(*split_weights(experiment), x, np.array([0, seed], np.uint32))


def load_executor(experiment, threads=1):
    converted = experiment.problem.model.backend.portable
    return converted.load(converted.frozen, threads)


def test_every_generator_follows_the_seed_and_is_left_as_it_was():
    experiment = build_experiment("Noisy")
    executor, before = load_executor(experiment), [each.state() for each in randomness.list_globals()]
    dynamic.DRAWS.clear()
    for seed in (1, 2, 1):
        executor.forward("train", make_inputs(experiment, seed))
    first, other, again = dynamic.DRAWS
    assert first == again
    assert len({*first, *other}) == 8
    assert before == [each.state() for each in randomness.list_globals()]


@pytest.mark.slow
def test_workers_and_steps_draw_their_own_numbers_and_equal_seeds_give_equal_bits(tmp_path):
    overrides = f"{list_overrides('Noisy')} optimizer=diloco optimizer.window=2 workers=3 steps=4 evaluate.points=1"
    first = distopt.run(f"{overrides} output={tmp_path}/first")
    dynamic.DRAWS.clear()
    second = distopt.run(f"{overrides} output={tmp_path}/second")
    assert len({tuple(draws) for draws in dynamic.DRAWS}) == 3 * 4
    np.testing.assert_equal(first.params, second.params)
    assert first.evals["loss"].equals(second.evals["loss"])


@pytest.mark.parametrize("model", ["Noisy", "Counting", "Routed"])
def test_a_call_between_forward_and_backward_pass_changes_no_bit(model):
    experiment = build_experiment(model)
    executor, inputs, cotangent = load_executor(experiment), make_inputs(experiment, 1), np.eye(8, 3, dtype="f")
    outputs, state, ticket = executor.forward("train", inputs, keep=True)
    expected = jax.tree.map(np.copy, (outputs, state, executor.backward(ticket, inputs, cotangent)))

    other = make_inputs(experiment, 2)
    other = other._replace(params=jax.tree.map(np.negative, other.params), state=state)
    outputs, state, ticket = executor.forward("train", inputs, keep=True)
    executor.forward("train", other, keep=True)
    np.testing.assert_equal((outputs, state, executor.backward(ticket, inputs, cotangent)), expected)


@pytest.mark.slow
def test_a_step_runs_the_forward_pass_once_on_the_threads_that_were_set(monkeypatch):
    experiment, seen = build_experiment("Plain", f"{EAGER} adapter.threads=3"), []
    forward, before = dynamic.Plain.forward, torch.get_num_threads()
    monkeypatch.setattr(
        dynamic.Plain, "forward", lambda *given: seen.append(torch.get_num_threads()) or forward(*given)
    )
    batch = tuple(array[:8] for array in experiment.problem.dataset.train)
    compute_gradient = jax.jit(jax.grad(experiment.problem.model.loss, has_aux=True))
    jax.block_until_ready(compute_gradient(*split_weights(experiment), batch, jax.random.key(0)))
    assert seen == [3]
    assert torch.get_num_threads() == before


@pytest.mark.slow
def test_threads_that_share_the_module_get_their_own_gradients():
    experiment, results = build_experiment("Noisy"), {}
    executor = load_executor(experiment)

    def take_steps(seed, key):
        inputs = make_inputs(experiment, seed)
        for _ in range(20):
            ticket = executor.forward("train", inputs, keep=True)[2]
            results.setdefault(key, []).append(executor.backward(ticket, inputs, np.eye(8, 3, dtype="f")))

    threads = [threading.Thread(target=take_steps, args=(seed, seed)) for seed in range(3)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    for seed in range(3):
        take_steps(seed, ("alone", seed))
        np.testing.assert_equal(results[seed], results["alone", seed])


@pytest.mark.parametrize(("how", "told"), [("history", r"`self.history` \(line"), ("first", "depend on earlier calls")])
def test_state_that_workers_would_share_or_lose_is_refused(how, told):
    with pytest.raises(ConfigError, match=f"{told}.*conversion_check=warn"):
        build_experiment("Odd", f"model.how={how}")


def test_a_generator_without_a_seed_warns():
    (warning,) = build_experiment("Odd", f"model.how=unseeded {EAGER}").problem.model.warnings
    assert "no seed reaches" in warning


def test_a_cache_does_not_pass_from_one_call_to_the_next():
    experiment = build_experiment("Odd", f"model.how=cached_weights {EAGER}")
    executor, inputs = load_executor(experiment), make_inputs(experiment, 0)
    executor.forward("eval", inputs._replace(params=jax.tree.map(np.negative, inputs.params)))
    np.testing.assert_equal(executor.forward("eval", inputs)[0], load_executor(experiment).forward("eval", inputs)[0])


def test_a_number_that_no_trial_changes_is_state_too():
    experiment = build_experiment("Latching", f"model.level=0.0 {EAGER}")
    assert load_executor(experiment).forward("train", make_inputs(experiment, 0, size=5))[1] == {"level": 0.5}
    experiment = build_experiment("Latching", f"model.level=0 {EAGER}")
    with pytest.raises(ValueError, match="a fraction of the integer level"):
        load_executor(experiment).forward("train", make_inputs(experiment, 0, size=5))


@pytest.mark.parametrize("how", ["late_write", "late_assignment"])
def test_a_late_change_of_a_shared_buffer_fails(how):
    experiment = build_experiment("Odd", f"model.how={how} {EAGER}")
    with pytest.raises(ValueError, match="changes large"):
        load_executor(experiment).forward("train", make_inputs(experiment, 0, size=5))


@pytest.mark.parametrize(("how", "outputs"), [("softmax", "probabilities"), ("scaled_softmax", "logits")])
def test_a_final_softmax_is_recognized(how, outputs):
    assert dict(build_experiment("Odd", f"model.how={how} {EAGER}").problem.model.notes)["outputs"] == outputs


@pytest.mark.parametrize(
    "setting", ["model.precision=bf16", "launcher.devices=2", "model.sharding=fsdp launcher.devices_per_worker=2"]
)
def test_what_needs_a_graph_is_refused(setting):
    with pytest.raises(ConfigError, match=f"{setting.split()[0]}: needs a converted module"):
        build_experiment("Plain", f"{EAGER} {setting}")


def test_a_training_step_that_fails_is_not_replaced(monkeypatch):
    monkeypatch.setattr(dynamic.Stepping, "training_step", lambda self, batch: self.trainer.loss)
    with pytest.raises(ConfigError, match="no attribute 'trainer'"):
        build_experiment("Stepping", "adapter.threads=2")


@pytest.mark.parametrize(
    ("overrides", "told"),
    [
        ("adapter.execution=converted", "its batches come from a collate_fn; adapter.execution=auto"),
        ("dataset.kind=classes", "has a collate_fn, and dataset.kind=classes"),
        ("model=tests.pytorch.twins:Linen", "need a PyTorch module"),
    ],
)
def test_a_collate_fn_needs_an_eager_module(overrides, told):
    with pytest.raises(ConfigError, match=told):
        build(validate(compose(f"model={HERE}:Reader dataset={HERE}:sorted_pairs {overrides}")))


@pytest.mark.slow
def test_collated_samples_are_divided_by_key_and_by_label():
    problem = {"data": "utterances", "loss": "ctc"}
    experiment = build_experiment("Recognizer", "dataset.key=speaker dataset.partition=key", **problem)
    samples, _ = make_samples("utterances")
    assert [{samples[number]["speaker"] for number in shard} for shard in experiment.problem.shards] == [{0}, {1}]
    data, (samples, _) = build_experiment("Reader", data="sorted_pairs").problem.dataset, make_samples("sorted_pairs")
    assert data.keys.tolist() == [samples[number][1] for number in data.train[0]]


@pytest.mark.slow
@pytest.mark.parametrize("augmentation", ["fresh", "frozen"])
def test_collated_training_samples_are_drawn_by_the_step_and_validation_samples_once(augmentation):
    experiment = build_experiment("Reader", f"dataset.augmentation={augmentation}", data="jittered")
    forward = partial(jax.jit(experiment.problem.model.forward), *split_weights(experiment))
    data = experiment.problem.dataset
    for samples, are_fixed in ((data.train, augmentation == "frozen"), (data.validation, True)):
        first, other, again = (forward(samples, jax.random.key(seed))[0][0] for seed in (0, 1, 0))
        assert first == again
        assert (first == other) == are_fixed


def test_a_split_with_large_activations_is_not_evaluated_as_one_batch(monkeypatch):
    experiment = build_experiment("Plain", EAGER)
    for limit, fits in ((64 * 8, True), (64 * 8 - 1, False)):  # its hidden layer is wider than its inputs and outputs
        monkeypatch.setattr(whole_split, "LARGEST", limit)
        assert whole_split.fits_one_batch(experiment.problem.model, experiment.problem.dataset.train) == fits


def test_a_setting_that_does_not_apply_warns():
    experiment = build(validate(compose(f"launcher=sim {EAGER} adapter.threads=2")))
    assert [warning.split(":")[0] for warning in probes.warnings(experiment)] == [EAGER, "adapter.threads=2"]
