"""Every packaged inner optimizer, compressor and division into fragments is one method in all frameworks."""

from functools import cache, partial

import jax
import jax.numpy as jnp
import numpy as np
import pytest
import torch

from distopt.config import compose, validate
from distopt.optimizers.parts.fragments import PATTERNS
from distopt.rules import Commits
from distopt.schema.choices import descriptions
from distopt.training.building import build
from distopt.training.pipeline.trial import trial_window
from distopt.training.plan.shapes import shapes
from distopt.trees import named, repeated, tree_bytes, unnamed
from tests.pytorch import tiny, twins

OTHERS = ("Equinox", "Torch", "HuggingFace")
compile_quickly = partial(jax.jit, compiler_options={"xla_backend_optimization_level": 0})


@cache
def build_twin(model, overrides=""):
    problem = f"model={twins.__name__}:{model} dataset={twins.__name__}:data"
    return build(validate(compose(f"launcher=sim workers=2 {problem} {overrides}")), load_data())


@cache
def load_data():
    return build(validate(compose(f"model={twins.__name__}:Linen dataset={twins.__name__}:data"))).problem.dataset


@cache
def draw_tree(model, seed):
    """Return random arrays like the parameters, the same ones for all models."""
    rng = np.random.default_rng(seed)
    arrays = jax.tree.map(
        lambda leaf: rng.normal(0, 0.3, leaf.shape).astype("f"), build_twin("Linen").problem.model.initial[0]
    )
    return unnamed(twins.convert_from_flax(named(arrays), model), build_twin(model).problem.model.initial[0])


def assert_same(actual, in_flax, model, tolerance=1e-6):
    for name, expected in twins.convert_from_flax(named(in_flax), model).items():
        np.testing.assert_allclose(named(actual)[name], expected, rtol=1e-4, atol=tolerance, err_msg=f"{model} {name}")


@pytest.mark.slow
def test_the_networks_have_the_same_gradient():
    def compute_gradient(model):
        task, batch = build_twin(model).problem.model, tuple(array[:8] for array in load_data().train)
        return compile_quickly(jax.grad(lambda params: task.loss(params, {}, batch, None)[0]))(draw_tree(model, 0))

    expected = compute_gradient("Linen")
    for model in OTHERS:
        assert_same(compute_gradient(model), expected, model)


def test_nnx_has_the_layout_of_linen():
    assert build_twin("Nnx", "local=muon").problem.layout == build_twin("Linen", "local=muon").problem.layout


def take_step(model, overrides):
    """Return the step of an inner optimizer at the server, where the schedule-free ones run too."""
    server = build_twin(model, f"optimizer=synchronous {overrides}").method.optimizer.server

    def step(gradient, params):
        commits = Commits(jnp.arange(2), jnp.zeros(2, int), *repeated((gradient, params), 2), jnp.ones(2, int))
        return jax.tree.map(jnp.subtract, server.update(commits, server.init(params, 2), params).center, params)

    return compile_quickly(step)(draw_tree(model, 1), draw_tree(model, 0))


@pytest.mark.slow
@pytest.mark.parametrize("method", [*descriptions("local"), "sgd local.max_norm=1", "muon local.rms=0.2"])
def test_an_inner_optimizer_takes_the_same_step(method):
    overrides = f"local={method} local.weight_decay=0.1"
    expected = take_step("Linen", overrides)
    for model in OTHERS:
        assert_same(take_step(model, overrides), expected, model)


