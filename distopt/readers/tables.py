"""The reader of tables in any format: it decides whether their rows are features, texts or instruction records."""

from distopt.datasets.encoding import Encoding, Source
from distopt.datasets.notes import Notes
from distopt.datasets.pretrained import Pretrained
from distopt.datasets.raw import RawSamples
from distopt.datasets.spec import InputFile
from distopt.datasets.transforms.tokenizer import Tokenizer
from distopt.readers.language import documents, instructions, texts
from distopt.readers.tabular import conversion, doubts, features, frames
from distopt.readers.tabular.options import TableOptions, TableSpec, inherit_reading
from distopt.readers.tabular.roles import documents_in, is_labelled

Options = TableOptions


def read(spec: TableSpec, pretrained: Pretrained, notes: Notes) -> RawSamples:
    """Read a table; raises DataError for a damaged or empty file, or a column that is missing or wrong."""
    if pretrained.tokenizer:
        return _read_for_tokenizer(spec, pretrained.tokenizer, pretrained.source, notes)
    if spec.options.text is not None:
        return documents.read(spec, None, notes)
    trained = pretrained.source.precedent
    spec = inherit_reading(spec, trained)
    spec = spec._replace(files=tuple(file._replace(on_disk=conversion.is_large(file)) for file in spec.files))
    tables = _read_frames(spec)
    if spec.options.precedent and trained.columns is not None and not tables[spec.file].shares_columns(trained):
        spec = inherit_reading(spec, Encoding())  # another kind of table, as in transfer learning
        tables = _read_frames(spec)
    training = tables[spec.file]
    if not is_labelled(training, spec.options) and documents_in(training, spec.file, spec.options):
        notes.warn(*doubts.of_documents(training, spec))
        return documents.read(spec.with_options(precedent=None), None, notes)
    return features.read(tables, spec, pretrained.source, notes)


def _read_frames(spec: TableSpec) -> dict[InputFile, frames.Frame]:
    """Return the table of each file; of one that stays on disk, its first piece."""
    if not any(file.on_disk for file in spec.files):
        return frames.read(spec.files, spec.options)
    tables: dict[InputFile, frames.Frame] = {}
    for file in spec.files:
        options = tables[spec.file].pass_on(spec.options) if tables else spec.options
        tables[file] = frames.head(file, options) if file.on_disk else frames.read([file], options)[file]
    return tables


def _read_for_tokenizer(spec: TableSpec, tokenizer: Tokenizer, source: Source, notes: Notes) -> RawSamples:
    file, options = spec.file, spec.options
    if tokenizer.task == "classification" or (not tokenizer.task and is_labelled(frames.head(file, options), options)):
        return texts.read(spec, tokenizer, source, notes)
    may_be_records = tokenizer.template is not None and options.text is None
    if may_be_records and (fields := instructions.fields_of(documents.outline(file, options), spec)):
        documents.note_reading({each: documents.outline(each, options) for each in spec.files}, notes)
        return instructions.read(spec, fields, tokenizer, notes)
    return documents.read(spec, tokenizer, notes)
