"""A conversation as the tokens of a chat template, and which of them belong to its answers."""

import re
from datetime import date
from typing import Any, NamedTuple

import numpy as np

from distopt.datasets.conversations import Conversation, Message
from distopt.datasets.tokenizer import Tokenizer
from distopt.files.untrusted import reason

Span = tuple[int, int]  # of characters
#: the template of a model that has none, with Alpaca's headings
HEADINGS = (
    "{% for message in messages %}"
    "{% if message.tool_calls %}{{ raise_exception('tool calls need a model with a chat template') }}{% endif %}"
    "{% if message.role == 'assistant' %}{{ '### Response:\\n' + message.content + eos_token }}"
    "{% elif message.role == 'system' %}{{ message.content + '\\n\\n' }}"
    "{% else %}{{ '### Instruction:\\n' + message.content + '\\n\\n' }}{% endif %}"
    "{% endfor %}"
    "{% if add_generation_prompt %}{{ '### Response:\\n' }}{% endif %}"
)
JOINED = ""  # in place of a template: a completion follows its prompt directly
TODAY = date(2025, 1, 1)  # for templates that mention the date, so that a run can be repeated on another day
GENERATION = re.compile(r"\{%-?\s*generation\s*-?%\}")  # the tag by which a template marks answers itself
PLACEHOLDER = "\ue000"  # a private character, which stands in for an answer


class Chat(NamedTuple):
    """A tokenizer with a template. Its methods raise ValueError if the template refuses a conversation."""

    tokenizer: Tokenizer
    template: str

    @classmethod
    def suiting(cls, tokenizer: Tokenizer, first: Conversation) -> "Chat":
        """Return the model's own template, unless it has none or a prompt is formatted already."""
        if first.continued and (not tokenizer.template or tokenizer.has_special(first.messages[0]["content"])):
            return cls(tokenizer, JOINED)
        return cls(tokenizer, tokenizer.template or "{{ bos_token }}" * bool(tokenizer.start) + HEADINGS)

    def encoded(self, conversation: Conversation) -> tuple[np.ndarray, np.ndarray]:
        """Return the tokens, and for each whether it is learnt: the answers, with the tokens that end their turns.

        The text is tokenized as a whole, and a token that reaches from the prompt into the answer is learnt.
        """
        text, spans = self._marked(conversation)
        ids, (starts, ends) = self.tokenizer.located(text)
        learnt = np.zeros(len(ids), bool)
        for start, end in spans:
            learnt |= (ends > start) & (starts < end)
        if self.template != JOINED:
            return np.array(ids, np.int32), learnt
        begin, stop = [*self.tokenizer.start], [self.tokenizer.end]
        begin, stop = begin * (ids[: len(begin)] != begin), stop * (ids[-1:] != stop)
        learnt = np.pad(learnt, (len(begin), len(stop)), constant_values=(False, bool(spans)))
        return np.array(begin + ids + stop, np.int32), learnt

    def prompt(self, conversation: Conversation, context: int) -> list[int]:
        """Return the last tokens before the next answer."""
        if self.template == JOINED:
            return self.tokenizer.prompt("".join(each["content"] for each in conversation.messages), context)
        text, _ = self._rendered(conversation.messages, conversation.options, add_generation_prompt=True)
        return self.tokenizer.encode([text])[0][-context:]

    def _marked(self, conversation: Conversation) -> tuple[str, list[Span]]:
        """Return the text, and where its answers are."""
        if not conversation.answers:
            return "", []
        if self.template == JOINED:
            if not conversation.continued:
                raise ValueError("is a conversation, and the first record is two strings; give all one format")
            prompt, completion = (each["content"] for each in conversation.messages)
            return prompt + completion, [(len(prompt), len(prompt + completion))]
        tagged = bool(GENERATION.search(self.template))
        text, own = self._rendered(conversation.messages, conversation.options, return_assistant_tokens_mask=tagged)
        spans = [self._span(conversation, i, text) for i in conversation.answers]
        return text, [(a, b) for a, b in own if any(a < end and start < b for start, end in spans)] if tagged else spans

    def _span(self, conversation: Conversation, i: int, text: str) -> Span:
        """Return where an answer is: from the end of the generation prompt before it to the end of its turn.

        Some templates write a turn differently once others follow, for example without its reasoning. There the answer
        is found by replacing it.
        """

        def written(some: list[Message], **how: bool) -> str:
            return self._rendered(some, conversation.options, **how)[0]

        messages = conversation.messages
        before = written(messages[:i], add_generation_prompt=True)
        through = text if i + 1 == len(messages) else written(messages[: i + 1])
        if text.startswith(before) and text.startswith(through):
            return len(before), len(through)
        replaced = [*messages[:i], messages[i] | {"content": PLACEHOLDER}]
        other = written(replaced + messages[i + 1 :])
        start = _shared(text, other)
        if (place := other.find(PLACEHOLDER, start)) < 0:
            raise ValueError(f"has message {i + 1}, which the chat template leaves out; remove it")
        rest = other[place + 1 :]
        closing = _shared(rest, written(replaced).rpartition(PLACEHOLDER)[2])
        end = len(text) - len(rest) + closing
        _, (starts, ends) = self.tokenizer.located(text)
        end = starts[(starts < end) & (end < ends)].min(initial=end)  # two special tokens may begin alike
        return len(before) if text.startswith(before) else start, int(end)

    def _rendered(self, messages: list[Message], options: dict[str, Any], **how: bool) -> tuple[str, list[Span]]:
        from transformers.utils.chat_template_utils import render_jinja_template  # in a sandbox, and without torch

        dated = "{% macro strftime_now(form) %}{{ _dates.get(form, _today) }}{% endmacro %}\n"
        forms = re.findall(r"""strftime_now\(\s*["'](.*?)["']""", self.template)
        dates = {"_dates": {form: TODAY.strftime(form) for form in forms}, "_today": TODAY.isoformat()}
        variables = dict(self.tokenizer.special) | options | dates | how
        try:
            template = dated * ("strftime_now" in self.template) + self.template
            found: Any = render_jinja_template([messages], chat_template=template, **variables)
        except Exception as error:  # a template may fail in any way
            remedy = "correct or remove it" + ", or set adapter.chat_template=false" * bool(self.tokenizer.template)
            raise ValueError(f"is refused by the chat template ({reason(error)}); {remedy}") from None
        return found[0][0], found[1][0] if found[1] else []


def _shared(one: str, other: str) -> int:
    """Return the length of the common prefix."""
    return next((i for i, (a, b) in enumerate(zip(one, other, strict=False)) if a != b), min(len(one), len(other)))
