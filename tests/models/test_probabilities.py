"""Outputs that stay within [0, 1] train as probabilities, or are refused, with every loss that distopt chooses."""

import flax.linen as nn
import jax
import jax.numpy as jnp
import numpy as np
import pandas as pd
import pytest

import distopt
from distopt.config import compose, validate
from distopt.training.building import build
from distopt.training.checks import output_range
from tests.models.faults import list_faults

pytestmark = pytest.mark.slow


def clamp(p):
    return jnp.clip(p, 1e-7, 1 - 1e-7)


ENDS = {
    "logits": lambda z, train: z,
    "clamped": lambda z, train: clamp(nn.sigmoid(z)),
    "tanh": lambda z, train: (jnp.tanh(z / 2) + 1) / 2,
    "softmax": lambda z, train: clamp(nn.softmax(z)),
    "sigmoid": lambda z, train: nn.sigmoid(z),
    "small": lambda z, train: 0.5 + z / 10,  # logits that start within [0, 1]
    "negative": lambda z, train: z / 10 - 2,
    "logsigmoid": lambda z, train: nn.log_sigmoid(z),
    "in_evaluation": lambda z, train: z if train else clamp(nn.sigmoid(z)),
    "in_training": lambda z, train: clamp(nn.sigmoid(z)) if train else nn.sigmoid(z),
    "fragile": lambda z, train: jnp.where(jnp.abs(z).max() < 6, 0.5 + z / 100, jnp.nan),  # large weights show nothing
}
TASKS = {
    "single": "dataset.label=first model.width=1",
    "labels": "dataset.label=[first,second] dataset.kind=labels model.width=2",
    "numbers": "dataset.label=first dataset.kind=numbers model.width=1",
    "classes": "dataset.label=first model.width=2",
}
X = np.random.default_rng(0).standard_normal((40, 3))
TABLE = pd.DataFrame(X, columns=list("abc")).assign(first=1 * (X[:, 0] > 0), second=1 * (X[:, 1] > 0))


class Head(nn.Module):
    width: int
    end: str

    @nn.compact
    def __call__(self, x, train):
        return ENDS[self.end](nn.Dense(self.width)(x), train)


@pytest.fixture
def ask(tmp_path):
    TABLE.to_csv(file := tmp_path / "table.csv", index=False)
    common = f"launcher=sim model={__name__}:Head dataset.file={file} dataset.features=[a,b,c] output={tmp_path}/runs"
    common += " optimizer=synchronous workers=2 local=sgd batch_size=8 steps=10 evaluate.points=1"
    return lambda task, end, more="": f"{common} {TASKS[task]} model.end={end} {more}"


@pytest.mark.parametrize(
    ("task", "end"), [("single", "clamped"), ("single", "in_training"), ("labels", "tanh"), ("classes", "softmax")]
)
def test_hidden_probabilities_train_and_predict_as_their_logits(ask, task, end):
    run, expected = distopt.run(ask(task, end)), distopt.run(ask(task, "logits"))
    assert run.info["warnings"] == expected.info["warnings"]
    assert [each.info["adapter"]["outputs"] for each in (run, expected)] == ["probabilities", "logits"]
    jax.tree.map(lambda a, b: np.testing.assert_allclose(a, b, atol=1e-5), run.params, expected.params)
    stored = distopt.load(run.folder)
    np.testing.assert_allclose(stored.predict_proba(TABLE), expected.predict_proba(TABLE), atol=1e-5)


def test_seeds_sweeps_and_longer_runs_keep_the_finding(ask):
    request = ask("single", "clamped")
    runs = distopt.sweep(request, "seed=0,1")
    assert [run.info["adapter"]["outputs"] for run in runs] == ["probabilities"] * 2
    assert [run.folder for run in distopt.sweep(request, "seed=0,1")] == [run.folder for run in runs]
    short = distopt.run(request, "checkpoint.every=5 name=short")
    assert distopt.run(f"resume={short.folder} steps=20").info["adapter"]["outputs"] == "probabilities"


def test_a_stored_run_goes_on_with_what_it_took_for_logits(ask, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(output_range, "_looks_normalized", lambda *_: False)
        short = distopt.run(ask("single", "clamped", "checkpoint.every=5"))
    longer = distopt.run(f"resume={short.folder} steps=20")
    assert longer.info["adapter"]["outputs"] == "logits"
    assert any(output_range.NORMALIZED in warning for warning in longer.info["warnings"])


@pytest.mark.threads
def test_real_workers_get_the_finding(ask):
    run, expected = distopt.run(ask("single", "clamped", "launcher=ray")), distopt.run(ask("single", "logits"))
    jax.tree.map(lambda a, b: np.testing.assert_allclose(a, b, atol=1e-5), run.params, expected.params)


@pytest.mark.parametrize(
    ("task", "end", "more", "fault"),
    [
        ("numbers", "clamped", "", None),
        ("classes", "clamped", "", output_range.NORMALIZED),
        ("classes", "clamped", "adapter.outputs=probabilities", None),
        ("single", "in_evaluation", "", output_range.NORMALIZED),
        ("single", "clamped", "adapter.outputs=logits", output_range.NORMALIZED),
        ("single", "logsigmoid", "", output_range.NEGATIVE),
        ("labels", "logsigmoid", "", output_range.NEGATIVE),
        ("classes", "logsigmoid", "", None),
        ("single", "clamped", "adapter.outputs=probabilities", None),
        ("single", "small", "adapter.outputs=probabilities", output_range.UNNORMALIZED),
        ("labels", "small", "adapter.outputs=probabilities", output_range.UNNORMALIZED),
    ],
)
def test_what_cannot_be_mended_is_refused(ask, task, end, more, fault):
    assert list_faults(ask(task, end, more)) == [fault] * bool(fault)


@pytest.mark.parametrize(
    ("task", "end"),
    [
        ("numbers", "small"),
        ("classes", "small"),
        *(("single", end) for end in ("sigmoid", "small", "negative", "fragile")),
    ],
)
def test_other_outputs_stay_as_they_are(ask, task, end):
    assert list_faults(ask(task, end)) == []
    assert not output_range.hides_probabilities(build(validate(compose(ask(task, end)))))
