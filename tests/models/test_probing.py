"""The loop over the ways to call a module: what it tries, when it stops, and which error it shows."""

import flax.linen as nn
import jax
import numpy as np
import pytest

from distopt import models
from distopt.adapters.frameworks import CallConvention, Framework, ModelRequest, ModuleSetup, Probe
from distopt.adapters.losses import UnbuiltError
from distopt.models.foreign import UserModule
from distopt.models.probing import probe_conventions
from distopt.tasks.fields import Example, Structure

MISFIT, UNBUILT, REFUSED = RuntimeError("misfit"), UnbuiltError("unbuilt"), ValueError("refused")


class Scripted(Framework):
    """Answers each layout as its script says: with an error, or with flags of a probe and perhaps a later error."""

    def __init__(self, script):
        self.request, self.script, self.probed = ModelRequest((5,), 2, "classes"), script, []

    def probe_outputs(self, build, convention):
        self.probed.append(convention.layout)
        outcome = self.script[convention.layout]
        if isinstance(outcome, Exception):
            raise outcome

        def adapt():
            if "refused" in outcome:
                raise REFUSED
            return convention.layout

        return Probe(adapt, "misread" in outcome, "single" in outcome)


def search(**script):
    """Return the result or the error, and the probed layouts; those with the same letter share a setup."""
    setups = {layout[0]: ModuleSetup(()) for layout in script}
    conventions = [CallConvention(setups[layout[0]], layout) for layout in script]
    framework = Scripted(script)
    try:
        result = probe_conventions(framework, UserModule(lambda: None, object, "", {}, {}), conventions).model
    except ValueError as error:
        result = str(error)
    return result, " ".join(framework.probed)


@pytest.mark.parametrize(
    ("script", "result", "probed"),
    [
        ({"a1": MISFIT, "a2": "", "a3": "", "b1": ""}, "a2", "a1 a2"),
        ({"a1": "misread", "a2": "", "b1": ""}, "a2", "a1 a2"),
        ({"a1": "misread", "a2": "misread", "a3": MISFIT, "b1": ""}, "a1", "a1 a2 a3"),
        ({"a1": "single", "a2": MISFIT, "b1": "misread"}, "b1", "a1 a2 b1"),
        ({"a1": "single misread", "a2": "single", "b1": "single"}, "a2", "a1 a2 b1"),
        ({"a1": "single", "b1": UNBUILT, "b2": "", "c1": ""}, "a1", "a1 b1"),
        ({"a1": UNBUILT, "a2": "", "b1": ""}, "unbuilt", "a1"),
        ({"a1": "single", "b1": "refused", "b2": "", "c1": ""}, "refused", "a1 b1"),
    ],
)
def test_the_best_convention_wins_and_no_other_is_probed_without_need(script, result, probed):
    assert search(**script) == (result, probed)


def test_the_error_has_the_different_problems_of_the_first_setup():
    message, _ = search(a1=MISFIT, a2=MISFIT, a3=KeyError(), b1=TypeError("later"))
    assert [name for name in ("a1: misfit", "a2", "a3: KeyError", "later") if name in message] == [
        "a1: misfit",
        "a3: KeyError",
    ]


class Permuting(nn.Module):
    order: tuple[int, ...]

    @nn.compact
    def __call__(self, x):
        rows, _ = x.shape  # so it fails with unflattened samples
        return (self.param("w", nn.initializers.ones, ()) * x[:, self.order[0]]).reshape(rows)


def permuting():
    DRAWN.append(tuple(np.random.default_rng(len(DRAWN)).permutation(6).tolist()))
    return Permuting(DRAWN[-1])


def mean_output(model, batch):
    return model(batch[0]).mean()


DRAWN = []


@pytest.mark.slow
def test_all_layouts_of_a_loss_share_one_module():
    """Another call of the constructor would draw other constants than a stored run has."""
    DRAWN.clear()
    x = np.arange(48, dtype=np.float32).reshape(8, 2, 3)
    example = Example.of(Structure.usual((2, 3), 3, "classes"), (x, np.arange(8) % 3))
    settings = {"name": f"{__name__}:permuting", "loss": f"{__name__}:mean_output"}
    task = models.build(settings, (2, 3), 3, example=example)
    _, used = DRAWN  # the first call only shows the module's class
    loss, _ = task.loss(*task.init(jax.random.key(0)), example.batch, None)
    assert loss == x.reshape(8, 6)[:, used[0]].mean()
