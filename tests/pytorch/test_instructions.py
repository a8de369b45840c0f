"""Instruction tuning: records in a chat template, with the loss on their answers."""

import json

import numpy as np
import pandas as pd
import peft
import pytest
import torch
import transformers

import distopt
from distopt.config import compose, validate
from distopt.errors import DataError, ResultsError
from distopt.trained.export import usage_of
from distopt.training.plan import loading
from scripts.tools.processes import distopt as command
from tests.pytorch import tiny
from tests.pytorch.chats import TURNS, loaded, said, shown, written

SMALL = ["model=hf", "launcher=sim", "evaluate.points=1", "output=out", "dataset.file=rows.jsonl"]
WORDS = ["the", "class", "of", "a", "loop", "is", "not", "an", "object"]


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    found = tiny.saved("llama", tmp_path_factory.mktemp("models"))
    (found / "chat_template.jinja").write_text(TURNS)
    return found


@pytest.mark.parametrize(
    ("record", "expected"),
    [
        ({"messages": said("q", "r", "s", "é")}, "[u]q<end>[a]{r<end>}[u]s<end>[a]{é<end>}"),
        ({"prompt": said("q", "r", "s"), "completion": said("", "t")[1:]}, "[u]q<end>[a]r<end>[u]s<end>[a]{t<end>}"),
        ({"messages": [*(m | {"weight": 0} for m in said("q", "r")), *said("s", "t")]}, "r<end>[u]s<end>[a]{t<end>}"),
        ({"conversations": [{"from": "human", "value": "q"}, {"from": "gpt", "value": "r"}]}, "[u]q<end>[a]{r<end>}"),
        ({"prompt": "q", "completion": "007", "system": "s"}, "[s]s<end>[u]q<end>[a]{007<end>}"),
        ({"prompt": "[u]q<end>[a]", "completion": "r<end>"}, "[u]q<end>[a]{r<end>}"),
        ({"instruction": "q", "input": "x", "output": "NA", "text": "all"}, "[u]q\n\nx<end>[a]{NA<end>}"),
        ({"Instruction": "q", "Context": "", "Response": 4}, "[u]q<end>[a]{4<end>}"),
    ],
)
def test_the_answers_are_learnt_in_every_format(record, expected):
    pd.DataFrame([record] * 5).to_parquet("rows.parquet")
    cells = {name: json.dumps(value) if isinstance(value, list) else value for name, value in record.items()}
    pd.DataFrame([cells] * 5).to_csv("rows.csv", index=False)
    for file in (written([record] * 5), "rows.parquet", "rows.csv"):
        assert shown(loaded(file)).endswith(expected), file


@pytest.mark.parametrize(
    ("template", "expected"),
    [
        ("", "### Instruction:\nq\n\n### Response:\n{r<end>}### Instruction:\ns\n\n### Response:\n{t<end>}"),
        (
            TURNS.replace("{{ m.content }}", "{% if loop.last and m.role != 'user' %}so {% endif %}{{ m.content }}"),
            "[u]q<end>[a]{r<end>}[u]s<end>[a]{so t<end>}",
        ),
        (
            TURNS.replace("{{ m.content }}", "{% generation %}{{ m.content }}{% endgeneration %}"),
            "[u]q<end>[a]{r}<end>[u]s<end>[a]{t}",
        ),
        ("{{ strftime_now('%Y') }}" + TURNS, "2025[u]q<end>[a]{r<end>}[u]s<end>[a]{t<end>}"),
    ],
)
def test_answers_are_found_in_other_templates(template, expected):
    assert shown(loaded(written([{"messages": said("q", "r", "s", "t")}] * 5), template)) == expected


def test_without_a_template_a_completion_continues_its_prompt():
    file = written([{"prompt": "of ", "completion": "the loop"}] * 5)
    assert shown(loaded(file, "", start=(0,))) == "<end>of{ the loop<end>}"


def test_an_earlier_run_and_a_named_column_read_documents():
    file = written([{"instruction": "q", "output": "r", "text": "the class"}] * 50)
    for data in (loaded(file, None, context=8), loaded(file, text="text", context=8)):
        assert tiny.tokenizer().decode(data.train[0][:1][0]).startswith("the class<end>the")


@pytest.mark.parametrize(
    ("record", "told"),
    [
        ({"message": []}, "record 6 lacks the field messages; add it"),
        ({"messages": "hello"}, "record 6 has no JSON list in messages"),
        ({"messages": [{"role": "user"}]}, "record 6 lacks the role or the content in item 1"),
        ({"messages": [{"role": "asistant", "content": "r"}]}, "record 6 has the role asistant"),
        ({"messages": said([{"type": "image"}], "r")}, "record 6 has content in messages that is no text"),
        ({"messages": said("q")}, "no answer in record 6; give"),
        (
            {"messages": said("q" * 30, "r")},
            "context=16: truncation leaves no answer in record 6 .*dataset.context=38$",
        ),
        ({"messages": said("q", "r"), "system": "s"}, r"record 6 is refused by the chat template \(no system\)"),
    ],
)
def test_a_bad_record_is_named(record, told):
    template = "{% if messages[0].role == 'system' %}{{ raise_exception('no system') }}{% endif %}" + TURNS
    with pytest.raises(DataError, match=told):
        loaded(written([*[{"messages": said("q", "r")}] * 5, record]), template, context=16, clean=False)


