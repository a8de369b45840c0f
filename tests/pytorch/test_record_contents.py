"""All of an instruction record reaches the tokens, or the run says what does not."""

import json

import numpy as np
import pandas as pd
import pytest

from distopt.datasets.transforms.tokenizer import Tokenizer
from distopt.errors import DataError
from distopt.readers.language.chat import Chat
from distopt.readers.samples.text_inputs import prompts
from tests.pytorch import tiny
from tests.pytorch.chats import PROMPT, TURNS, loaded, said, shown, written

CONTENT = "{{ m.content }}"
CALLS = "{% for c in m.tool_calls %}{{ c.function.name }}{{ c.function.arguments | tojson }}{% endfor %}"
WITH_CALLS = TURNS.replace(CONTENT, CONTENT + CALLS)
ARGUMENTS = {"city": 'Zü"rich\n', "days": 3}
PLAIN = [{"messages": said("q", "r")}] * 5


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def make_call(arguments):
    return {"type": "function", "function": {"name": "look", "arguments": arguments}}


def make_record(calls, *later):
    return {"messages": [*said("q"), {"role": "assistant", "content": None, "tool_calls": calls}, *later]}


def write_all_formats(records):
    table = pd.DataFrame(records)
    table.to_parquet("rows.parquet")
    table.map(lambda cell: json.dumps(cell) if isinstance(cell, list) else cell).to_csv("rows.csv", index=False)
    return written(records), "rows.parquet", "rows.csv"


@pytest.mark.parametrize(
    "body",
    [
        CONTENT + CALLS,
        CONTENT + CALLS.replace("| tojson", "+ ''"),
        CONTENT + CALLS.replace("| tojson", ""),
        CONTENT + CALLS.replace("c.function", "c"),
        "{% if m.content is none %}" + CALLS + "{% else %}" + CONTENT + "{% endif %}",
    ],
)
def test_every_form_of_a_call_gives_the_same_text_in_every_kind_of_template(body):
    call = make_call(ARGUMENTS)
    for calls in ([call], [make_call(json.dumps(ARGUMENTS))], [call["function"]], json.dumps([call])):
        data = loaded(written([make_record(calls)] * 5), TURNS.replace(CONTENT, body))
        assert shown(data) == r'[u]q<end>[a]{look{"city": "Zü\"rich\n", "days": 3}<end>}'
        assert not data.warnings


def test_calls_with_different_arguments_are_the_same_in_every_file_format():
    records = [make_record([make_call(arguments)]) for arguments in ({"a": 1}, {"b": "x"})] * 3
    first, *others = (loaded(file, WITH_CALLS) for file in write_all_formats(records))
    for data in others:
        np.testing.assert_equal(data.train, first.train)


@pytest.mark.slow
def test_an_empty_list_is_no_call():
    record = {"messages": [message | {"tool_calls": []} for message in said("q", "r")]}
    template = TURNS.replace(CONTENT, "{{ 'call' if 'tool_calls' in m else m.content }}")
    assert shown(loaded(written([record] * 5), template)) == "[u]q<end>[a]{r<end>}"


def test_a_call_without_a_name_is_refused():
    with pytest.raises(DataError, match="record 6 has a tool call without a name; write"):
        loaded(written([*PLAIN, make_record([7])]), WITH_CALLS)


@pytest.mark.parametrize("template", [TURNS, WITH_CALLS.replace("c.function.arguments | tojson", "''")])
@pytest.mark.parametrize("later", [[], said("look for 3", "t")])
def test_records_whose_calls_are_not_written_are_left_out(template, later):
    record = make_record([make_call({"days": 3})], *later)
    for _ in ("encoded", "cached"):
        data = loaded(written([*PLAIN, record]), template)
        assert "tool_calls of an answer in record 6; such records are left out (5 of 6 remain)" in data.warnings[0]
    with pytest.raises(DataError, match="does not write all of the tool_calls"):
        loaded(written([record] * 5), template)


@pytest.mark.parametrize(
    ("record", "part"),
    [
        ({"messages": said("why", "<think>why</think>r")}, "the content of an answer"),
        ({"messages": [*said("q"), said("q", "r")[1] | {"thinking": "why"}]}, "the thinking of an answer"),
        ({"messages": said("q", "r"), "system": "brief"}, "the content of a message of the role system"),
        (make_record([make_call({})]) | {"tools": [{"name": "look"}]}, "the tools"),
        ({"messages": said("q", "<think>why</think>r", "s", " t  u ")}, None),
    ],
)
def test_other_omissions_give_a_warning(record, part):
    body = "{{ m.content.split('</think>')[-1].split() | join(' ') if m.role != 'system' }}"
    warnings = loaded(written([*PLAIN, record]), WITH_CALLS.replace(CONTENT, body)).warnings
    assert [f"all of {part} in record 6;" in warning for warning in warnings] == ([True] if part else [])


