"""Documents by user, as in federated language modelling: no block holds the text of two users."""

from collections import defaultdict
from collections.abc import Mapping
from itertools import repeat
from typing import Any

import numpy as np

from distopt.datasets.cells import folded
from distopt.datasets.dataset import SEPARATOR, Samples
from distopt.datasets.notes import Notes
from distopt.datasets.raw import RawSamples
from distopt.datasets.spec import InputFile
from distopt.datasets.transforms.tokenizer import Tokenizer
from distopt.errors import DataError
from distopt.readers.language.sequences import collect_sequences
from distopt.readers.tabular import rows
from distopt.readers.tabular.options import TableSpec
from distopt.records import BYTES
from distopt.system.files.untrusted import need

ROOM = 8  # bytes of memory for a byte of text, while blocks are made


def read(columns: Mapping[InputFile, str], spec: TableSpec, tokenizer: Tokenizer | None, notes: Notes) -> RawSamples:
    """Return each user's documents, from one column of each file, in blocks; padding has the weight 0.

    Raises:
        DataError: a file cannot be read, or a document lacks its user.
    """
    parts, users = zip(*(_read_blocks(file, columns[file], spec, tokenizer) for file in spec.files), strict=True)
    notes.describe(
        f"{spec.file.path}: the documents of each {spec.key} in the column {columns[spec.file]} are joined, and "
        f"cut into blocks of {spec.context} {f'tokens of {tokenizer.model}' if tokenizer else 'bytes'}"
    )
    raw = collect_sequences(parts, users, tokenizer.vocabulary if tokenizer else BYTES, spec, notes)
    return raw._replace(holdout=raw.holdout._replace(from_end=True))


def _read_blocks(file: InputFile, column: str, spec: TableSpec, tokenizer: Tokenizer | None) -> tuple[Samples, Any]:
    """Return blocks with their weights, and the user of each."""
    users, name, texts = rows.keys(file, spec), folded(column), defaultdict(list)
    owned = zip(repeat("") if users is None else users.tolist(), rows.records(file, spec, [name]), strict=False)
    for number, (user, record) in enumerate(owned, 1):
        text = b"" if record.get(name) is None else str(record[name]).encode(errors="replace")
        if SEPARATOR in text:
            told = f"record {number:,} holds a byte 0, which separates documents"
            raise DataError(f"{file.setting}: {told}; remove it")
        if text:
            texts[user].append(text)
    if not texts:
        raise DataError(f"{file.setting}: the column {column} is empty; choose another dataset.text")
    with file.reading():
        need(ROOM * sum(spec.context + sum(map(len, own)) for own in texts.values()), "dividing it by user")
    blocks, weights = zip(*(_blocks(own, spec.context, tokenizer) for own in texts.values()), strict=True)
    owners = None if users is None else np.repeat([*texts], [*map(len, blocks)])
    return (np.concatenate(blocks), np.concatenate(weights)), owners


def _blocks(documents: list[bytes], context: int, tokenizer: Tokenizer | None) -> tuple[np.ndarray, np.ndarray]:
    """Return the blocks of one user, as `cut_blocks` makes them, but with every document ended and nothing dropped."""
    tokens, end = np.frombuffer(bytes([SEPARATOR]).join(documents), np.uint8), SEPARATOR
    if tokenizer:
        tokens, end = tokenizer.stream(tokens), tokenizer.end
    padded = np.concatenate([tokens, [end], np.full(context, -1)], dtype=np.int32)
    if tokenizer and tokenizer.start:
        blocks = tokenizer.blocks(padded, context)
    else:
        blocks = np.lib.stride_tricks.sliding_window_view(padded, context + 1)[::context]
    weights = blocks[:, 1:] >= 0
    if not tokenizer:
        weights &= blocks[:, :-1] != SEPARATOR
    kept = weights.any(axis=1)
    return np.where(blocks < 0, end, blocks)[kept].astype(tokens.dtype), weights[kept].astype(np.uint8)
