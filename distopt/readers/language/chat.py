"""A conversation as the tokens of a chat template, and which of them belong to its answers."""

import re
from datetime import date
from functools import lru_cache
from itertools import chain
from typing import Any, NamedTuple

import numpy as np

from distopt.datasets.transforms.tokenizer import Tokenizer
from distopt.readers.language.conversations import ASSISTANT, Conversation, Message
from distopt.readers.language.omissions import METADATA, find_omissions
from distopt.readers.language.tool_calls import CallForm, choose_form
from distopt.system.files.untrusted import reason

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
QUESTION = {"role": "user", "content": "?"}  # with ANSWER, a probe of how a template behaves
ANSWER = {"role": ASSISTANT, "content": "probed_answer"}


class Sample(NamedTuple):
    """A conversation as tokens."""

    ids: np.ndarray
    learnt: np.ndarray  # for each token, whether it belongs to an answer or ends its turn
    omissions: set[str]  # the parts of the conversation that the template leaves out


class Chat(NamedTuple):
    """A tokenizer with a template. Its methods raise ValueError if the template refuses a conversation."""

    tokenizer: Tokenizer
    template: str

    @classmethod
    def suiting(cls, tokenizer: Tokenizer, first: Conversation) -> "Chat":
        """Return the model's own template, unless it has none or a prompt is formatted already."""
        if first.continued and (not tokenizer.template or tokenizer.has_special(first.messages[0]["content"])):
            return cls(tokenizer, JOINED)
        start = "{{ bos_token }}" if tokenizer.start else ""
        return cls(tokenizer, tokenizer.template or start + HEADINGS)

    def encoded(self, conversation: Conversation) -> Sample:
        """Return the tokens, and for each whether it is learnt: the answers, with the tokens that end their turns.

        The text is tokenized as a whole, and a token that reaches from the prompt into the answer is learnt.
        """
        if not conversation.answers:
            return Sample(np.empty(0, np.int32), np.empty(0, bool), set())
        text, answers = self._marked(self._convert_calls(conversation))
        learnt_texts = {i: "".join(text[start:end] for start, end in spans) for i, spans in answers.items()}
        omissions = find_omissions(conversation, text, learnt_texts)
        ids, (starts, ends) = self.tokenizer.located(text)
        learnt = np.zeros(len(ids), bool)
        for start, end in chain.from_iterable(answers.values()):
            learnt |= (ends > start) & (starts < end)
        if self.template != JOINED:
            return Sample(np.array(ids, np.int32), learnt, omissions)
        begin, stop = [*self.tokenizer.start], [self.tokenizer.end]
        begin, stop = begin * (ids[: len(begin)] != begin), stop * (ids[-1:] != stop)
        learnt = np.pad(learnt, (len(begin), len(stop)), constant_values=(False, True))
        return Sample(np.array(begin + ids + stop, np.int32), learnt, omissions)

    def prompt(self, conversation: Conversation, context: int) -> list[int]:
        """Return the last tokens before the next answer."""
        if self.template == JOINED:
            return self.tokenizer.prompt("".join(each["content"] for each in conversation.messages), context)
        conversation = self._convert_calls(conversation)
        text, _ = self._rendered(conversation.messages, conversation.options, add_generation_prompt=True)
        return self.tokenizer.encode([text])[0][-context:]

    def find_turn_end(self) -> str | None:
        """Return the text that is learnt after an answer, without spaces; None if the template does not show it."""
        try:
            text, answers = self._marked(Conversation([QUESTION, ANSWER], [1], {}))
        except ValueError:
            return None
        _, answer, ending = "".join(text[start:end] for start, end in answers[1]).rpartition(ANSWER["content"])
        return ending.strip() if answer else None

    def _convert_calls(self, conversation: Conversation) -> Conversation:
        """Return a conversation with its tool calls in the form that the template takes."""
        messages = [
            _find_call_form(self).convert_message(message) if "tool_calls" in message else message
            for message in conversation.messages
        ]
        return conversation._replace(messages=messages)

    def _marked(self, conversation: Conversation) -> tuple[str, dict[int, list[Span]]]:
        """Return the text, and what is learnt of it for each answer.

        Templates such as GLM's write nothing after an answer. Their models stop with the next turn's first token.
        """
        text, answers = self._locate_answers(conversation)
        if not _leaves_turns_open(self):
            return text, answers
        if len(conversation.messages) - 1 in answers:
            next_role = "tool" if conversation.messages[-1].get("tool_calls") else "user"
            text += _find_opening(self, next_role) or _find_opening(self, "user")
        for spans in filter(None, answers.values()):
            start, end = spans[-1]
            spans[-1] = start, end + self.tokenizer.find_marker_end(text[end:])
        return text, answers

    def _locate_answers(self, conversation: Conversation) -> tuple[str, dict[int, list[Span]]]:
        """Return the text as the template writes it, and where each answer is."""
        if self.template == JOINED:
            if not conversation.continued:
                raise ValueError("is a conversation, and the first record is two strings; give all one format")
            prompt, completion = (each["content"] for each in conversation.messages)
            return prompt + completion, {1: [(len(prompt), len(prompt + completion))]}
        tagged = bool(GENERATION.search(self.template))
        text, own = self._rendered(conversation.messages, conversation.options, return_assistant_tokens_mask=tagged)
        answers = {}
        for i in conversation.answers:
            start, end = self._span(conversation, i, text)
            answers[i] = [(a, b) for a, b in own if a < end and start < b] if tagged else [(start, end)]
        return text, answers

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
        if PLACEHOLDER not in other and replaced[i].pop("tool_calls", None):  # it writes calls in place of the content
            other = written(replaced + messages[i + 1 :])
        start = _shared(text, other)
        if (place := other.find(PLACEHOLDER, start)) < 0:
            raise ValueError(f"has message {i + 1}, which the chat template leaves out; remove it")
        fields = {name for name, value in messages[i].items() if value and isinstance(value, str)} - {*METADATA}
        if fields - {"content"}:  # reasoning precedes the content
            blanked = messages[i] | dict.fromkeys(fields, PLACEHOLDER)
            start = min(start, _shared(text, written([*messages[:i], blanked, *messages[i + 1 :]])))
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
        return found[0][0].encode(errors="replace").decode(), found[1][0] if found[1] else []

    def render_probe(self, messages: list[Message], **options: Any) -> str:
        """Return the text of messages; empty if the template refuses them."""
        try:
            return self._rendered(messages, options)[0]
        except ValueError:
            return ""


@lru_cache(maxsize=4)
def _find_call_form(chat: Chat) -> CallForm:
    return choose_form(lambda answer, tools: chat.render_probe([QUESTION, answer], tools=tools))


@lru_cache(maxsize=4)
def _leaves_turns_open(chat: Chat) -> bool:
    """Return whether a template writes nothing but spaces after an answer."""
    return chat.render_probe([QUESTION, ANSWER]).rstrip().endswith(ANSWER["content"])


@lru_cache(maxsize=8)
def _find_opening(chat: Chat, role: str) -> str:
    """Return the token with which a template opens the turn of a role after an answer; empty if it has none."""
    spaces = chat.render_probe([QUESTION, ANSWER]).partition(ANSWER["content"])[2]
    following = chat.render_probe([QUESTION, ANSWER, QUESTION | {"role": role}]).partition(ANSWER["content"])[2]
    return following[: chat.tokenizer.find_marker_end(following)].removeprefix(spaces)


def _shared(one: str, other: str) -> int:
    """Return the length of the common prefix."""
    return next((i for i, (a, b) in enumerate(zip(one, other, strict=False)) if a != b), min(len(one), len(other)))
