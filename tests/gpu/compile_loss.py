"""The loss of tokens compiles to kernels that write no float32 copy of the logits."""

import re
from functools import partial

import jax
import jax.numpy as jnp
import numpy as np
import pytest

from distopt.models.gpt import gpt
from distopt.pytorch import aten
from distopt.tasks import precision
from distopt.tasks.accumulation import value_and_grad
from tests.gpu.a100 import compile_for_gpu, make_mesh
from tests.gpu.pretend import pretend_gpu

BATCH, CONTEXT, WIDTH, VOCABULARY = 4, 256, 64, 50304
BLOCKS = np.zeros((BATCH, CONTEXT + 1), np.uint16)


def count_float32_logits(function, *arguments):
    """Return how many kernels of a program write an array of all logits in float32."""
    text = compile_for_gpu(function, *arguments).as_text()
    results = re.findall(r" = (.*?) (?:fusion|custom-call|copy|scatter)\(", text[text.index("\nENTRY") :])
    assert any(f"bf16[{BATCH * CONTEXT},{VOCABULARY}]" in each for each in results), "the logits are found"
    logits = rf"f32\[({BATCH},{CONTEXT}|{BATCH * CONTEXT}),{VOCABULARY}\]"
    return sum(bool(re.search(logits, each)) for each in results)


def make_gpt():
    task = gpt(shape=(CONTEXT,), classes=VOCABULARY, width=WIDTH, layers=1, heads=1)
    return precision.mixed(task)._replace(widens_sums=True)


def count_in_training():
    task = make_gpt()
    return count_float32_logits(value_and_grad(task, None), *task.initial, (BLOCKS,), jax.random.key(0))


def count_in_evaluation():
    task = make_gpt()
    return count_float32_logits(partial(task.loss, key=None), *task.initial, (BLOCKS,))


def count_in_a_modules_own_loss():
    def compute_loss(weights, features, labels):
        """Call the operators into which PyTorch decomposes `cross_entropy`."""
        logarithms = aten.OPERATORS["_log_softmax"](features @ weights, 1, False)
        return -aten.OPERATORS["gather"](logarithms, 1, labels).mean()

    weights, features = jnp.zeros((WIDTH, VOCABULARY), jnp.bfloat16), jnp.zeros((BATCH * CONTEXT, WIDTH), jnp.bfloat16)
    labels = np.zeros((BATCH * CONTEXT, 1), np.int32)
    return count_float32_logits(jax.value_and_grad(compute_loss), weights, features, labels)


@pytest.mark.parametrize("count", [count_in_training, count_in_evaluation, count_in_a_modules_own_loss])
def test_no_kernel_writes_all_logits_in_float32(count, monkeypatch):
    make_mesh(1)
    pretend_gpu(monkeypatch)
    assert count() == 0


def test_the_forms_of_a_cpu_would_write_them():
    assert count_in_training() > 0
    assert count_in_a_modules_own_loss() > 0
