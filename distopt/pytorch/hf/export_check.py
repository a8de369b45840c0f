"""Checks that an export, loaded as its users load it, gives the outputs of the trained model."""

from pathlib import Path
from typing import Any, NamedTuple

import peft
import torch

from distopt.pytorch.hf import loading
from distopt.records import Kind
from distopt.system.files.untrusted import reason

SAMPLES, MAX_TOKENS = 2, 16  # of the batch that is compared
TOLERANCE = 1e-5  # relative L2 error of the outputs that always passes
JITTER = 1e-6  # relative change of the weights, some ten times their rounding error
NOISE_FACTOR = 10  # an error passes up to this multiple of the jitter's effect


class Reference(NamedTuple):
    """A batch, and the trained model's outputs for it."""

    kind: Kind
    inputs: torch.Tensor
    outputs: torch.Tensor


def compute_reference(module: Any, shape: list[int], kind: Kind) -> Reference:
    """Return the outputs of a model for a fixed batch of tokens or images; `shape` is that of the run's samples."""
    generator = torch.Generator().manual_seed(0)
    if loading.vocabulary(module.config):
        inputs = _choose_tokens(module, min(shape[0], MAX_TOKENS), generator)
    else:
        inputs = torch.randn(SAMPLES, *shape, generator=generator)
    return Reference(kind, inputs, _compute_outputs(module, inputs, kind))


def check_export(
    folder: Path, reference: Reference, settings: loading.Settings, head: dict[str, Any], *, adapter: bool
) -> None:
    """Raise ValueError unless the model or adapter in a folder gives the reference outputs, up to rounding."""
    if adapter:
        remedy = "export it without --adapter"
    elif settings["lora"]["rank"]:
        remedy = "export it with --adapter"
    else:
        remedy = "take the trained weights from the run's model.npz"
    with torch.random.fork_rng(devices=[]):
        torch.manual_seed(1)  # not the seed of `loading.model`, which would redraw weights that the export lacks
        try:
            module = _load_export(folder, settings, reference.kind, head, adapter=adapter)
            outputs = _compute_outputs(module, reference.inputs, reference.kind)
        except Exception as error:  # transformers and peft have errors of their own
            raise ValueError(f"its export cannot be loaded ({reason(error)}), and is discarded; {remedy}") from None
        if not reference.outputs.isfinite().all():  # a diverged run has nothing to compare
            return
        difference, size = (outputs - reference.outputs).norm(), reference.outputs.norm()
        if difference <= TOLERANCE * size:
            return
        _jitter_weights(module)  # some pretrained models amplify rounding errors a thousandfold
        noise = (_compute_outputs(module, reference.inputs, reference.kind) - outputs).norm()
        if difference <= NOISE_FACTOR * noise:
            return
    raise ValueError(
        f"the outputs of its export differ from the trained model's (relative error {difference / size:.2g}), "
        f"so the export is discarded; {remedy}"
    )


def _choose_tokens(module: Any, length: int, generator: torch.Generator) -> torch.Tensor:
    """Return random sequences with one EOS token at the end, where classifiers such as BART's read their features."""
    vocabulary = loading.vocabulary(module.config)
    tokens = torch.randint(vocabulary, (SAMPLES, length), generator=generator)
    eos = getattr(module.config, "eos_token_id", None)
    if isinstance(eos, int) and 0 <= eos < vocabulary:
        tokens[tokens == eos] = (eos + 1) % vocabulary
        tokens[:, -1] = eos
    return tokens


def _load_export(folder: Path, settings: loading.Settings, kind: Kind, head: dict[str, Any], *, adapter: bool) -> Any:
    loader = loading.auto(loading.config(settings), kind)
    if not adapter:
        return loader.from_pretrained(folder, **loading.OPTIONS)
    base = loader.from_pretrained(loading.download_weights(settings), **loading.OPTIONS, **head)
    return peft.PeftModel.from_pretrained(base, folder, torch_device="cpu")


def _compute_outputs(module: Any, inputs: torch.Tensor, kind: Kind) -> torch.Tensor:
    with torch.no_grad():
        outputs: torch.Tensor = loading.call(module.config, kind)(module.eval(), inputs).logits
    return outputs.double()


def _jitter_weights(module: Any) -> None:
    with torch.no_grad():
        for parameter in module.parameters():
            parameter.mul_(torch.empty_like(parameter).uniform_(1 - JITTER, 1 + JITTER))