def test_reasoning_is_learnt_although_the_generation_prompt_skips_it():
    template = TURNS.replace(CONTENT, "({{ m.thinking }})" + CONTENT).replace("[a]", "[a]()")
    file = written([{"messages": [*said("q"), said("q", "r")[1] | {"thinking": "why"}]}] * 5)
    assert shown(loaded(file, template)).endswith("[a]({why)r<end>}")


def test_a_call_is_found_if_it_replaces_the_content_and_earlier_turns_change():
    body = "{% if m.tool_calls %}" + CALLS + "{% else %}" + CONTENT + "{% endif %}"
    template = "{{ messages | length }}" + TURNS.replace(CONTENT, body)
    data = loaded(written([make_record([make_call({})], *said("s", "t"))] * 5), template)
    assert shown(data) == "4[u]q<end>[a]{look{}<end>}[u]s<end>[a]{t<end>}"


def test_the_token_that_opens_the_next_turn_ends_an_answer():
    template = "{% for m in messages %}{{ '<end>' if m.role == 'user' else '[a]' }}{{ m.content }}{% endfor %}" + PROMPT
    file = written([{"messages": said("q", "r", "s", "t")}] * 5)
    data = loaded(file, template)
    assert shown(data) == "<end>q[a]{r<end>}s[a]{t<end>}"
    assert not data.warnings + data.faults
    assert "no token that ends a turn" in loaded(file, template.replace("<end>", "[u]")).faults[0]


def test_nan_is_a_missing_value():
    record = {"instruction": "q", "input": np.nan, "system": np.nan, "output": "r"}
    for file in write_all_formats([*[record] * 5, record | {"output": np.nan}]):
        data = loaded(file)
        assert shown(data) == "[u]q<end>[a]{r<end>}"
        assert "no answer in record 6" in data.warnings[0]


def test_unused_fields_are_listed():
    record = {"prompt": "q", "completion": "r", "system": "s", "input": "", "user": "x"}
    for file in write_all_formats([*[record] * 5, record | {"context": "c", "Choices": ["a", "b"]}]):
        assert f"{file}: fields left out: context, Choices" in loaded(file, key="user", partition="key").told


def test_long_prompts_are_left_out_unless_no_record_remains():
    long = [{"messages": said("q" * 30, "r")}] * 6
    assert "(5 of 11 remain)" in loaded(written(PLAIN + long), context=16).warnings[0]
    with pytest.raises(DataError, match="truncation leaves no answer"):
        loaded(written(long), context=16)


def test_a_prompt_has_its_calls_as_in_training():
    tokenizer = Tokenizer("tiny", None, tiny.tokenizer().backend_tokenizer.to_str(), tiny.VOCABULARY, 200, 0)
    chat = Chat(tokenizer, WITH_CALLS.replace("| tojson", ""))
    (tokens,) = prompts(make_record([make_call('{"a":1}')], *said("s")), chat, 200)
    assert 'look{"a": 1}' in tiny.tokenizer().decode(tokens)


def test_a_call_ends_with_the_token_that_opens_a_tools_turn():
    opening = "{{ {'user': '[u]', 'assistant': '[a]', 'tool': '<end>'}[m.role] }}"
    template = "{% for m in messages %}" + opening + CONTENT + CALLS + "{% endfor %}" + PROMPT
    assert shown(loaded(written([make_record([make_call({})])] * 5), template)) == "[u]q[a]{look{}<end>}"


def test_a_generation_prompt_may_open_the_reasoning():
    data = loaded(written([{"messages": said("q", "<think>why</think>r")}] * 5), TURNS.replace("[a]", "[a]<think>"))
    assert shown(data).endswith("<think>{why</think>r<end>}")
    assert not data.warnings


def test_a_classifier_lists_the_columns_that_it_does_not_read():
    file = written({"title": "a", "text": "the class", "label": label} for label in "xy" * 5)
    assert loaded(file).told[0].endswith("; columns left out: title")
