"""An export, evaluated on raw samples by PyTorch or transformers alone, has the score of its run."""

import json
from pathlib import Path

import huggingface_hub
import numpy as np
import pandas as pd
import pytest
import tokenizers
import torch
import transformers
import yaml
from safetensors.torch import load_file
from torch import nn
from torch.nn.functional import binary_cross_entropy, cross_entropy, nll_loss

import distopt
from distopt import models
from distopt.adapters import layouts
from distopt.adapters.settings import Adapter
from distopt.config import compose, validate
from distopt.training.building import build
from distopt.training.checks import probes
from distopt.training.plan.loading import loaded
from tests.pytorch import tiny
from tests.trained.exports import predictions, score

SMALL = "launcher=sim optimizer=sequential workers=1 steps=10 evaluate.points=1 local.learning_rate=0.01"
OBJECTS = f"dataset=object dataset.factory={__name__}:samples dataset.validation_factory={__name__}:samples"
ARRAYS = "dataset=npz dataset.file=mine.npz dataset.validation_x=train_x dataset.validation_y=train_y"
ROWS = "model=hf dataset=csv dataset.file=mine.csv dataset.validation_file=mine.csv dataset.context=16"


def samples(shape=(3, 8, 8)):
    random, y = torch.Generator().manual_seed(0), torch.arange(48) % 4
    x = torch.randn(4, *shape, generator=random)[y] + torch.randn(48, *shape, generator=random)
    return torch.utils.data.TensorDataset(x, y)


def mlp(num_classes=4, end="Identity"):
    last = {"Identity": nn.Identity(), "Softmax": nn.Softmax(1), "Sigmoid": nn.Sigmoid()}[end]
    return nn.Sequential(nn.Flatten(), nn.Linear(192, num_classes), last)


class Cnn(nn.Module):
    def __init__(self, in_channels=3):
        super().__init__()
        self.conv, self.norm, self.head = nn.Conv2d(in_channels, 2, 3), nn.BatchNorm2d(2), nn.Linear(72, 4)

    def forward(self, x):
        return self.head(self.norm(self.conv(x)).relu().view(-1, 72))


class Recurrent(nn.Module):
    def __init__(self):
        super().__init__()
        self.rnn = nn.GRU(5, 4, batch_first=True)

    def forward(self, x):
        return self.rnn(x)[0][:, -1]


def vit():
    return transformers.ViTForImageClassification(
        transformers.ViTConfig(**tiny.SIZES, image_size=8, patch_size=4, num_labels=4)
    )


def bigram(vocab_size=256):
    return nn.Sequential(nn.Embedding(vocab_size, 4), nn.Linear(4, vocab_size))


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with torch.random.fork_rng():
        torch.manual_seed(0)
        yield


def exported(run, module):
    module.load_state_dict(load_file(run.export()))
    return module.eval().requires_grad_(False)


@pytest.mark.slow
@pytest.mark.parametrize(("make", "shape"), [(Cnn, [3, 8, 8]), (vit, [3, 8, 8]), (Recurrent, [3, 5])])
def test_the_samples_of_a_dataset_reach_a_module_unchanged(make, shape):
    run = distopt.run(
        [*f"{SMALL} {OBJECTS} model={__name__}:{make.__name__}".split(), f"+dataset.arguments.shape={shape}"]
    )
    x, y = samples(shape).tensors
    outputs = exported(run, make())(x)
    assert score(run) == pytest.approx(float(cross_entropy(getattr(outputs, "logits", outputs), y)), rel=1e-4)
    assert not run.info["warnings"]


@pytest.mark.slow
def test_an_mlp_with_a_softmax_learns_a_channels_first_file_and_a_stored_run_predicts_as_it_did():
    x, y = samples().tensors
    np.savez("mine.npz", train_x=x.numpy(), train_y=y.numpy())
    run = distopt.run(f"{SMALL} {ARRAYS} model={__name__}:mlp model.end=Softmax steps=2")
    module = exported(run, mlp(end="Softmax"))
    assert score(run) == pytest.approx(float(nll_loss(module(x).log(), y)), rel=1e-4)
    np.testing.assert_allclose(run.predict_proba(x.numpy()), module(x), atol=1e-5)
    (run.folder / "config.yaml").write_text(yaml.safe_dump({k: v for k, v in run.config.items() if k != "adapter"}))
    info = {key: value for key, value in run.info.items() if key not in ("state_dict", "call")}
    (run.folder / "run.json").write_text(json.dumps(info))
    old, expected = distopt.load(run.folder, trust_code=True), module(x.movedim(-1, 1)).softmax(1).numpy()
    np.testing.assert_allclose(old.predict_proba(x.numpy()), expected, atol=1e-5)
    found = predictions(old.export(), x.numpy(), model=lambda x: module(torch.tensor(x)).numpy())
    assert (found == expected.argmax(1)).all()
    (run.folder / "run.json").write_text(json.dumps({k: v for k, v in info.items() if k != "adapter"}))
    (warning,) = probes.warnings(build({**run.config, "init_from": str(run.folder)}))
    assert "adapter.channels=null keeps it" in warning


