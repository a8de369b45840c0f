"""Loads a pinned Hugging Face model without remote code or pickles. All functions raise ValueError or ConfigError."""

import re
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import replace
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Any, NamedTuple

import peft
import torch
import transformers

from distopt.errors import ConfigError, listed
from distopt.pytorch.records import EagerModule, ExportedModule, TorchModule, dump_module, parse_module
from distopt.records import PADDING, Kind
from distopt.system.files import hub
from distopt.system.files.untrusted import read_mapping, reason

Settings = Mapping[str, Any]
SINGLE, INDEX = "model.safetensors", "model.safetensors.index.json"
GENERATION = "generation_config.json"  # stop tokens and sampling defaults, which an export keeps
NAMED = 3  # arrays that a message names
HEADS = re.compile(r"pooler|^timm_model\.(fc|head|classifier)\.")  # that lie within the base model
BESIDE = "save it beside the model with `save_pretrained`"
OWN = "load it in a function of your own, and give model=./task.py:NAME"
OPTIONS = {  # of `from_pretrained`
    "dtype": torch.float32,
    "attn_implementation": "eager",
    "ignore_mismatched_sizes": True,
    "use_safetensors": True,
    "trust_remote_code": False,
    "use_kernels": False,  # on a GPU it would download code from the hub, and replace layers by it
}


class Loaded(NamedTuple):
    """A model to train."""

    module: Any
    fresh: list[str]  # parameters that start at random, by their plain names
    adapted: Any  # peft's model around the module; None without LoRA


def plain(text: str) -> str:
    """Return names without the parts that peft inserts, so that a pretrained weight has one name."""
    return text.replace(".base_layer.", ".").replace(".default.", ".")


def rename_arrays(module: TorchModule, fresh: list[str]) -> ExportedModule | EagerModule:
    """Return a module's record with `plain` names throughout, and with the arrays that its checkpoint lacks."""
    renamed = parse_module(plain(dump_module(module)))
    return replace(renamed, arrays=renamed.arrays._replace(fresh=fresh))


def config(settings: Settings) -> Any:
    """Return the configuration."""
    if (file := hub.file(settings, "config.json")) is None:
        raise ValueError("has no config.json; give a folder that `save_pretrained` wrote, or a name on the hub")
    try:
        found = transformers.AutoConfig.from_pretrained(file.parent, trust_remote_code=False)
    except Exception as error:  # transformers checks configurations with errors of its own
        if "trust_remote_code" in str(error):
            raise ValueError("needs remote code, which is never run; choose an architecture of transformers") from None
        raise ValueError(f"its config.json cannot be used ({reason(error)})") from None
    if getattr(found, "quantization_config", None):
        raise ValueError("is quantized; choose its unquantized version")
    if not vocabulary(found) and type(found) not in auto(found, "classes")._model_mapping:
        raise ValueError(f"is neither a model of text nor an image classifier; {OWN}")
    return found


def vocabulary(config: Any) -> int:
    """Return the number of different tokens; 0 for a model of images."""
    return getattr(config.get_text_config(), "vocab_size", 0)


def auto(config: Any, kind: Kind) -> Any:
    """Return the class that loads a model with its head for some data."""
    if not vocabulary(config):
        return transformers.AutoModelForImageClassification
    return transformers.AutoModelForCausalLM if kind == "tokens" else transformers.AutoModelForSequenceClassification


def revision(settings: Settings) -> dict[str, Any]:
    """Return the argument of `from_pretrained` that pins a model of the hub."""
    return {} if hub.is_folder(settings) else {"revision": settings["revision"]}


def processor(settings: Settings) -> Any:
    """Return the image processor; Pillow's, so that pixels do not depend on whether torchvision is installed."""
    at = {"trust_remote_code": False, "backend": "pil", **revision(settings)}
    try:
        return transformers.AutoImageProcessor.from_pretrained(settings["id"], **at)
    except ImportError as error:
        raise ValueError(f"its image processor needs another package ({reason(error)}); install it") from None
    except Exception as error:  # as in `config`
        raise ValueError(f"its image processor cannot be loaded ({reason(error)}); {BESIDE}") from None


def tokenizer(settings: Settings) -> Any:
    """Return the tokenizer."""
    at = {"trust_remote_code": False, **revision(settings)}
    try:
        found = transformers.AutoTokenizer.from_pretrained(settings["id"], **at)
    except Exception as error:  # as in `config`
        raise ValueError(f"its tokenizer cannot be loaded ({reason(error)}); {BESIDE}") from None
    if not hasattr(found, "backend_tokenizer") or len(found) <= len(found.all_special_ids):
        raise ValueError(f"has no tokenizer of the tokenizers library; {BESIDE}")
    return found


def model(settings: Settings, classes: int, kind: Kind) -> Loaded:
    """Return the model in float32, with its head for the data, its adapters, and its frozen parameters."""
    with torch.random.fork_rng(devices=[]):
        torch.manual_seed(0)
        module, new = _pretrained(settings, classes, kind)
        adapted = _adapted(module, settings["lora"]) if settings["lora"]["rank"] else None
    parameters = {plain(name): each for name, each in module.named_parameters()}
    fresh = [name for name in parameters if name in new or ".lora_" in name]
    head = [name for name in parameters if kind != "tokens" and not name.startswith(f"{module.base_model_prefix}.")]
    for name in (*fresh, *head):
        parameters[name].requires_grad_(True)
    for pattern in settings["freeze"] or ():
        if not (matching := [each for name, each in parameters.items() if fnmatchcase(name, pattern)]):
            raise ConfigError(f"model.freeze: no parameter is called {pattern}; there are {listed(parameters, 8)}")
        for each in matching:
            each.requires_grad_(False)
    return Loaded(module, fresh, adapted)