def test_a_rare_long_prompt_is_left_out_and_users_keep_their_records():
    records = [{"prompt": "q" * 30, "completion": "r", "user": "z"}]
    records += [{"prompt": "q", "completion": user, "user": user} for user in "xy" * 60]
    data = loaded(written(records), context=16, key="user", partition="key")
    assert "no answer in record 1 " in data.warnings[0]
    for (blocks, _), keys in ((data.train, data.keys), (data.validation, data.validation_keys)):
        assert tiny.tokenizer().convert_ids_to_tokens(blocks[:, -2].tolist()) == data.key_names[keys].tolist()


def chats(count):
    rng = np.random.default_rng(0)
    return [said(*(" ".join(rng.choice(WORDS, rng.integers(1, 3))) for _ in range(2))) for _ in range(count)]


def collated(tokenizer, conversations):
    """Return a batch as a PyTorch user makes it."""
    tokenizer.pad_token = tokenizer.eos_token
    batch = tokenizer.apply_chat_template(conversations, padding=True, return_tensors="pt")
    batch["labels"] = batch["input_ids"].masked_fill(batch["attention_mask"] == 0, -100)
    for labels, messages in zip(batch["labels"], conversations, strict=True):
        labels[: len(tokenizer.apply_chat_template(messages[:1], add_generation_prompt=True)["input_ids"])] = -100
    return batch


@pytest.mark.slow
def test_thirty_steps_equal_pytorchs(folder):
    train, held_out = chats(12)[:8], chats(12)[8:]
    written({"messages": each} for each in train)
    other = written(({"messages": each} for each in held_out), "other.jsonl")
    words = (
        "optimizer=sequential workers=1 steps=30 batch_size=8 micro_batch_size=2 local=adam local.learning_rate=0.003"
    )
    run = distopt.run([*SMALL, f"model.id={folder}", f"dataset.validation_file={other}", *words.split()])
    model = transformers.AutoModelForCausalLM.from_pretrained(folder)
    tokenizer, adam = transformers.AutoTokenizer.from_pretrained(folder), torch.optim.Adam(model.parameters(), 0.003)
    for _ in range(30):
        adam.zero_grad()
        model(**collated(tokenizer, train)).loss.backward()
        adam.step()
    exported = transformers.AutoModelForCausalLM.from_pretrained(run.export())
    torch.testing.assert_close(exported.state_dict(), model.state_dict(), atol=1e-4, rtol=0)
    loss = run.evals.query("split == 'validation'")["loss"].iloc[-1]
    assert loss == pytest.approx(model(**collated(tokenizer, held_out)).loss.item(), abs=1e-4)
    with pytest.raises(ResultsError, match="has no adapter"):
        run.export(adapter=True)


def lora(folder):
    written({"messages": each, "user": i % 2} for i, each in enumerate(chats(20)))
    words = (
        "model.lora.rank=2 model.lora.alpha=8 dataset.key=user dataset.partition=key steps=6 local.learning_rate=0.03"
    )
    return [*SMALL, f"model.id={folder}", "optimizer.window=2", *words.split()]


@pytest.mark.slow
def test_an_adapter_is_exported_alone(folder):
    run = distopt.run([*lora(folder), "optimizer=averaging"])
    adapter, messages = run.export(adapter=True), said("the loop")
    assert [each.name for each in adapter.glob("*.safetensors")] == ["adapter_model.safetensors"]
    tokenizer = transformers.AutoTokenizer.from_pretrained(adapter)
    prompt = tokenizer.apply_chat_template(messages, add_generation_prompt=True, return_tensors="pt")
    exec(usage_of(adapter), space := {"folder": adapter, "peft": peft, "transformers": transformers})
    for model in (space["model"], peft.AutoPeftModelForCausalLM.from_pretrained(adapter)):
        expected = model(**prompt).logits[0, -1].softmax(0).detach().numpy()
        for samples in (messages, {"prompt": "the loop"}, pd.DataFrame({"messages": [said("the loop", "is")]})):
            np.testing.assert_allclose(run.predict_proba(samples)[0], expected, atol=1e-5)
    with model.disable_adapter():
        assert np.abs(model(**prompt).logits[0, -1].softmax(0).detach().numpy() - expected).max() > 1e-3
    with pytest.raises(ResultsError, match="holds an adapter"):
        run.export(adapter)


@pytest.mark.slow
def test_the_chat_template_can_be_switched_off(folder):
    written([{"prompt": "the", "completion": " class"}] * 5)
    config = validate(compose([*SMALL, f"model.id={folder}", "adapter.chat_template=false"]))
    assert shown(loading.loaded(config)) == "the{ class<end>}"


@pytest.mark.slow
@pytest.mark.ray
def test_a_run_on_ray_replays(folder, tmp_path):
    distopt.run([*lora(folder), "launcher=ray", "optimizer=adag", "name=real", "checkpoint.every=2"])
    assert "identical" in command("replay", "out/real", cwd=tmp_path).stdout
