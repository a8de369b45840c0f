"""Pretrained classifiers: folders of images with the model's own preprocessing, and adapters with a new head."""

import numpy as np
import pandas as pd
import peft
import pytest
import torch
import transformers

import distopt
from distopt.errors import ConfigError
from distopt.trained.export import usage_of
from tests.pytorch import tiny
from tests.readers.images import pictured, read

pytestmark = pytest.mark.slow

SMALL = "model=hf launcher=sim optimizer=sequential workers=1 steps=6 evaluate.points=1 local.learning_rate=0.02"
SMALL += " model.lora.rank=2"
CONFIGS = {
    "vit": lambda: transformers.ViTConfig(**tiny.SIZES, image_size=8, patch_size=4, num_labels=5),
    "resnet": lambda: transformers.ResNetConfig(embedding_size=4, hidden_sizes=[8], depths=[1], num_labels=5),
}


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def followed(run, folder, **given):
    """Run the lines that an adapter's export prints, and return their variables."""
    space = {"folder": folder, "np": np, "peft": peft, "transformers": transformers, "p": {"classes": run.classes}}
    exec(usage_of(folder), space := space | given)
    return space


@pytest.mark.parametrize(("family", "more"), [("vit", ""), ("resnet", "model.lora.targets=[convolution]")])
def test_images_get_the_models_preprocessing_and_both_exports_agree(family, more):
    torch.manual_seed(0)
    transformers.AutoModelForImageClassification.from_config(CONFIGS[family]()).save_pretrained("tiny")
    scales = {"image_mean": [0.4, 0.5, 0.6], "image_std": [0.3, 0.2, 0.1]}
    transformers.ConvNextImageProcessorPil(size={"shortest_edge": 8}, crop_pct=0.8, **scales).save_pretrained("tiny")
    pictured("all/train")
    paths = pictured("all/test", 3)
    run = distopt.run(f"{SMALL} model.id=./tiny dataset.file=all {more}")
    assert run.info["execution"] == "converted"
    processor = transformers.AutoImageProcessor.from_pretrained(whole := run.export(), backend="pil")
    space = followed(run, run.export(adapter=True), x=[*map(read, paths)], image_processor=processor)
    assert space["y"].tolist() == run.predict(paths).tolist()
    for model in (space["model"], transformers.AutoModelForImageClassification.from_pretrained(whole)):
        found = model(**space["x"], labels=torch.arange(6) // 3)
        assert run.evals.query("split == 'validation'")["loss"].iloc[-1] == pytest.approx(found.loss.item(), abs=1e-5)
        np.testing.assert_allclose(run.predict_proba(paths), found.logits.softmax(1).detach(), atol=1e-5)
    with pytest.raises(ConfigError, match="cannot read it; give a folder of images"):
        distopt.run(f"{SMALL} model.id=./tiny dataset=pydoc")


@pytest.mark.parametrize(("family", "more"), [("bert", "model.lora.targets=[query,dense]"), ("gpt2", "")])
def test_an_adapter_holds_the_new_head_of_a_text_classifier(tmp_path, family, more):
    texts = ["the class", "a loop", "not an object"]
    pd.DataFrame({"text": texts * 10, "label": ["x", "y", "z"] * 10}).to_csv("mine.csv", index=False)
    run = distopt.run(
        f"{SMALL} model.id={tiny.saved(family, tmp_path)} dataset.file=mine.csv dataset.context=auto {more}"
    )
    folder = run.export(adapter=True)
    space = followed(run, folder, x=texts, tokenizer=transformers.AutoTokenizer.from_pretrained(folder))
    expected = space["model"](**space["x"]).logits.softmax(1).detach()
    np.testing.assert_allclose(run.predict_proba(texts), expected, atol=1e-5)