def _pretrained(settings: Settings, classes: int, kind: Kind) -> tuple[Any, set[str]]:
    """Return the model, and the parameters for which it has no weights."""
    own = config(settings)
    loader = auto(own, kind)
    if kind != "tokens":
        own.num_labels = classes
        if vocabulary(own) and getattr(own, "pad_token_id", None) is None:
            own.pad_token_id = tokenizer(settings).eos_token_id
    if type(own) not in loader._model_mapping:
        what = "causal language model; give a table with a label column" if kind == "tokens" else "text classifier"
        raise ValueError(f"{own.model_type} is no {what}, or {OWN}")
    folder = download_weights(settings)
    options = OPTIONS | {"attn_implementation": _choose_attention(loader._model_mapping[type(own)], own)}
    try:
        module, report = loader.from_pretrained(folder, config=own, output_loading_info=True, **options)
    except Exception as error:  # as in `config`
        raise ValueError(f"its weights cannot be loaded ({reason(error)}); download or save them again") from None
    if kind == "tokens":
        _require_causal(module)
    new = {*report["missing_keys"], *(name for name, *_ in report["mismatched_keys"])}
    body = f"{module.base_model_prefix}."
    headed = [name for name in new if not name.startswith(body) or HEADS.search(name)] * (kind != "tokens")
    if wrong := sorted(new - {*headed}):
        raise ValueError(f"its weights lack {listed(wrong, NAMED)} in the shapes of its config.json; save it again")
    return module, new


def _choose_attention(model_class: Any, config: Any) -> str:
    """Return `sdpa`, which a GPU can fuse, unless a model lacks it, or caps its scores, which `sdpa` leaves out."""
    caps_scores = getattr(config.get_text_config(), "attn_logit_softcapping", None)
    return "sdpa" if getattr(model_class, "_supports_sdpa", False) and not caps_scores else "eager"


def download_weights(settings: Settings) -> Path:
    """Return the folder with the weights, after downloading them."""
    with suppress(ConfigError):  # training does not need it, and offline it may not be cached
        hub.file(settings, GENERATION)
    if (index := hub.file(settings, SINGLE, INDEX)) is None:
        raise ValueError(
            "has no safetensors weights. If it has pickles, which can run code, convert them; to train it "
            "from scratch, name the class, as in model=transformers:LlamaForCausalLM"
        )
    if index.name == SINGLE:
        return index.parent
    for shard in sorted({*read_mapping(index)["weight_map"].values()}):
        if not shard.endswith(".safetensors") or hub.file(settings, shard) is None:
            raise ValueError(f"{INDEX} names {shard}, which is missing or no safetensors file; save it again")
    return index.parent


def _require_causal(module: Any) -> None:
    """Refuse a model that sees the token which it is to predict, as masked language models do."""
    with torch.no_grad():
        one, other = (_predict(module.eval(), torch.tensor([[2, 3, last]])).logits[0, :2] for last in (4, 5))
    if (one - other).abs().max() > 1e-5 * one.abs().max():
        raise ValueError("is no causal language model, as it sees later tokens; give a table with a label column")


def _adapted(module: Any, lora: Settings) -> Any:
    """Insert adapters into a module, and return peft's model around it."""
    known = peft.utils.TRANSFORMERS_MODELS_TO_LORA_TARGET_MODULES_MAPPING.get(module.config.model_type)
    scaled = {"r": lora["rank"], "lora_alpha": lora["alpha"] or lora["rank"], "lora_dropout": lora["dropout"]}
    try:
        return peft.get_peft_model(
            module, peft.LoraConfig(target_modules=lora["targets"] or known or "all-linear", **scaled)
        )
    except ValueError as error:
        layers = [name for name, each in module.named_modules() if getattr(getattr(each, "weight", 0), "ndim", 0) == 2]
        offered = listed(dict.fromkeys(name.rpartition(".")[2] for name in layers))
        raise ConfigError(f"model.lora.targets={lora['targets']}: {reason(error)} There are {offered}") from None


def _predict(module: Any, tokens: torch.Tensor) -> Any:
    return module(input_ids=tokens, use_cache=False)


def _classify(module: Any, tokens: torch.Tensor) -> Any:
    there = tokens != PADDING
    cache = {"use_cache": False} if getattr(module.config, "use_cache", False) else {}
    filled = torch.where(there, tokens, module.config.pad_token_id)
    return module(input_ids=filled, attention_mask=there.long(), **cache)


def _see(module: Any, images: torch.Tensor) -> Any:
    return module(pixel_values=images.movedim(-1, 1).contiguous())


def call(config: Any, kind: Kind) -> Callable[[Any, torch.Tensor], Any]:
    """Return the function from a model and a batch to its outputs, which have `logits`."""
    return _predict if kind == "tokens" else _classify if vocabulary(config) else _see
