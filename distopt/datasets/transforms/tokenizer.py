"""A pretrained model's tokenizer, which turns the text of a data set into that model's tokens."""

from collections.abc import Iterator, Sequence
from functools import lru_cache
from itertools import islice
from typing import Any, NamedTuple

import numpy as np

from distopt.datasets.dataset import SEPARATOR
from distopt.datasets.mapped import Rowed
from distopt.errors import DataError
from distopt.records import PADDING

PIECE, AT_ONCE = 1 << 16, 64  # bytes of a long text that are encoded as one, and pieces in one call
TEXTS_AT_ONCE = 4096
LONGEST = 1024  # tokens of a block with dataset.context=auto
UNLIMITED = 2**31 - 1  # tokens; a model without a limit declares a larger one than the tokenizers library takes


class Tokenizer(NamedTuple):
    """How a model reads text."""

    model: str  # its name, for messages
    task: str | None  # causal_lm or classification; None: the data decide
    tokenizer: str  # in the JSON of the tokenizers library
    vocabulary: int  # of the model, which may have more entries than the tokenizer
    context: int  # most tokens of a sample
    end: int  # the token between two documents
    start: tuple[int, ...] = ()  # what the tokenizer puts before a text: usually BOS, or nothing
    labels: tuple[str, ...] = ()  # of the outputs of a pretrained classifier
    template: str | None = ""  # its chat template, if it has one; None: instruction records are not recognized
    special: tuple[tuple[str, str], ...] = ()  # the text of each special token by its name, such as eos_token

    def length(self, given: int | str) -> int:
        """Return the tokens of a block for a `dataset.context`; raises DataError if the model cannot read them."""
        context = min(self.context, LONGEST) if isinstance(given, str) else given
        if context > self.context:
            raise DataError(f"dataset.context={context}: {self.model} reads at most {self.context} tokens; set that")
        if context < len(self.start):
            raise DataError(f"dataset.context={context}: {self.model} begins with {len(self.start)} tokens; set more")
        return context

    def encode(self, texts: Sequence[str]) -> list[list[int]]:
        """Return the tokens of texts, without special ones."""
        return [each.ids for each in _backend(self.tokenizer, None).encode_batch_fast(texts, add_special_tokens=False)]

    def located(self, text: str) -> tuple[list[int], np.ndarray]:
        """Return the tokens of a text, and the characters at which they start and end, shape (2, tokens)."""
        found = _backend(self.tokenizer, None).encode(text, add_special_tokens=False)
        return found.ids, np.array(found.offsets, int).reshape(-1, 2).T

    def decode(self, tokens: np.ndarray) -> str:
        """Return the text of tokens, with special ones."""
        return str(_backend(self.tokenizer, None).decode(tokens.tolist(), skip_special_tokens=False))

    def has_special(self, text: str) -> bool:
        """Return whether a text spells out a special token."""
        added = _backend(self.tokenizer, None).get_added_tokens_decoder().values()
        return any(each.special and each.content in text for each in added)

    def find_marker_end(self, text: str) -> int:
        """Return where the added token, such as `<|user|>`, ends with which a text begins after any spaces; else 0."""
        stripped = text.lstrip()
        added = _backend(self.tokenizer, None).get_added_tokens_decoder().values()
        lengths = [len(token.content) for token in added if stripped.startswith(token.content)]
        return len(text) - len(stripped) + max(lengths) if lengths else 0

    def prompt(self, text: str, context: int) -> list[int]:
        """Return `start` and the last tokens of a text, at most `context` in all."""
        tokens = self._unstarted(self.encode([text])[0])
        return [*self.start, *tokens[max(0, len(tokens) + len(self.start) - context) :]]

    def _unstarted(self, tokens: list[int]) -> list[int]:
        """Return tokens without a `start` that their text spells out, as chat templates do."""
        return tokens[len(self.start) :] if tuple(tokens[: len(self.start)]) == self.start else tokens

    def blocks(self, tokens: np.ndarray, context: int) -> np.ndarray:
        """Return a stream in blocks of `context` + 1 tokens, of which each begins with one `start`."""
        size, firsts, first = len(self.start), [], 0
        width = context + 1 - size
        while (first := first + size * (tuple(tokens[first : first + size]) == self.start)) + width <= len(tokens):
            firsts.append(first)
            first += width
        found = np.empty((len(firsts), context + 1), tokens.dtype)
        found[:, :size] = self.start
        for block, first in zip(found, firsts, strict=True):
            block[size:] = tokens[first : first + width]
        return found

    def encode_truncated(self, texts: Sequence[str], context: int) -> tuple[list[np.ndarray], int]:
        """Return the tokens of each text of a classifier, with special ones, and how many texts have lost some."""
        rows, truncated = [], 0
        for first in range(0, len(texts), TEXTS_AT_ONCE):
            for each in _backend(self.tokenizer, context).encode_batch_fast(texts[first : first + TEXTS_AT_ONCE]):
                rows.append(np.array(each.ids[:context] or [self.end], np.int32))
                truncated += bool(each.overflowing)
        return rows, truncated

    def stream(self, content: Rowed) -> np.ndarray:
        """Return the tokens of a text in UTF-8, with `end` and `start` for each separator of documents."""
        dtype, pieces, found = np.min_scalar_type(self.vocabulary - 1), _pieces(content), []
        while some := [*islice(pieces, AT_ONCE)]:
            encoded = iter(self.encode([document for piece in some for document in piece]))
            for piece in some:
                joined = next(encoded)
                for document in islice(encoded, len(piece) - 1):
                    joined += [self.end, *self.start, *self._unstarted(document)]
                found.append(np.array(joined, dtype))
        return np.concatenate([np.empty(0, dtype), *found])


def pad_rows(rows: Sequence[np.ndarray], length: int) -> np.ndarray:
    """Return the tokens of texts as a classifier reads them, filled up with `PADDING`."""
    padded = np.full((len(rows), length), PADDING, np.int32)
    for target, row in zip(padded, rows, strict=True):
        target[: len(row)] = row
    return padded


def _pieces(content: Rowed) -> Iterator[list[str]]:
    """Yield a text in pieces, each split into its documents. A piece ends before a space that begins a word."""
    start = 0
    while start < len(content):
        piece = content[start : start + PIECE].tobytes()
        if start + len(piece) < len(content):
            piece = piece[: _border(piece)]
        yield piece.decode("utf-8", "replace").split(chr(SEPARATOR))
        start += len(piece)


def _border(piece: bytes) -> int:
    """Return the place of the last space between two words, or else the start of the last character."""
    place = len(piece) - 1
    while (place := piece.rfind(b" ", 1, place)) > 0:
        if not (piece[place - 1 : place].isspace() or piece[place + 1 : place + 2].isspace()):
            return place
    return next((i for i in range(len(piece) - 1, 0, -1) if piece[i] >> 6 != 0b10), len(piece))


@lru_cache(maxsize=4)
def _backend(serialized: str, context: int | None) -> Any:
    import tokenizers

    backend = tokenizers.Tokenizer.from_str(serialized)
    if context:
        backend.enable_truncation(min(context, UNLIMITED))
    return backend
