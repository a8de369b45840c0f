"""By default a pretrained model reads each text whole, as far as it can, in training and in predictions."""

import json

import numpy as np
import pandas as pd
import pytest
import transformers
import yaml

import distopt
from distopt import datasets
from distopt.config import compose, validate
from distopt.datasets import mapped
from distopt.datasets.transforms.tokenizer import Tokenizer
from distopt.errors import ConfigError, DataError
from distopt.pytorch.hf import describing
from distopt.records import PADDING
from distopt.training.plan import loading
from tests.pytorch import tiny
from tests.pytorch.chats import PROMPT, said, written

NO_LIMIT = int(1e30)  # as transformers declares it
SHORT = "model=hf launcher=sim optimizer=sequential workers=1 steps=2 evaluate.points=1 adapter.execution=eager"


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def write_text(tokens):
    return "@" * tokens  # which the tokenizer never merges


def load(records, limit, **settings):
    tokenizer = Tokenizer("tiny", None, tiny.tokenizer().backend_tokenizer.to_str(), tiny.VOCABULARY, limit, 0)
    return datasets.load({"name": "jsonl", "file": written(records), **settings}, tokenizer)


def label(lengths):
    return [{"text": write_text(length), "label": index % 2} for index, length in enumerate(lengths)]


def instruct(lengths):
    return [{"prompt": write_text(length - 1), "completion": "@"} for length in lengths]


@pytest.mark.parametrize(
    ("longest", "limit", "settings", "length", "told"),
    [
        (80, 256, {}, 80, ""),
        (256, 256, {}, 256, ""),
        (1500, NO_LIMIT, {}, 1500, ""),
        (300, 256, {}, 256, "1 are truncated (the model reads no more)"),
        (80, 256, {"context": 64}, 64, "1 are truncated (dataset.context=64)"),
    ],
)
def test_a_classifier_gets_all_tokens_that_it_can_read(longest, limit, settings, length, told):
    data = load(label([10] * 19 + [longest]), limit, **settings)
    counts = np.concatenate([(part[0] != PADDING).sum(axis=1) for part in (data.train, data.validation)])
    assert (data.shape, sorted(counts)) == ((length,), [10] * 19 + [length])
    assert data.told[0].partition(f"padded to {length:,}")[2].removeprefix("; ") == told


def test_instructions_are_whole_within_the_models_limit():
    data = load(instruct([10] * 19 + [1500]), NO_LIMIT)
    assert (data.shape, data.warnings) == ((1500,), ())
    assert "19 of 20 remain" in load(instruct([10] * 19 + [1500]), 1000).warnings[0]


@pytest.mark.parametrize("make", [label, instruct])
def test_an_outlier_does_not_lengthen_all_samples_unasked(make):
    records = make([10] * 19 + [3000])
    with pytest.raises(DataError, match=r"only 1 of 20 .*context=1024 to truncate those, or dataset.context=3000"):
        load(records, NO_LIMIT)
    assert load(records, NO_LIMIT, context=3000).shape == (3000,)
    assert load(make([3000] * 20), NO_LIMIT).shape == (3000,)


@pytest.mark.parametrize(("longest", "place", "block"), [(20, 3, 64), (90, 0, 90), (90, 150, 90), (3000, 299, 1024)])
def test_a_block_is_as_long_as_the_longest_document(monkeypatch, longest, place, block):
    monkeypatch.setattr(mapped, "STEP", 50)
    records = [{"text": write_text(longest if index == place else 15)} for index in range(300)]
    assert load(records, NO_LIMIT).shape == (block,)


@pytest.mark.slow
@pytest.mark.parametrize("reader", ["csv", "jsonl", "parquet", "arrow"])
def test_every_table_has_the_context_of_its_model(reader):
    words = [f"dataset={reader}", "dataset.file=texts"]
    assert validate(compose([*words, "model=hf", "model.id=some/model"]))["dataset"]["context"] == "auto"
    assert validate(compose([*words, "model=gpt"]))["dataset"]["context"] == 64


def test_positions_that_a_model_reserves_are_not_counted(tmp_path):
    config = transformers.RobertaConfig(**tiny.WORDS, pad_token_id=1)
    config.save_pretrained("roberta")
    tiny.tokenizer().save_pretrained("roberta")
    describing.describe({"id": str(tmp_path / "roberta"), "revision": None}, tmp_path)
    assert json.loads((tmp_path / describing.RESULT).read_text())["context"] == tiny.CONTEXT - 2


@pytest.mark.slow
def test_predictions_read_longer_texts_than_training_had_and_a_stored_run_keeps_its_length(tmp_path):
    pd.DataFrame(label([3, 5] * 10)).to_csv("mine.csv", index=False)
    run = distopt.run(SHORT, f"model.id={tiny.saved('bert', tmp_path)} dataset.file=mine.csv")
    texts = ["the class of a loop is not", write_text(4), "an object " * 20]
    model = transformers.AutoModelForSequenceClassification.from_pretrained(run.export())
    for text, found in zip(texts, run.predict_proba(texts), strict=True):
        tokens = tiny.tokenizer()(text, truncation=True, max_length=tiny.CONTEXT, return_tensors="pt").input_ids
        np.testing.assert_allclose(found, model(tokens).logits[0].softmax(0).detach(), atol=1e-5)

    info = json.loads((run.folder / "run.json").read_text())
    (run.folder / "run.json").write_text(json.dumps(info | {"shape": [4]}))  # as if its `auto` had meant fewer
    config = yaml.safe_load((run.folder / "config.yaml").read_text())
    assert loading.loaded(config).shape == (5,)
    assert loading.loaded(config | {"resume": str(run.folder)}).shape == (4,)


@pytest.mark.slow
def test_a_template_that_never_ends_a_turn_is_refused(tmp_path):
    folder, tokenizer = tiny.saved("gpt2", tmp_path), tiny.tokenizer()
    turns = "{% for m in messages %}{{ '[u]' if m.role == 'user' else '[a]' }}{{ m.content }}{% endfor %}"
    tokenizer.chat_template = turns + PROMPT
    tokenizer.save_pretrained(folder)
    file = written([{"messages": said("q", "r")}] * 10)
    with pytest.raises(ConfigError, match=r"does not learn to stop; set adapter\.chat_template=false"):
        distopt.run(SHORT, f"model.id={folder} dataset.file={file}")