@pytest.mark.slow
def test_a_binary_classifier_may_end_in_a_sigmoid():
    x, y = samples().tensors
    np.savez("mine.npz", train_x=x.numpy(), train_y=(y := y[:, None] % 2).numpy())
    run = distopt.run(f"{SMALL} {ARRAYS} dataset.kind=labels model={__name__}:mlp model.end=Sigmoid")
    module = exported(run, mlp(1, "Sigmoid"))
    assert score(run) == pytest.approx(float(binary_cross_entropy(module(x), y.float())), rel=1e-4)
    found = predictions(run.export(), x.numpy(), model=lambda x: module(torch.tensor(x)).numpy())
    assert score(run, "accuracy") == pytest.approx((found == y.numpy()).mean())


@pytest.mark.slow
def test_a_language_model_of_bytes():
    Path("mine.txt").write_bytes(text := tiny.TEXT.encode("ascii", "ignore")[:801])
    words = "dataset=text dataset.file=mine.txt dataset.context=8 dataset.validation_fraction=0.1"
    run, last = distopt.run(f"{SMALL} {words} model={__name__}:bigram"), torch.tensor([*text[-81:]])
    assert score(run) == pytest.approx(float(cross_entropy(exported(run, bigram())(last[:-1]), last[1:])), rel=1e-4)


@pytest.mark.parametrize(
    ("make", "channels", "layout"),
    [
        (mlp, "auto", layouts.SAME),
        (mlp, "last", layouts.TO_FIRST),
        (Cnn, "auto", layouts.TO_FIRST),
        (lambda: nn.Sequential(nn.LazyConv2d(2, 3), nn.Flatten(), nn.LazyLinear(4)), "auto", layouts.TO_FIRST),
    ],
)
def test_last_channels_are_moved_if_they_are_known_or_convolved(make, channels, layout, monkeypatch):
    monkeypatch.setitem(globals(), "constructor", lambda: make())
    task = models.build({"name": f"{__name__}:constructor"}, (8, 8, 3), 4, adapter=Adapter(channels, execution="eager"))
    assert (dict(task.notes)["input"], task.warnings) == (layout, ())


LIGHTNING = """
import torch

class Lit(torch.nn.Sequential):
    def __init__(self):
        super().__init__(torch.nn.Conv2d(1, 10, 3, 8), torch.nn.Flatten(), torch.nn.LogSoftmax(0))

    def training_step(self, batch, index): ...
"""


@pytest.mark.slow
def test_the_driver_of_real_workers_probes_a_module():
    Path("lit.py").write_text(LIGHTNING)
    request = "model=lit.py launcher=ray workers=2 conversion_check=warn"
    ignored, mixed = probes.warnings(build(validate(compose(request))))
    assert "ignores its training_step" in ignored
    assert "depends on the other samples" in mixed


def llama(folder):
    """Save a sharded model whose tokenizer begins a text with BOS, and return that tokenizer."""
    backend = tokenizers.Tokenizer.from_str(tiny.tokenizer().backend_tokenizer.to_str())
    backend.add_special_tokens(["<s>"])
    backend.post_processor = tokenizers.processors.TemplateProcessing(
        single="<s> $A", special_tokens=[("<s>", backend.token_to_id("<s>"))]
    )
    tokenizer = transformers.PreTrainedTokenizerFast(tokenizer_object=backend, bos_token="<s>", eos_token="<end>")
    tokenizer.save_pretrained(folder)
    model = transformers.LlamaForCausalLM(transformers.LlamaConfig(**tiny.WORDS, initializer_range=0.3))
    model.generation_config = transformers.GenerationConfig(eos_token_id=[0, 7])
    model.save_pretrained(folder, max_shard_size="25KB")
    return tokenizer


