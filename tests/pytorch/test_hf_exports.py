"""An exported Hugging Face model gives the trained model's outputs, or is refused."""

import pytest
import torch
import transformers
from safetensors.torch import save_file

from distopt.pytorch.hf import export_check, exporting, loading
from distopt.pytorch.hf.layout import WEIGHTS
from distopt.schema.choices import packaged
from tests.pytorch import tiny

pytestmark = pytest.mark.filterwarnings("ignore::UserWarning")  # peft warns of the ties

TOKENS = torch.arange(5, 13)[None]


def export_random_adapters(folder, family, targets, *, adapter=False):
    """Export a model with random LoRA weights into a folder, and return peft's logits without merging."""
    settings = packaged("model/hf")["model"] | {"id": str(tiny.saved(family, folder / "base"))}
    settings["lora"] = settings["lora"] | {"rank": 2, "targets": targets}
    module = loading.model(settings, tiny.VOCABULARY, "tokens").module.eval()
    for name, tensor in module.state_dict().items():
        if ".lora_" in name:
            tensor.normal_(std=0.03)
    save_file({loading.plain(name): tensor.clone() for name, tensor in module.state_dict().items()}, folder / WEIGHTS)
    exporting.export(settings, folder, [8], tiny.VOCABULARY, "tokens", None, None, adapter)
    return module(TOKENS).logits


@pytest.mark.parametrize(
    ("family", "targets", "tied"),
    [
        ("gpt2", ["lm_head"], False),
        ("gpt2", ["wte"], False),
        ("llama", ["embed_tokens", "lm_head", "q_proj"], False),
        ("llama", ["q_proj"], True),
    ],
)
def test_adapters_on_tied_weights_are_merged_into_separate_ones(tmp_path, monkeypatch, family, targets, tied):
    monkeypatch.setattr(export_check, "TOLERANCE", 0)  # the measured rounding noise alone must let it pass
    expected = export_random_adapters(tmp_path, family, targets)
    exported = transformers.AutoModelForCausalLM.from_pretrained(tmp_path)
    torch.testing.assert_close(exported(TOKENS).logits, expected, atol=1e-5, rtol=0)
    assert exported.config.tie_word_embeddings == tied


def test_a_wrong_merge_is_refused(tmp_path, monkeypatch):
    monkeypatch.setattr(exporting, "_untie_weights", lambda module: None)
    with pytest.raises(ValueError, match=r"differ from the trained model's .* with --adapter"):
        export_random_adapters(tmp_path, "gpt2", ["lm_head"])


def test_a_wrong_adapter_is_refused(tmp_path, monkeypatch):
    def double_alpha(loaded, *_):
        loaded.adapted.active_peft_config.lora_alpha *= 2
        return loaded.adapted

    export_random_adapters(tmp_path / "right", "gpt2", ["wte", "lm_head"], adapter=True)
    monkeypatch.setattr(exporting, "_adapter", double_alpha)
    with pytest.raises(ValueError, match=r"differ from the trained model's .* without --adapter"):
        export_random_adapters(tmp_path / "wrong", "gpt2", ["wte", "lm_head"], adapter=True)
