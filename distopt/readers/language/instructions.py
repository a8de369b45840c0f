"""Instruction tuning: each record of a table is one sample, of which only the answers count in the loss."""

import io
import json
from collections.abc import Iterator
from contextlib import closing
from importlib.metadata import version
from typing import Any, NamedTuple

import numpy as np

from distopt.datasets.cells import folded
from distopt.datasets.notes import Notes
from distopt.datasets.raw import RawSamples
from distopt.datasets.spec import InputFile
from distopt.datasets.transforms.tokenizer import Tokenizer
from distopt.errors import DataError, listed
from distopt.readers.joined import joined
from distopt.readers.language import conversations, lengths
from distopt.readers.language.chat import JOINED, Chat
from distopt.readers.language.omissions import TOOL_CALLS
from distopt.readers.language.sequences import collect_sequences
from distopt.readers.tabular import rows
from distopt.readers.tabular.frames import Frame
from distopt.readers.tabular.options import TableSpec, make_cache_key
from distopt.readers.tabular.roles import documents_in
from distopt.system.files import digest
from distopt.system.files.untrusted import need

Encoded = tuple[np.ndarray, np.ndarray]  # the tokens of a record, and whether each is learnt
FORM = "3"  # of the cached tokens; another one makes them anew
SHOWN = 60  # characters of the first record's prompt, and of its answer


class EncodedFile(NamedTuple):
    """The records of a file, untruncated, and what did not reach their tokens."""

    records: list[Encoded]
    omissions: dict[str, list[int]]  # for each part that the template leaves out, the indices of its records
    unused: list[str]  # fields
    turn_end: str | None  # see `Chat.find_turn_end`


def fields_of(frame: Frame, spec: TableSpec, *, ambiguous: bool = True) -> tuple[str, ...] | None:
    """Return the fields by which a table's rows are instruction records; None if they are not."""
    table = frame.table
    lists = [*frame.unread, *(name for name in frame.texts if any(map(conversations.is_written, table[name].head())))]
    names = [name for name in [*table, *frame.unread] if name in lists or not conversations.format_of([name])]
    return conversations.format_of(names, ambiguous=ambiguous and not documents_in(frame, spec.file, spec.options))


def read(spec: TableSpec, fields: tuple[str, ...], tokenizer: Tokenizer, notes: Notes) -> RawSamples:
    """Return records as blocks of tokens, padded at the end, with the weight 1 for each token of an answer.

    Raises:
        DataError: a file cannot be read, a record is malformed, or none has an answer within `dataset.context`.
    """
    with closing(_each(spec.file, spec, fields, lambda conversation: conversation)) as parsed:
        chat = Chat.suiting(tokenizer, next(parsed))
    spec = spec._replace(context=lengths.find_limit(spec, tokenizer))
    records, users, left_out = [], [], {}
    for file in spec.files:
        encoded = _encoded(file, spec, fields, chat)
        kept = _select_answered(encoded, file, spec, tokenizer.context, notes)
        records.append([encoded.records[i] for i in kept])
        keys = rows.keys(file, spec)
        users.append(None if keys is None else keys[kept])
        if unused := [name for name in encoded.unused if folded(name) != folded(spec.key or "")]:
            left_out[file] = unused

    counts = [min(spec.context, len(ids) - 1) for part in records for ids, _ in part]
    length = lengths.choose_length(counts, spec)
    with spec.file.reading():
        need(10 * length * sum(map(len, records)), f"padding its records to {length:,} tokens")
    parts = [_padded(part, length, tokenizer) for part in records]

    ending = f"; an answer ends with {encoded.turn_end!r}" if encoded.turn_end else ""
    notes.describe(
        f"{spec.file.path}: {len(records[0]):,} records of {' and '.join(fields)}, {_how(chat)}; the loss counts the "
        f"{parts[0][1].sum():,} tokens of their answers; samples are padded to {length:,} tokens{ending}"
    )
    notes.describe(_example(records[0][0], tokenizer))
    for file, unused in left_out.items():
        notes.describe(f"{file.path}: fields left out: {listed(unused)}")
    if encoded.turn_end == "":
        notes.faults.append(
            f"with the chat template of {tokenizer.model} no token that ends a turn is learnt, so the model does not "
            "learn to stop; set adapter.chat_template=false, or end the template's answers with eos_token"
        )
    raw = collect_sequences(parts, users, tokenizer.vocabulary, spec, notes)
    return raw._replace(assemble=lambda split: raw.assemble(split).encoded(chat_template=chat.template))


def _each(file: InputFile, spec: TableSpec, fields: tuple[str, ...], function: Any) -> Any:
    """Yield a function's result for each conversation of a file; an error names the record."""
    for number, record in enumerate(rows.records(file, spec, {*fields, *conversations.OPTIONAL}), 1):
        try:
            yield function(conversations.parsed(record, fields))
        except ValueError as error:
            raise DataError(f"{file.setting}: record {number:,} {error}") from None


