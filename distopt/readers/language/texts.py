"""A table's texts with their labels, for a pretrained classifier."""

from distopt.datasets.dataset import Dataset
from distopt.datasets.encoding import Source
from distopt.datasets.held_out import Split
from distopt.datasets.notes import Notes
from distopt.datasets.raw import RawSamples
from distopt.datasets.transforms.tokenizer import Tokenizer, pad_rows
from distopt.errors import listed
from distopt.readers.labelled import label_samples
from distopt.readers.labels import RawLabels
from distopt.readers.language import documents, lengths
from distopt.readers.tabular import ambiguities, doubts, frames, table_labels
from distopt.readers.tabular.options import TableSpec, inherit_reading
from distopt.readers.tabular.roles import key_in, labels_in
from distopt.system.files.untrusted import need


def read(spec: TableSpec, tokenizer: Tokenizer, source: Source, notes: Notes) -> RawSamples:
    """Return the tokens of each text, int32 of shape (N, T), padded to the longest; raises DataError."""
    spec = inherit_reading(spec, source.precedent)
    tables = frames.read(spec.files, spec.options)
    training = tables[spec.file]
    for file, table in tables.items():
        ambiguities.require_clear_start(table, file, spec)
    label_columns = labels_in(training, spec, source)
    key_column = key_in(training, spec)
    text_column = documents.find_text_column(training, spec.file, spec, besides=[*label_columns, key_column])
    ambiguities.require_clear_label(training, label_columns[0], spec, [text_column])

    limit, truncated = lengths.find_limit(spec, tokenizer), 0
    tokens, y, keys = [], [], []
    for file, table in tables.items():
        frame, unlabelled = table_labels.drop_unlabelled(table, label_columns, file, spec)
        texts = frame.table[frame.column(text_column, "text", file.path)].astype(str).fillna("")
        rows, truncated_rows = tokenizer.encode_truncated(texts.tolist(), limit)
        tokens.append(rows)
        truncated += truncated_rows
        y.append(table_labels.labels_of(frame, training, label_columns, file, spec))
        keys.append(table_labels.keys_of(frame, key_column, file, spec.options))
        table_labels.warn_of_unlabelled(unlabelled, label_columns, file, spec, notes)
        notes.detected[file.key] = frame.detected
        notes.warn(*doubts.describe_inheritance(frame.inherited), about=f"dataset.{file.key}")
    counts = [len(row) for rows in tokens for row in rows]
    longest = lengths.choose_length(counts, spec)
    with spec.file.reading():
        need(8 * longest * len(counts), f"padding its texts to {longest:,} tokens")

    description = f"{spec.file.path}: {len(tokens[0]):,} texts in the column {text_column}"
    description += f", of {sum(counts) / max(len(counts), 1):,.0f} tokens on average, padded to {longest:,}"
    if truncated:
        cause = "the model reads no more" if limit == tokenizer.context else f"dataset.context={limit}"
        description += f"; {truncated:,} are truncated ({cause})"
    used = {text_column, *label_columns, key_column, *training.apart}
    if unused := [name for name in (*training.table, *training.unread) if name not in used]:
        description += f"; columns left out: {listed(unused)}"
    notes.describe(description)
    notes.warn(*doubts.of_label(training, label_columns[0], spec.options))

    labels = RawLabels(y, spec.file.path, f"dataset.label=[{','.join(label_columns)}]", label_columns)
    labels = table_labels.settle_classes(labels, tables, spec, notes)
    raw = label_samples([pad_rows(rows, longest) for rows in tokens], labels, spec, notes, keys=keys)

    def assemble(split: Split) -> Dataset:
        data = raw.assemble(split).encoded(columns=[text_column])
        return data._replace(encoding=training.record_reading(data.encoding, spec.options))

    return raw._replace(assemble=assemble)
