"""A table with one sample per row: columns of features, and labels."""

import json
from collections.abc import Mapping
from dataclasses import replace

import numpy as np

from distopt.datasets.dataset import Dataset
from distopt.datasets.encoding import Source
from distopt.datasets.held_out import Split
from distopt.datasets.labelled import label_samples
from distopt.datasets.labels import RawLabels
from distopt.datasets.notes import Notes, abridge
from distopt.datasets.raw import RawSamples
from distopt.datasets.spec import InputFile
from distopt.datasets.tabular import conversion, doubts, leaks, table_labels
from distopt.datasets.tabular.conversion import Columns
from distopt.datasets.tabular.frames import Frame, pieces
from distopt.datasets.tabular.options import TableSpec
from distopt.datasets.tabular.roles import Roles, roles_of
from distopt.datasets.transforms.columns import ColumnEncoder
from distopt.datasets.transforms.parsing import CellParser, Cells
from distopt.datasets.transforms.preloading import Preloader
from distopt.datasets.transforms.scaling import ColumnStandardizer, SinglePrecision, Standardizer
from distopt.errors import DataError


def read(frames: Mapping[InputFile, Frame], spec: TableSpec, source: Source, notes: Notes) -> RawSamples:
    """Return the raw samples of some tables; of one that stays on disk, the frame is its first piece."""
    options, training = spec.options, frames[spec.file]
    if not training.shares_columns(source.encoding):
        source = Source()
    elif options.standardize != bool(Standardizer.restore(source.encoding)):
        raise source.refusal(f"was trained with dataset.standardize={str(not options.standardize).lower()}", "set that")
    roles = roles_of(training, spec, source)

    tables, levels, strays = [], [], set[str]()
    for file, frame in frames.items():
        parser = CellParser(roles.features, options.list_gaps(), source.encoding)
        table = _parse_table(file, frames, parser, roles, spec)
        tables.append(table)
        levels.append(parser.findings["levels"])
        strays.update(parser.known_strays, parser.findings["words"])
        notes.detected[file.key] = frame.detected
        notes.describe(f"{file.path}: {len(table.y):,} rows ({frame.described()})")
        table_labels.warn_of_unlabelled(parser.findings["unlabelled"], roles.labels, file, spec, notes)
        notes.warn(*abridge(parser.describe_strays()), about=f"dataset.{file.key}")
        notes.warn(*doubts.describe_inheritance(parser.findings["inherited"]), about=f"dataset.{file.key}")
        notes.warn(*doubts.of_table(frame, table, roles, spec), about=f"dataset.{file.key}")
    notes.warn(*abridge(doubts.of_types(training, roles, options)), about="dataset.file")
    notes.warn(*doubts.describe_numeric_codes(training, roles, options), about="dataset.file")
    notes.warn(*abridge(leaks.found(tables[0], roles, spec)), about="dataset.file")
    notes.warn(*doubts.of_label(training, roles.labels[0], options))

    x, y, keys = zip(*tables, strict=True)
    label = roles.labels[0] if len(roles.labels) == 1 else f"[{','.join(roles.labels)}]"
    labels = RawLabels(y, spec.file.path, f"dataset.label={label}", roles.labels)
    if options.clean:
        labels = table_labels.unify_spellings(labels, notes)
    raw = label_samples(x, labels, spec, notes, keys=keys)

    def assemble(split: Split) -> Dataset:
        data = raw.assemble(split)
        train = Cells(data.train[0], list(roles.features), levels[0], roles.left_out)
        validation = replace(train, values=data.validation[0], levels=levels[-1])  # each file has its own codes
        data = data._replace(encoding=training.record_reading(data.encoding, options))
        if options.clean:
            data = data.encoded(strays=np.array(sorted(strays), str))
        return data._replace(train=(train, data.train[1]), validation=(validation, data.validation[1]))

    scaling = ColumnStandardizer if options.standardize else SinglePrecision
    return raw._replace(assemble=assemble, transforms=[ColumnEncoder, scaling, Preloader])


def _parse_table(
    file: InputFile, frames: Mapping[InputFile, Frame], parser: CellParser, roles: Roles, spec: TableSpec
) -> Columns:
    """Return the raw values, labels and keys of the labelled rows. The parser's findings count the other rows."""
    decimal = frames[file].decimal
    spec = spec.with_options(precedent=frames[file].precedent)
    parser.findings["unlabelled"] = 0
    parser.findings["inherited"] = {}

    def parse_piece(piece: Frame) -> Columns:
        piece, unlabelled = table_labels.drop_unlabelled(piece, roles.labels, file, spec.options)
        parser.findings["unlabelled"] += unlabelled
        parser.findings["inherited"] |= piece.inherited
        names = zip(roles.features, piece.find_all(roles.features), strict=True)
        columns = [piece.table[found or piece.column(name, "features", file.path)] for name, found in names]
        piece.require_sound(str(column.name) for column in columns)
        x = parser.parse(columns, decimal, file.path)
        for name, values in zip(roles.features, x.T, strict=True):
            _check_column(values, f"{file.path}: column {name}", spec)
        y = table_labels.labels_of(piece, frames[spec.file], roles.labels, file, spec)
        return Columns(x, y, table_labels.keys_of(piece, roles.key, file, spec.options))

    if file.on_disk:
        parts = map(parse_piece, pieces(file, spec.options, frames[file]))
        table = conversion.convert(file, spec, roles, (part for part in parts if len(part.y)), parser.findings)
    else:
        table = parse_piece(frames[file])
    if not len(table.y):
        raise DataError(f"dataset.label={','.join(roles.labels)}: missing in all rows of {file.path}; choose another")
    return table


def _check_column(values: np.ndarray, where: str, spec: TableSpec) -> None:
    if (huge := np.abs(values) > np.finfo(np.float32).max).any():
        infinite = ",".join(map(json.dumps, np.unique(values[np.isinf(values)]).tolist()))
        gaps = f"to impute it, set {'dataset=csv ' * (spec.name != 'csv')}'dataset.na_values=[{infinite}]'"
        remedy = gaps if infinite else "scale it, or leave the cell empty"
        raise DataError(f"{where} has {values[huge][0]:g}, which is beyond float32; {remedy}")
    if not spec.options.clean and np.isnan(values).any():
        raise DataError(f"{where} has missing values; set dataset.clean=true to impute them")
