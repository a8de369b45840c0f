"""A model whose outputs depend on other samples or later tokens is refused, unless it only normalizes by its batch."""

import flax.linen as nn
import jax.numpy as jnp
import pytest

from distopt.training.checks.dependence import LEAKS, MIXES, USES_STATISTICS
from tests.models.faults import list_doubts, list_faults

pytestmark = pytest.mark.slow

LAYERS = {
    "softmax": lambda z: nn.log_softmax(z, axis=0),
    "unit_length": lambda z: z / jnp.linalg.norm(z, axis=0),
    "recurrent": lambda z: z + 0.01 * jnp.roll(z, 1, axis=0),
    "attention": lambda z: z + nn.softmax(z @ z.T) @ z,
    "batch_norm": lambda z: (z - z.mean(0)) / jnp.sqrt(z.var(0) + 1e-5),
    "unbiased": lambda z: (z - z.mean(0)) / (z.std(0, ddof=1) + 1e-3),
    "largest": lambda z: z / jnp.abs(z).max(),
}


class Classifier(nn.Module):
    layer: str

    @nn.compact
    def __call__(self, x):
        return nn.Dense(10)(LAYERS[self.layer](nn.Dense(16)(x.reshape(len(x), -1))))


class Text(nn.Module):
    vocab_size: int
    mixer: str

    @nn.compact
    def __call__(self, x):
        z, length = nn.Embed(self.vocab_size, 8)(x), x.shape[1]
        if self.mixer == "fourier":  # causal, but later tokens change its rounding
            kernel = jnp.fft.rfft(0.7 ** jnp.arange(length), 2 * length)[:, None]
            z = jnp.fft.irfft(jnp.fft.rfft(z.astype(jnp.float32), 2 * length, 1) * kernel, axis=1)[:, :length].astype(
                z.dtype
            )
        else:
            z = nn.Conv(8, (3,), padding=self.mixer)(z)
        return nn.Dense(self.vocab_size)(z)


@pytest.mark.parametrize("layer", ["softmax", "unit_length", "recurrent", "attention"])
def test_a_layer_along_the_samples_is_refused(layer):
    assert list_faults(f"launcher=sim model={__name__}:Classifier model.layer={layer}") == [MIXES]


@pytest.mark.parametrize("layer", ["batch_norm", "unbiased", "largest"])
def test_statistics_of_the_batch_are_not(layer):
    assert list_doubts(f"launcher=sim model={__name__}:Classifier model.layer={layer}") == [USES_STATISTICS]


@pytest.mark.parametrize("precision", ["float32", "bf16"])
@pytest.mark.parametrize("mixer", ["SAME", "CAUSAL", "fourier"])
def test_only_a_language_model_that_sees_later_tokens_is_refused(mixer, precision):
    model = f"model={__name__}:Text model.mixer={mixer} model.precision={precision}"
    assert list_faults(f"launcher=sim {model} dataset=pydoc dataset.context=16") == [LEAKS] * (mixer == "SAME")


class Ascii(nn.Module):
    @nn.compact
    def __call__(self, x):
        return nn.Dense(256)(nn.Embed(128, 8)(x))


@pytest.mark.parametrize(("end", "is_refused"), [("", False), ("é" * 9, True)], ids=["ascii", "beyond"])
def test_an_embedding_needs_only_the_tokens_that_the_text_has(tmp_path, end, is_refused):
    (file := tmp_path / "text.txt").write_text("abcdefg\n" * 200 + end, "utf-8")
    faults = list_faults(f"launcher=sim model={__name__}:Ascii dataset=text dataset.file={file} dataset.context=8")
    assert ["index 195 is out of bounds" in fault for fault in faults] == [True] * is_refused


class Rounding(nn.Module):
    """Later tokens change its outputs by less than the spacing of bfloat16, as other kernels' rounding would."""

    vocab_size: int
    dtype: str

    @nn.compact
    def __call__(self, x):
        z = nn.Embed(self.vocab_size, self.vocab_size)(x)
        return (z * (1 + 0.003 * (x[:, -1:, None] % 2))).astype(self.dtype).astype(z.dtype)


@pytest.mark.parametrize("dtype", ["bfloat16", "float32"])
def test_what_counts_as_rounding_follows_the_precision_of_the_outputs(dtype):
    faults = list_faults(f"launcher=sim model={__name__}:Rounding model.dtype={dtype} dataset=pydoc dataset.context=16")
    assert faults == [LEAKS] * (dtype == "float32")
