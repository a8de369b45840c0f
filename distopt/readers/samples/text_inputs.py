"""Prompts for a language model and texts for a classifier, as tokens like those of training. All raise DataError."""

import json
from collections.abc import Mapping
from typing import Any

import numpy as np
import pandas as pd

from distopt.datasets.transforms.tokenizer import Tokenizer
from distopt.errors import DataError
from distopt.readers.language import conversations
from distopt.readers.language.chat import Chat
from distopt.readers.samples.inputs import WHAT
from distopt.records import BYTES


def tokens(
    samples: Any, context: int, vocabulary: int, tokenizer: Tokenizer | None = None
) -> tuple[np.ndarray, np.ndarray]:
    """Return blocks with the last `context` tokens of each sequence, padded at the end, and where each one ends."""
    single = isinstance(samples, str | bytes) or (len(samples) > 0 and isinstance(samples[0], int | np.integer))
    rows = [_sequence(each, context, vocabulary, tokenizer)[-context:] for each in ([samples] if single else samples)]
    blocks = np.zeros((len(rows), context + 1), np.int32)
    for block, row in zip(blocks, rows, strict=True):
        block[: len(row)] = row
    return blocks, np.array([len(row) - 1 for row in rows], np.int64)


def prompts(samples: Any, chat: Chat, context: int) -> Any:
    """Return records and lists of messages as the tokens before their last answer; other samples as they are."""

    def is_record(given: Any) -> bool:
        first = given[0] if isinstance(given, list) and given else None
        return isinstance(given, Mapping) or (isinstance(first, Mapping) and bool(first.keys() & {"role", "from"}))

    if isinstance(
        samples, pd.DataFrame | pd.Series
    ):  # a table or its column, in which lists may be arrays and gaps are NaN
        samples = json.loads(samples.to_json(orient="records"))
    samples = [samples] if is_record(samples) else samples
    if not isinstance(samples, list | tuple):
        return samples
    found = []
    for number, each in enumerate(samples, 1):
        try:
            found.append(chat.prompt(conversations.asked(each), context) if is_record(each) else each)
        except ValueError as error:
            raise DataError(f"{WHAT}: record {number:,} {error}") from None
    return found


def _sequence(given: Any, context: int, vocabulary: int, tokenizer: Tokenizer | None) -> np.ndarray:
    if tokenizer and isinstance(given, str):
        given = tokenizer.prompt(given, context)
    if isinstance(given, str | bytes):
        if vocabulary != BYTES:
            raise DataError(f"{WHAT}: are text, and the model learnt from tokens; give those of its tokenizer")
        given = np.frombuffer(given.encode() if isinstance(given, str) else given, np.uint8)
    found = np.asarray(given)
    if (
        found.ndim != 1
        or not len(found)
        or found.dtype.kind not in "iu"
        or found.min() < 0
        or found.max() >= vocabulary
    ):
        raise DataError(f"{WHAT}: each needs at least one token, and tokens are integers from 0 to {vocabulary - 1}")
    return found