@pytest.mark.slow
def test_a_sharded_language_model_with_bos_trains_offline(tmp_path, monkeypatch):
    commit, download, asked = "c" * 40, huggingface_hub.hf_hub_download, []
    llama(tmp_path / "models--own--llama" / "snapshots" / commit)
    monkeypatch.setattr(huggingface_hub.constants, "HF_HUB_CACHE", str(tmp_path))
    monkeypatch.setattr(huggingface_hub.constants, "HF_HUB_OFFLINE", True)
    monkeypatch.setattr(huggingface_hub, "hf_hub_download", lambda *a, **k: asked.append(a[1]) or download(*a, **k))
    Path("mine.txt").write_text(text := tiny.TEXT[:3000])
    words = "dataset=text dataset.file=mine.txt dataset.context=16 dataset.validation_fraction=0.25"
    run = distopt.run(f"{SMALL} {words} model=hf model.id=own/llama model.revision={commit}")
    tokenizer = transformers.AutoTokenizer.from_pretrained(folder := run.export())
    model = transformers.AutoModelForCausalLM.from_pretrained(folder).requires_grad_(False)
    bos, *tokens = tokenizer(text).input_ids
    blocks = torch.tensor([[bos, *tokens[i : i + 16]] for i in range(0, len(tokens) - 15, 16)])
    held_out = blocks[-(len(blocks) // 4) :]
    assert score(run) == pytest.approx(float(model(held_out, labels=held_out).loss), rel=1e-5)
    for prompt, given in (("a class", tokenizer("a class").input_ids), ("", [bos]), (text, [bos, *tokens[-15:]])):
        expected = model(torch.tensor([given])).logits[:, -1].softmax(1)
        np.testing.assert_allclose(run.predict_proba([prompt]), expected, atol=1e-5)
    assert "generation_config.json" in asked
    assert model.generation_config.eos_token_id == [0, 7]


@pytest.mark.parametrize("spelled", ["", "<s>"])
def test_each_document_and_block_begins_with_one_bos(spelled):
    tokenizer, texts = llama("llama"), ["the " * (i % 7) + "class" for i in range(90)]
    pd.DataFrame({"text": [spelled + each for each in texts]}).to_csv("mine.csv", index=False)
    config = validate(compose(f"{ROWS} model.id=./llama".split()))
    blocks = tokenizer.batch_decode(loaded(config).train[0].tolist())
    assert all(each.startswith("<s>") and "<s><s>" not in each for each in blocks)
    whole = "".join(blocks).removesuffix("<end>")
    assert whole.count("<end>") == whole.count("<end><s>") > 80
    assert "<end>".join(texts).startswith(whole.replace("<s>", ""))
    config["adapter"]["bos"] = False
    assert (tokenizer.bos_token_id in loaded(config).train[0][:]) == bool(spelled)


@pytest.mark.slow
def test_a_pretrained_classifier_keeps_its_outputs_also_for_some_of_its_classes(tmp_path):
    names, lines = np.array(["low", "medium", "high"]), [each.strip() for each in tiny.TEXT.splitlines()]
    config = transformers.BertConfig(**tiny.WORDS, initializer_range=0.5, id2label=dict(enumerate(names.tolist())))
    model = transformers.BertForSequenceClassification(config).eval().requires_grad_(False)
    texts = [each for each in lines if len(each) > 60][:60]
    batch = tiny.tokenizer()(texts, truncation=True, max_length=16, return_tensors="pt")
    model.classifier.bias -= model(**batch).logits.mean(0)
    model.save_pretrained("bert")
    tiny.tokenizer().save_pretrained("bert")
    table = pd.DataFrame({"text": texts, "label": names[model(**batch).logits.argmax(1)]}).query("label != 'medium'")
    table.to_csv("mine.csv", index=False)
    run = distopt.run(f"{SMALL} {ROWS} model.id=./bert steps=2")
    assert run.evals["accuracy"].iloc[0] == 1
    tokenizer = transformers.AutoTokenizer.from_pretrained(folder := run.export())
    model = transformers.AutoModelForSequenceClassification.from_pretrained(folder)
    assert model.config.id2label == config.id2label
    found = predictions(folder, [*table.text], model=model, tokenizer=tokenizer)
    assert score(run, "accuracy") == pytest.approx((found == table.label).mean())
    assert not any(tmp_path.name.encode() in file.read_bytes() for file in folder.iterdir())


@pytest.mark.slow
def test_a_regression_on_texts_tells_the_units_of_its_target(tmp_path):
    table = pd.DataFrame({"text": ["the " * (i % 5) + "class" for i in range(40)], "label": np.arange(40) % 5 * 7.5})
    table.to_csv("mine.csv", index=False)
    run = distopt.run(f"{SMALL} {ROWS} model.id={tiny.saved('bert', tmp_path)} dataset.kind=numbers")
    model = transformers.AutoModelForSequenceClassification.from_pretrained(folder := run.export())
    found = predictions(
        folder, [*table.text], model=model, tokenizer=transformers.AutoTokenizer.from_pretrained(folder)
    )
    assert score(run, "r2") == pytest.approx(
        1 - ((found - table.label) ** 2).mean() / table.label.var(ddof=0), abs=1e-4
    )