def _encoded(file: InputFile, spec: TableSpec, fields: tuple[str, ...], chat: Chat) -> EncodedFile:
    """Return the records of a file, untruncated. They are cached, as templates are slow."""

    def parts() -> Iterator[Any]:
        ids, learnt, used = [], [], {*fields, *conversations.OPTIONAL}
        omissions: dict[str, list[int]] = {}
        samples = _each(file, spec, fields, lambda conversation: (chat.encoded(conversation), conversation.unused))
        for index, (sample, unused_in_record) in enumerate(samples):
            ids.append(sample.ids)
            learnt.append(sample.learnt)
            used.difference_update(unused_in_record)
            for part in sorted(sample.omissions):
                omissions.setdefault(part, []).append(index)
        if not ids:
            raise DataError(f"{file.setting}: holds no samples")
        unused = [name for name in rows.list_fields(file, spec) if folded(name) not in used]
        findings = json.dumps({"omissions": omissions, "unused": unused, "turn_end": chat.find_turn_end()})
        buffer = io.BytesIO()
        np.savez(buffer, np.concatenate(ids), np.concatenate(learnt), np.cumsum([*map(len, ids)]), findings)
        yield buffer.getbuffer()

    how = make_cache_key(spec, "encoding", "skip_rows", "header", "sep", "na_values", "clean")
    how.append(file.charset)
    with file.reading():
        mark = json.dumps([FORM, version("transformers"), digest.of_file(file.path), fields, chat, how])
    with np.load(joined(mark, parts, f"dataset.{file.key}").path) as arrays:
        ids, learnt, ends, findings = arrays.values()
    records = [*zip(np.split(ids, ends[:-1]), np.split(learnt, ends[:-1]), strict=True)]
    return EncodedFile(records, **json.loads(findings.item()))


def _select_answered(encoded: EncodedFile, file: InputFile, spec: TableSpec, most: int, notes: Notes) -> np.ndarray:
    """Return the records that have an answer within the context, which the model limits to `most` tokens.

    Raises:
        DataError: no record is left, or one is left out although `dataset.clean` is false.
    """
    context, path = spec.context, file.path
    places = (np.flatnonzero(learnt[1:]) + 1 for _, learnt in encoded.records)
    first, last = np.array([each[[0, -1]] if len(each) else (0, 0) for each in places]).T
    longer = f"set dataset.context={min(most, last.max())}"

    def named(which: np.ndarray) -> str:
        return f"record {which.argmax() + 1:,}" + f" and {which.sum() - 1:,} more" * bool(which.sum() > 1)

    found, kept = [], (first > 0) & (first <= context)
    if (empty := first == 0).any():
        remedy = "give every record an answer of the assistant after its prompt"
        found.append((f"{file.setting}: there is no answer in {named(empty)}", remedy))
    if (late := first > context).any():
        lost = f"truncation leaves no answer in {named(late)} of {path} (prompts of up to {first.max():,} tokens)"
        shorter = f"{longer}, and " * (context < most) + f"shorten prompts beyond the model's {most:,} tokens"
        found.append((f"dataset.context={context}: {lost}", longer if first.max() <= most else shorter))
    for part, indices in encoded.omissions.items():
        affected = np.isin(np.arange(len(kept)), indices)
        cause = f"{file.setting}: the chat template does not write all of {part} in {named(affected)}"
        remedy = "choose a model whose template does, or write that part as plain text in a prompt or an answer"
        if part == TOOL_CALLS:
            kept &= ~affected  # they would teach the model to answer nothing in place of a call
            found.append((cause, remedy))
        else:
            notes.warn(f"{cause}; to train on it, {remedy}")
    if not kept.any() or (found and not spec.options.clean):
        raise DataError([f"{cause}; {remedy}" for cause, remedy in found])
    remaining = f"{kept.sum():,} of {len(kept):,} remain"
    for cause, remedy in found:
        notes.warn(f"{cause}; such records are left out ({remaining}); to keep them, {remedy}")
    if (cut := kept & (last > context)).any():
        remedy = longer if context < most else "the model reads no more"
        notes.warn(f"dataset.context={context}: truncates the answers in {named(cut)} of {path}; {remedy}")
    return np.flatnonzero(kept)


def _padded(records: list[Encoded], length: int, tokenizer: Tokenizer) -> tuple[np.ndarray, np.ndarray]:
    """Return blocks and weights. A causal model needs no attention mask for padding at the end."""
    blocks = np.full((len(records), length + 1), tokenizer.end, np.int32)
    weights = np.zeros((len(records), length), np.uint8)
    for block, weight, (ids, learnt) in zip(blocks, weights, records, strict=True):
        block[: len(ids)], weight[: len(ids) - 1] = ids[: length + 1], learnt[1 : length + 1]
    return blocks, weights


def _how(chat: Chat) -> str:
    if chat.template == JOINED:
        return "concatenated without a chat template"
    if chat.template == chat.tokenizer.template:
        return "in the model's chat template (adapter.chat_template=false for plain text)"
    return "under the headings ### Instruction and ### Response, in place of a chat template"


def _example(record: Encoded, tokenizer: Tokenizer) -> str:
    """Return a line that shows where the loss begins."""
    ids, learnt = record
    start = int(learnt.argmax())
    prompt, answer = tokenizer.decode(ids[:start]), tokenizer.decode(ids[start:][: [*learnt[start:], 0].index(0)])
    prompt, answer = "…" * (len(prompt) > SHOWN) + prompt[-SHOWN:], answer[:SHOWN] + "…" * (len(answer) > SHOWN)
    return f"first record: after {prompt!r} the model learns {answer!r}"
