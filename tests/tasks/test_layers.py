"""The layout of parameters, as read from forward passes that use their weights in many ways."""

import flax.linen as nn
import jax
import jax.numpy as jnp
import numpy as np
import pytest

import distopt
from distopt.adapters.linen import linen_task
from distopt.config import compose, validate
from distopt.errors import ConfigError
from distopt.models.gpt import gpt, restacked
from distopt.optimizers import compression, local
from distopt.optimizers.parts.fragments import Cut
from distopt.records import LOSS
from distopt.rules.layout import Layout, Parameter
from distopt.system.compiler import choose_hasty_options
from distopt.tasks import Task
from distopt.tasks.layers import trace_layout
from distopt.training.building import build
from distopt.training.plan.layout import describe_muon
from distopt.training.worker.devices import split
from distopt.trees import named, unnamed


def summarize(layout):
    return {each.name: (each.role, each.stacked, each.inputs, each.outputs) for each in layout.parameters}


def trace_body(body, **shapes):
    """Trace `body(x, ids, **parameters)` on 4 features, followed by a head."""

    def init(key):
        return {name: jnp.zeros(shape) for name, shape in (shapes | {"last": (4, 1)}).items()}, {}

    def forward(params, state, batch, key):
        features = body(*batch, **{name: params[name] for name in shapes})
        return features.reshape(2, -1)[:, :4] @ params["last"], state

    summary = summarize(trace_layout(Task(init, forward, None, (LOSS,)), (np.zeros((2, 4)), np.zeros(2, int))))
    assert summary.pop("last") == ("head", (), (0,), (1,))
    return summary


def normalize_spectrum(w):
    v = w @ jnp.ones(6)
    return w / (v @ w @ jnp.ones(6))


OUTPUTS_LAST, OUTPUTS_FIRST = ("hidden", (), (0,), (1,)), ("hidden", (), (1,), (0,))
STACK, TABLE = ("hidden", (0,), (1,), (2,)), ("embedding", (), (0,), (1,))
USES = {
    "square": (lambda x, ids, w: x @ w, (4, 4), OUTPUTS_LAST),
    "transposed": (lambda x, ids, w: x @ w.T, (4, 4), OUTPUTS_FIRST),
    "per sample": (lambda x, ids, w: jax.vmap(lambda row: w @ row)(x), (4, 4), OUTPUTS_FIRST),
    "rounded and masked": (lambda x, ids, w: x @ jnp.tril(w.astype("bfloat16")).T, (4, 4), OUTPUTS_FIRST),
    "fused": (lambda x, ids, w: sum(x @ part.T for part in jnp.split(w, 3)), (12, 4), OUTPUTS_FIRST),
    "one input": (lambda x, ids, w: x[:, :1] @ w.T, (4, 1), OUTPUTS_FIRST),
    "spectral norm": (lambda x, ids, w: x @ normalize_spectrum(w), (4, 6), OUTPUTS_LAST),
    "heads": (lambda x, ids, w: x @ w.reshape(6, 4).T, (2, 3, 4), ("hidden", (), (2,), (0, 1))),
    "split by a reshape": (lambda x, ids, w: jnp.einsum("bi,hoi->bho", x, w.reshape(2, 3, 4)), (6, 4), OUTPUTS_FIRST),
    "scanned": (lambda x, ids, w: jax.lax.scan(lambda h, m: (h @ m, None), x, w)[0], (3, 4, 4), STACK),
    "indexed": (lambda x, ids, w: x @ w[0] @ w[1], (2, 4, 4), STACK),
    "iterated": (lambda x, ids, w: sum(x @ m for m in jnp.unstack(w)), (2, 4, 4), STACK),
    "counted": (lambda x, ids, w: jax.lax.fori_loop(0, 3, lambda i, h: h @ w[i], x), (3, 4, 4), STACK),
    "chosen experts": (lambda x, ids, w: jnp.einsum("bi,bio->bo", x, w[ids]), (3, 4, 4), STACK),
    "all experts": (lambda x, ids, w: jnp.einsum("ebi,eio->beo", jnp.stack([x] * 3), w), (3, 4, 4), STACK),
    "conditional": (lambda x, ids, w: jax.lax.cond(ids[0], lambda: x, lambda: x @ w.T), (4, 4), OUTPUTS_FIRST),
    "rematerialized": (lambda x, ids, w: jax.checkpoint(lambda w: x @ w.T)(w), (4, 4), OUTPUTS_FIRST),
    "table": (lambda x, ids, w: w[ids], (5, 4), TABLE),
    "table by columns": (lambda x, ids, w: w.T[ids], (4, 5), ("embedding", (), (1,), (0,))),
    "table in a loop": (lambda x, ids, w: jax.lax.map(lambda i: w[i], ids), (5, 4), TABLE),
    "tied table": (lambda x, ids, w: (x @ w.T)[:, :4] + w[ids], (5, 4), TABLE),
    "positions": (lambda x, ids, w: x[:, None] + w, (1, 3, 4), ("embedding", (), (0, 1), (2,))),
    "gain with unit axes": (lambda x, ids, w: x[..., None] * w, (4, 1), ("other", (), (), (0, 1))),
    "unused": (lambda x, ids, w: x, (3, 4), ("other", (), (0,), (1,))),
}


@pytest.mark.parametrize("name", USES)
def test_role_and_axes_follow_from_the_use(name):
    body, shape, expected = USES[name]
    assert trace_body(body, w=shape) == {"w": expected}


