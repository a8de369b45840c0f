"""Tool calls: from the forms that files have to a normal one, and from there to the form that a template takes."""

import json
from collections.abc import Callable
from itertools import product
from typing import Any, NamedTuple

Call = dict[str, Any]
EXAMPLE = '[{"type": "function", "function": {"name": "add", "arguments": {"a": 1}}}]'


class CallForm(NamedTuple):
    """How a chat template takes a message with tool calls. The default is the convention of transformers."""

    unwrapped: bool = False  # name and arguments are not inside a `function`
    null_content: bool = False  # a message without text has the content None
    text_arguments: bool = False  # arguments are JSON text

    def convert_message(self, message: dict[str, Any]) -> dict[str, Any]:
        """Return a message with normalized calls in this form."""
        calls = []
        for call in message["tool_calls"]:
            function = dict(call["function"])
            if self.text_arguments and not isinstance(function["arguments"], str):
                function["arguments"] = json.dumps(function["arguments"], ensure_ascii=False, default=str)
            calls.append(call | (function if self.unwrapped else {"function": function}))
        content = None if self.null_content and not message["content"] else message["content"]
        return message | {"content": content, "tool_calls": calls}


def choose_form(render: Callable[[dict[str, Any], list[Any]], str]) -> CallForm:
    """Return the first form in which a template writes a call, with arguments neither quoted nor as a Python dict.

    Args:
        render: from an answer and the definitions of tools to the template's text, which is empty if it fails.
    """
    arguments = {"key": "probed_value"}
    call = {"id": "call00001", "type": "function", "function": {"name": "f", "arguments": arguments}}
    parameters = {"type": "object", "properties": {"key": {"type": "string", "description": ""}}, "required": ["key"]}
    tool = {"type": "function", "function": {"name": "f", "description": "", "parameters": parameters}}
    misspellings = repr(arguments), json.dumps(json.dumps(arguments))
    for flags in product((False, True), repeat=len(CallForm._fields)):
        form = CallForm(*flags)
        text = render(form.convert_message({"role": "assistant", "content": "", "tool_calls": [call]}), [tool])
        if arguments["key"] in text and not any(misspelling in text for misspelling in misspellings):
            return form
    return CallForm()


def normalize_calls(calls: Any) -> list[Call]:
    """Return the `tool_calls` of a message in the form of `EXAMPLE`; raises ValueError with a remedy."""
    calls = decode_json(calls) or []
    return [_normalize_call(call) for call in (calls if isinstance(calls, list) else [calls])]


def decode_json(value: Any) -> Any:
    """Return the object or list that a text holds as JSON, even if it was encoded twice; any other value as it is."""
    decoded = value
    while isinstance(decoded, str):
        try:
            decoded = json.loads(decoded, strict=False)
        except ValueError, RecursionError:
            return value
    return decoded if isinstance(decoded, dict | list | None) else value


def get_function(item: Any) -> dict[str, Any]:
    """Return the part of a call, or of a tool's definition, that has its name; files may leave out the wrapper."""
    function = (item.get("function") or item) if isinstance(item, dict) else None
    return function if isinstance(function, dict) else {}


def _normalize_call(call: Any) -> Call:
    call = decode_json(call)
    function = get_function(call)
    if not isinstance(function.get("name"), str):
        raise ValueError(f"has a tool call without a name; write tool_calls like {EXAMPLE}")
    wrapper = {key: value for key, value in call.items() if value is not None}
    if function is call:
        function = {key: wrapper.pop(key) for key in list(wrapper) if key not in ("id", "index", "type")}
    arguments = decode_json(function.get("arguments"))
    wrapper.setdefault("type", "function")
    return wrapper | {"function": function | {"arguments": {} if arguments in (None, "") else arguments}}