@pytest.mark.slow
def test_muon_and_max_norm_are_those_of_pytorch():
    weights, gradient = draw_tree("Torch", 0), draw_tree("Torch", 1)
    actual = take_step("Torch", "local=muon")
    bounded = take_step("Torch", "local=sgd local.learning_rate=1 local.max_norm=1.5")
    for name, array in weights.items():
        matrix = torch.tensor(array).reshape(len(array), -1).requires_grad_()
        matrix.grad = torch.tensor(gradient[name]).reshape(matrix.shape)
        after = (matrix - matrix.grad).detach()
        if name in ("d.weight", "head.weight", "a.weight"):
            after = torch.renorm(after, 2, 0, 1.5)
        np.testing.assert_allclose(array + bounded[name], after.reshape(array.shape), atol=1e-6, err_msg=name)
        method, rate = (torch.optim.Muon, 0.02) if name in ("d.weight", "head.weight") else (torch.optim.AdamW, 0.001)
        method([matrix], lr=rate, weight_decay=0).step()
        expected = matrix.detach().numpy().reshape(array.shape) - array
        assert np.linalg.norm(actual[name] - expected) < 0.05 * np.linalg.norm(expected), name  # PyTorch's is bfloat16


def exchange_once(model, overrides):
    """Return a worker's first message, and the center that the server makes of it."""
    rules = build_twin(model, overrides).method.optimizer

    def exchange(start, end):
        window = trial_window(rules, start)._replace(end=end)
        message, _ = rules.worker.commit(window, rules.worker.init(start))
        if rules.peers:
            return message, start
        commits = Commits(jnp.arange(2), jnp.zeros(2, int), *repeated((message, start), 2), jnp.ones(2, int))
        update = rules.server.update(commits, rules.server.init(start, 2), start)
        return (message, update.replies), update.center

    return compile_quickly(exchange)(draw_tree(model, 0), draw_tree(model, 1))


EXCHANGES = [f"optimizer=synchronous local=sgd compression={name}" for name in descriptions("compression")]
EXCHANGES += [f"optimizer=diloco fragments.count=3 fragments.pattern={pattern}" for pattern in PATTERNS]
EXCHANGES += ["optimizer=diloco fragments.count=2 compression=int8", "optimizer=choco"]


@pytest.mark.slow
@pytest.mark.parametrize("overrides", EXCHANGES)
def test_workers_send_the_same_bytes(overrides):
    expected, expected_center = exchange_once("Linen", overrides)
    for model in OTHERS:
        message, center = exchange_once(model, overrides)
        assert tree_bytes(message) == tree_bytes(expected)
        assert_same(center, expected_center, model, 1e-5)
        if not overrides.endswith("none"):
            jax.tree.map(partial(np.testing.assert_allclose, atol=1e-5, err_msg=model), message, expected)


@pytest.mark.slow
def test_powersgd_sends_the_bytes_of_its_formula():
    matrices, vectors = [(20, 8), (3 * 8, 12), (12, 24), (24, 6)], 12 + 12 + 6
    message = shapes(build_twin("Torch", "compression=powersgd compression.rank=2")).message
    assert tree_bytes(message) == 4 * (2 * np.sum(matrices) + vectors)


@pytest.mark.slow
@pytest.mark.parametrize("rank", [None, 2])
def test_the_layout_of_gpt2_and_of_its_lora_is_that_of_their_layers(tmp_path, rank):
    (tmp_path / "mine.txt").write_text(tiny.TEXT)
    overrides = f"model=hf model.id={tiny.saved('gpt2', tmp_path)} dataset.file={tmp_path}/mine.txt dataset.context=16"
    lora = f"model.lora.rank={rank} model.lora.targets=[c_attn,c_proj]" if rank else ""
    experiment = build(validate(compose(f"launcher=sim local=muon {overrides} {lora}")))
    params = experiment.problem.model.initial[0]
    matrices = [each for each in experiment.problem.layout.parameters if each.is_matrix]
    actual = [(each.role, *each.count_sizes(params[each.name].shape)[1:]) for each in matrices]
    if rank:
        assert actual == [("hidden", *sizes) for sizes in [(16, 2), (2, 48), (16, 2), (2, 16), (64, 2), (2, 16)]]
    else:
        assert actual[:2] == [("embedding", tiny.VOCABULARY, 16), ("embedding", tiny.CONTEXT, 16)]
        assert actual[2:] == [("hidden", *sizes) for sizes in [(16, 48), (16, 16), (16, 64), (64, 16)]]