def test_factors_of_a_weight_are_layers_and_its_gain_is_a_vector():
    merged = trace_body(lambda x, ids, w, a, b: x @ (w + b @ a).T, w=(6, 4), a=(2, 4), b=(6, 2))
    assert merged == dict.fromkeys("wab", OUTPUTS_FIRST)
    normed = trace_body(lambda x, ids, v, g: x @ (g / jnp.linalg.norm(v, axis=1)[:, None] * v).T, v=(6, 4), g=(6, 1))
    assert normed == {"v": OUTPUTS_FIRST, "g": ("other", (), (), (0, 1))}


@pytest.mark.slow
def test_attention_and_recurrence_of_flax():
    class Net(nn.Module):
        @nn.compact
        def __call__(self, x):
            x = nn.MultiHeadAttention(2, name="attention")(x)
            return nn.RNN(nn.OptimizedLSTMCell(5, name="cell"))(x)[:, -1]

    summary = summarize(trace_layout(linen_task(Net(), (3, 6)), (np.zeros((2, 3, 6)),)))
    assert summary["attention/query/kernel"] == ("hidden", (), (0,), (1, 2))
    assert summary["attention/query/bias"] == ("other", (), (), (0, 1))
    assert summary["attention/out/kernel"] == ("hidden", (), (0, 1), (2,))
    assert summary["cell/hi/kernel"] == summary["cell/ig/kernel"] == OUTPUTS_LAST  # they feed the next time step


def build_with(overrides):
    return build(validate(compose(f"launcher=sim {overrides}")))


@pytest.mark.slow
def test_a_driver_on_a_cpu_and_a_worker_on_a_gpu_read_one_layout(monkeypatch):
    experiment = build_with("model=resnet local=muon")
    monkeypatch.setattr(jax, "default_backend", lambda: "gpu")
    assert (
        trace_layout(experiment.problem.model, [array[:2] for array in experiment.problem.dataset.train])
        == experiment.problem.layout
    )


@pytest.mark.slow
def test_sparse_features_have_layers_and_a_run_says_what_muon_takes():
    assert describe_muon(build_with("model=wide_deep dataset=zipf local=muon")) == [
        "local=muon: Muon takes Dense_0/kernel, Dense_1/kernel; AdamW takes all vectors, wide/kernel (head), "
        "embedding/kernel (embedding), Dense_2/kernel (head)"
    ]
    with pytest.raises(ConfigError, match="model=logistic has no matrices"):
        build_with("model=logistic dataset=zipf local=muon")


@pytest.mark.slow
def test_stacked_layers_are_treated_as_separate_ones():
    tasks = [gpt(shape=(4,), classes=9, width=8, layers=2, heads=1, pipeline=stacked) for stacked in (False, True)]
    rng = np.random.default_rng(0)
    apart = jax.tree.map(lambda leaf: rng.normal(size=leaf.shape).astype("f"), tasks[0].initial[0])
    trees = apart, unnamed(restacked(named(apart)), tasks[1].initial[0])
    settings = validate(compose("local=muon local.max_norm=2"))["local"]

    def apply_methods(task, tree):
        layout = trace_layout(task, (np.zeros((2, 5), int),))
        method = local.build(settings, layout=layout)
        encoder = compression.within({"encoder": {"name": "int8"}}, "encoder", layout)
        code = encoder.encode(tree, (), None)[0]
        results = method.update(tree, method.init(tree), tree)[0], encoder.decode(code, tree)
        return results, Cut(tree, 3, strided=False, layout=layout).apart(tree)

    expected, actual = map(
        jax.jit(apply_methods, static_argnums=0, compiler_options=choose_hasty_options()), tasks, trees, strict=True
    )
    np.testing.assert_array_equal(actual[1], expected[1])
    for one, other in zip(expected[0], actual[0], strict=True):
        for name, array in restacked(named(one)).items():
            np.testing.assert_allclose(named(other)[name], array, atol=1e-5, err_msg=name)


CONVOLUTION = Layout((Parameter("conv.weight", "hidden", (2, 3, 1), (0,)),))


def test_tensor_parallelism_splits_the_channels_of_a_convolution_and_of_its_moments():
    for name in ("conv.weight", "0/mu/conv.weight"):
        assert split((32, 16, 3, 3), 2, "tensor", name, CONVOLUTION) == 0
        assert split((16, 16, 3, 3), 2, "tensor", name, CONVOLUTION) == 1


def test_a_matrix_that_the_model_lacks_is_not_guessed():
    with pytest.raises(ValueError, match="no parameter 'other' with 2 axes"):
        CONVOLUTION.describe({"other": np.zeros((2, 2))})


OWN = """
import jax, optax
from distopt.optimizers.parts import DELTA, additive
from distopt.rules import DistributedOptimizer

def inner(parameter_layout, learning_rate=0.1):
    def label(params):
        return jax.tree.map(lambda parameter: parameter.role == "head", parameter_layout.describe(params))
    return optax.partition({True: optax.sgd(learning_rate), False: optax.set_to_zero()}, label)

def outer(parameter_layout):
    return DistributedOptimizer(DELTA, additive(inner(parameter_layout)))
"""


@pytest.mark.slow
@pytest.mark.parametrize("choice", ["local=./mine.py:inner schedule=cosine", "optimizer=./mine.py:outer"])
def test_the_rules_of_a_user_read_the_layout(tmp_path, monkeypatch, choice):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "mine.py").write_text(OWN)
    short, long = (distopt.run(f"launcher=sim workers=1 evaluate.points=1 {choice} steps={n}") for n in (10, 20))
    assert [name for name in short.params if (short.params[name] != long.params[name]).any()] == ["Dense_1/kernel"]
