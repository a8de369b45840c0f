"""Finds what a chat template leaves out, by looking for each part of a conversation in the text that it wrote."""

import json
import re
from collections.abc import Mapping
from typing import Any

from distopt.readers.language.conversations import ASSISTANT, Conversation, Message
from distopt.readers.language.tool_calls import decode_json, get_function

TOOL_CALLS = "the tool_calls of an answer"
METADATA = ("role", "name", "id", "weight")  # fields of a message that are no part of what it says
PIECE = re.compile(r"\w+|\S")


def find_omissions(conversation: Conversation, text: str, learnt: Mapping[int, str]) -> set[str]:
    """Return descriptions of the parts of a conversation that its text lacks.

    Args:
        conversation: has at least one answer.
        text: all that the template wrote.
        learnt: by the position of each answer, the part of the text that is learnt for it.
    """
    omissions, last = set(), conversation.answers[-1]
    for position, message in enumerate(conversation.messages[: last + 1]):
        for field, value in _select_required(message, is_last=position == last).items():
            if not _occurs(value, learnt.get(position, text)):
                owner = "an answer" if position in learnt else f"a message of the role {message['role']}"
                omissions.add(f"the {field} of {owner}")
    if tools := conversation.options.get("tools"):
        prompt = text
        for answer in learnt.values():
            prompt = prompt.replace(answer, "", 1)
        if not all(str(get_function(tool).get("name", "")) in prompt for tool in tools):
            omissions.add("the tools")
    return omissions


def _select_required(message: Message, *, is_last: bool) -> dict[str, Any]:
    """Return by field what must be written. Templates remove the reasoning of earlier answers on purpose."""
    if is_last:
        required = {field: value for field, value in message.items() if isinstance(value, str | list | dict)}
        required["content"] = message["content"].lstrip().removeprefix("<think>")  # a generation prompt may have it
    elif message["role"] == ASSISTANT:
        required = {"content": message["content"].rpartition("</think>")[2]}
    else:
        required = {"content": message["content"]}
    if isinstance(calls := message.get("tool_calls"), list):
        required["tool_calls"] = [_list_call_parts(get_function(call)) for call in calls]
    return {field: value for field, value in required.items() if field not in METADATA}


def _list_call_parts(function: Mapping[str, Any]) -> list[Any]:
    """Return name and arguments. A call without `arguments` may have them under another key, so all of it counts."""
    if arguments := function.get("arguments"):
        return [function.get("name"), decode_json(arguments)]
    return [value for key, value in function.items() if key not in ("id", "type")]


def _occurs(value: Any, text: str) -> bool:
    """Return whether a text has all strings and numbers of a value, whatever spaces and escapes it adds or removes."""
    if isinstance(value, dict):
        return _occurs(list(value.values()), text)
    if isinstance(value, list):
        return all(_occurs(item, text) for item in value)
    if value is None or isinstance(value, bool):  # each template spells these in its own way
        return True
    if isinstance(value, float) and json.dumps(value) in text:  # NaN and Infinity
        return True
    string = str(value).encode(errors="replace").decode().strip()
    if string in text or json.dumps(string)[1:-1] in text or json.dumps(string, ensure_ascii=False)[1:-1] in text:
        return True
    end = 0
    for piece in PIECE.findall(string):
        if (start := text.find(piece, end)) < 0:
            return False
        end = start + len(piece)
    return True
