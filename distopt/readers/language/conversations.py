"""Instruction records in their customary formats, each read as a conversation: messages, of which some are answers."""

import json
import math
import re
from collections.abc import Collection, Mapping
from typing import Any, NamedTuple

from distopt.datasets.cells import folded
from distopt.errors import listed
from distopt.readers.language.tool_calls import decode_json, normalize_calls

Message = dict[str, Any]
ASSISTANT = "assistant"
ROLES = {"human": "user", "gpt": ASSISTANT, "model": ASSISTANT, "bot": ASSISTANT}  # as ShareGPT and others call them
KNOWN = ("system", "developer", "user", ASSISTANT, "tool", "function", "ipython")
#: the fields of each format, in order of precedence: a list of messages, or a prompt and its answer
FORMATS = (
    *((name,) for name in ("messages", "conversations", "conversation")),
    *((prompt, answer) for prompt in ("prompt", "instruction") for answer in ("completion", "output", "response")),
)
AMBIGUOUS = (("question", "answer"), ("input", "output"))  # other tables have such columns too
WRITTEN = re.compile(r"""\s*\[\s*\{\s*["'](role|content|from|value)["']""")
ROLE = re.compile(r"""["'](role|from)["']\s*:\s*["'](user|human|assistant|gpt)["']""")
INPUTS = ("input", "context")  # what an instruction is about
OPTIONAL = (*INPUTS, "system", "history", "tools", "chat_template_kwargs")


class Conversation(NamedTuple):
    """A record."""

    messages: list[Message]
    answers: list[int]  # the positions of the messages to learn
    options: dict[str, Any]  # further variables of the chat template, such as `tools`
    continued: bool = False  # it was two strings, of which the second may simply continue the first
    unused: tuple[str, ...] = ()  # those of its `OPTIONAL` fields that have a value and no effect


def format_of(names: Collection[str], *, ambiguous: bool = True) -> tuple[str, ...] | None:
    """Return the fields of the first format that a record with these fields has."""
    own = {*map(folded, names)}
    return next((fields for fields in FORMATS + AMBIGUOUS * ambiguous if own.issuperset(fields)), None)


def parsed(given: Mapping[str, Any], fields: tuple[str, ...]) -> Conversation:
    """Return the conversation of a record in some format; raises ValueError with cause and remedy."""
    given = _normalize_record(given, fields)
    record = {folded(name): value for name, value in given.items() if value is not None}
    if missing := [name for name in fields if name not in record]:
        raise ValueError(f"lacks the field {missing[0]}; add it, or remove the record")
    if len(fields) == 1:
        before, learnt = [], _messages(_decoded(record, fields[0], list), fields[0])
    else:
        before, learnt = _prompt(record, fields[0]), _turns(record, fields[1], ASSISTANT)
    if record.get("system") and all(each["role"] != "system" for each in before + learnt):
        before = _turns(record, "system", "system") + before
    answers = [i for i, each in enumerate(learnt, len(before)) if i and _is_answer(each)]
    options = _decoded(record, "chat_template_kwargs", dict) | {"tools": _decoded(record, "tools", list) or None}
    plain = not any(isinstance(record[name], list) or is_written(record[name]) for name in fields)
    continued = fields == ("prompt", "completion") and len(before + learnt) == 2 and plain
    return Conversation(before + learnt, answers, options, continued, _list_unused(record, fields, before + learnt))


def _normalize_record(given: Mapping[str, Any], fields: tuple[str, ...]) -> dict[str, Any]:
    """Return a record in a form that does not depend on its file format: without NaN, and with JSON text decoded."""
    record = {folded(name): value for name, value in given.items() if not _is_missing(value)}
    if fields[-1] in map(folded, given):
        record.setdefault(fields[-1], "")  # no answer, as with an empty cell of a CSV file
    for field in record.keys() & fields:
        if len(fields) == 1 or isinstance(record[field], list) or is_written(record[field]):
            record[field] = [_normalize_message(message) for message in _decoded(record, field, list)]
    record["tools"] = [decode_json(tool) for tool in _decoded(record, "tools", list)]
    return record


def _normalize_message(given: Any) -> Any:
    if not isinstance(given, dict):
        return given
    message = {key: value for key, value in given.items() if not _is_missing(value)}
    if calls := normalize_calls(message.pop("tool_calls", None)):  # templates take even an empty list for a call
        message["tool_calls"] = calls
    return message


def _is_missing(value: Any) -> bool:
    return value is None or (isinstance(value, float) and math.isnan(value))


