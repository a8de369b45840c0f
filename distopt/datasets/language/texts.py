"""A table's texts with their labels, for a pretrained classifier."""

from distopt.datasets.dataset import Dataset
from distopt.datasets.encoding import Source
from distopt.datasets.held_out import Split
from distopt.datasets.labelled import label_samples
from distopt.datasets.labels import RawLabels
from distopt.datasets.language import documents
from distopt.datasets.notes import Notes
from distopt.datasets.raw import RawSamples
from distopt.datasets.tabular import ambiguities, doubts, frames, table_labels
from distopt.datasets.tabular.options import TableSpec, inherit_reading
from distopt.datasets.tabular.roles import key_in, labels_in
from distopt.datasets.transforms.tokenizer import Tokenizer
from distopt.errors import listed
from distopt.records import PADDING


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

    tokens, y, keys = [], [], []
    for file, table in tables.items():
        frame, unlabelled = table_labels.drop_unlabelled(table, label_columns, file, spec)
        texts = frame.table[frame.column(text_column, "text", file.path)].astype(str).fillna("")
        tokens.append(tokenizer.padded(texts.tolist(), spec.context))
        y.append(table_labels.labels_of(frame, training, label_columns, file, spec))
        keys.append(table_labels.keys_of(frame, key_column, file, spec.options))
        table_labels.warn_of_unlabelled(unlabelled, label_columns, file, spec, notes)
        notes.detected[file.key] = frame.detected
        notes.warn(*doubts.describe_inheritance(frame.inherited), about=f"dataset.{file.key}")
    longest = max(int((part != PADDING).sum(axis=1).max(initial=1)) for part in tokens)

    description = f"{spec.file.path}: {len(tokens[0]):,} texts in the column {text_column}, of up to {longest} tokens"
    if truncated := int((tokens[0][:, -1] != PADDING).sum()):
        description += f"; {truncated:,} are truncated to dataset.context or fill it"
    used = {text_column, *label_columns, key_column, *training.apart}
    if unused := [name for name in (*training.table, *training.unread) if name not in used]:
        description += f"; columns left out: {listed(unused)}"
    notes.describe(description)
    notes.warn(*doubts.of_label(training, label_columns[0], spec.options))

    labels = RawLabels(y, spec.file.path, f"dataset.label=[{','.join(label_columns)}]", label_columns)
    labels = table_labels.settle_classes(labels, tables, spec, notes)
    raw = label_samples([part[:, :longest] for part in tokens], labels, spec, notes, keys=keys)

    def assemble(split: Split) -> Dataset:
        data = raw.assemble(split).encoded(columns=[text_column])
        return data._replace(encoding=training.record_reading(data.encoding, spec.options))

    return raw._replace(assemble=assemble)