def _list_unused(record: Mapping[str, Any], fields: tuple[str, ...], messages: list[Message]) -> tuple[str, ...]:
    """Return the optional fields for which a format has no place, and a `system` that the messages override."""
    used = {*fields, "tools", "chat_template_kwargs"}
    if len(fields) > 1:
        used |= {"history", *_list_inputs(fields[0])}
    system = record.get("system")
    if not isinstance(system, str) or any(message["content"] == system for message in messages):
        used.add("system")
    return tuple(name for name in OPTIONAL if name not in used and record.get(name))


def _list_inputs(prompt_field: str) -> list[str]:
    """Return the fields that are appended to a prompt. One that is called `prompt` is complete."""
    return [name for name in INPUTS if prompt_field not in (name, "prompt")]


def is_written(value: Any) -> bool:
    """Return whether a value is a list of messages as JSON text, as in a CSV file."""
    return isinstance(value, str) and bool(WRITTEN.match(value)) and bool(ROLE.search(value))


def asked(given: Any) -> Conversation:
    """Return a record, or a list of messages, without its last answer, which it may lack; raises as `parsed`."""
    record = dict(given) if isinstance(given, Mapping) else {"messages": given}
    blank = {fields[1]: "" for fields in FORMATS + AMBIGUOUS if len(fields) > 1}
    if (fields := format_of(record) or format_of(record := record | blank)) is None:
        raise ValueError("has none of the fields messages, prompt and instruction; add one")
    found = parsed(record, fields)
    answered = len(found.messages) > 1 and found.messages[-1]["role"] == ASSISTANT
    return found._replace(messages=found.messages[:-1] if answered else found.messages, answers=[])


def _is_answer(message: Message) -> bool:
    said = message["content"].strip() or message.get("tool_calls")
    return bool(message["role"] == ASSISTANT and said and message.get("weight", 1))


def _prompt(record: Mapping[str, Any], field: str) -> list[Message]:
    """Return the messages before an answer: earlier turns, and the prompt followed by its input."""
    pairs = _decoded(record, "history", list)
    if not all(isinstance(pair, list) and len(pair) == 2 for pair in pairs):
        raise ValueError("has a history that is no list of pairs [prompt, answer]; correct or rename the field")
    earlier = [{"role": role, "content": pair[i]} for pair in pairs for i, role in enumerate(("user", ASSISTANT))]
    found = _messages(earlier, "history") + _turns(record, field, "user")
    for more in (_text(record.get(name, ""), name) for name in _list_inputs(field)):
        if found and more.strip():
            found[-1]["content"] += f"\n\n{more}"
    return found


def _turns(record: Mapping[str, Any], field: str, role: str) -> list[Message]:
    value = _decoded(record, field, list) if is_written(record[field]) else record[field]
    return _messages(value if isinstance(value, list) else [{"role": role, "content": value}], field)


def _messages(given: list[Any], field: str) -> list[Message]:
    found = []
    for number, each in enumerate(given, 1):
        own = {key: value for key, value in each.items() if value is not None} if isinstance(each, dict) else {}
        role, content = own.pop("role", own.pop("from", None)), own.pop("content", own.pop("value", None))
        if role is None or (content is None and not own.get("tool_calls")):
            like = '{"role": "user", "content": "Hello"}'
            raise ValueError(f"lacks the role or the content in item {number} of {field}; write it like {like}")
        if (known := ROLES.get(folded(role), folded(role))) not in KNOWN:
            raise ValueError(f"has the role {role} in item {number} of {field}; choose one of {listed(KNOWN)}")
        found.append(own | {"role": known, "content": _text("" if content is None else content, field)})
    return found


def _text(value: Any, field: str) -> str:
    """Return a string, a number, or a list of text parts as text."""
    if isinstance(value, list) and all(isinstance(part, dict) and isinstance(part.get("text"), str) for part in value):
        value = "".join(part["text"] for part in value)
    if not isinstance(value, str | int | float):
        raise ValueError(f"has content in {field} that is no text; write it as a string, or remove the record")
    return str(value).encode(errors="replace").decode()


def _decoded(record: Mapping[str, Any], field: str, kind: type) -> Any:
    """Return a field's list or object, which a table may hold as JSON text; an empty one if it is missing."""
    value = record.get(field) or kind()
    try:
        value = json.loads(value) if isinstance(value, str) else value
    except ValueError, RecursionError:
        value = None
    if not isinstance(value, kind):
        raise ValueError(f"has no JSON {'list' if kind is list else 'object'} in {field}; correct or rename the field")
    return value
